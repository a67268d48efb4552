// Package spec reads and writes OBuilder's build language, and translates it to Dockerfiles.
//
// It checks operations, fields, names and paths. Errors name the position and what to write
// instead. A printed spec reads back as the same spec. The package only looks at the text, so a
// valid spec may still fail to build.
//
// The design is described in docs/design/obuilder.md.
package spec

import "github.com/weirbuild/weir/internal/obuilder/sexp"

// Spec describes how to make a root file system: start with an image, then run steps.
type Spec struct {
	Builds []Build // built first; steps may copy from them
	From   string  // image reference
	Steps  []Step

	from span
	end  sexp.Pos
}

// Base returns the position of (from IMAGE).
func (s *Spec) Base() sexp.Pos { return s.from.start }

// Secrets returns the ids of the secrets that the spec needs, in order.
func (s *Spec) Secrets() []string {
	var ids []string
	for _, b := range s.Builds {
		ids = append(ids, b.Spec.Secrets()...)
	}
	for _, step := range s.Steps {
		if run, ok := step.Op.(Run); ok {
			for _, m := range run.Secrets {
				ids = append(ids, m.ID)
			}
		}
	}
	return ids
}

// UsesNetwork reports whether a step of the spec or of its nested builds asks for a network.
func (s *Spec) UsesNetwork(name string) bool {
	for _, b := range s.Builds {
		if b.Spec.UsesNetwork(name) {
			return true
		}
	}
	for _, step := range s.Steps {
		if run, ok := step.Op.(Run); ok && run.Network == name {
			return true
		}
	}
	return false
}

// Build is a nested spec with a name.
type Build struct {
	Name string
	Spec *Spec
	at   span
}

// Step is an operation and its position in the text.
type Step struct {
	Op
	at span
}

// Place returns the position where the step begins.
func (s Step) Place() sexp.Pos { return s.at.start }

type span struct{ start, end sexp.Pos }

func spanOf(n sexp.Node) span { return span{n.Start, n.End} }

// Op is one of the operations below. String returns it in canonical form, on one line.
type Op interface {
	toNode() sexp.Node
	String() string
}

// Comment is written to the log, and has no other effect.
type Comment struct{ Text string }

// Workdir sets the working directory of later steps.
type Workdir struct{ Dir string }

// Shell sets the shell for later commands.
type Shell struct{ Args []string }

// Env sets a variable for later commands.
type Env struct{ Name, Value string }

// User sets the user that runs later commands and owns files that are copied later.
type User struct{ UID, GID uint32 }

// Run runs a command in the shell.
type Run struct {
	Caches  []Mount
	Network string // empty: only the loopback interface; or PrivateNetwork or HostNetwork
	Secrets []Mount
	Command string
}

// HostNetwork is the network of the machine.
const HostNetwork = "host"

// PrivateNetwork reaches the outside, but not the machine or other builds. It is weir's extension
// to OBuilder.
const PrivateNetwork = "private"

// Mount is a cache or a secret, and the path where a command finds it.
type Mount struct {
	ID      string
	Target  string
	Options []Option // only for Dockerfiles
}

// Option is an option of BuildKit's --mount.
type Option struct{ Name, Value string }

// Copy copies files from the context, or from a nested build.
type Copy struct {
	From    string // nested build; empty: the context
	Sources []string
	Dest    string // ends with a slash if it is a directory to copy into
	Exclude []string
}
