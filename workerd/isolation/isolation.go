package isolation

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/pflag"
)

// Protection is one way in which jobs are kept apart.
type Protection struct {
	Name  string   // in --isolate-except, and in its label
	Gives string   // what the protection does, as shown to users
	Kinds []string // the kinds of job that it applies to
}

// The names of the protections.
const (
	Tmp  = "tmp"
	IPC  = "ipc"
	User = "user"

	UserNamespace = "userns"
	Seccomp       = "seccomp"
)

var (
	hostKinds      = []string{"command", "custom"}
	containerKinds = []string{"sandbox", "obuilder"}
)

// Protections lists all protections. Each has an entry in probes on the systems that have it.
var Protections = []Protection{
	{Tmp, "jobs on the host have their own /tmp and /dev/shm", hostKinds},
	{IPC, "jobs on the host have their own queues and shared memory", hostKinds},
	{User, "with --job-uids, each job on the host has its own user", hostKinds},
	{UserNamespace, "each container has its own user ids; its root is not ours", containerKinds},
	{Seccomp, "containers have Docker's filter of system calls", containerKinds},
}

// Label returns the name of the label that a worker has, with the value yes, while p is on.
func (p Protection) Label() string { return "isolate/" + p.Name }

// AppliesTo reports whether p protects one of these kinds of job.
func (p Protection) AppliesTo(kinds []string) bool {
	return slices.ContainsFunc(p.Kinds, func(k string) bool { return slices.Contains(kinds, k) })
}

// Probe tries the protection as the current user, and returns why it does not work here. It may use
// the directory scratch, which is on the disk of the state directory, and leaves nothing in it.
func (p Protection) Probe(ctx context.Context, scratch string) error {
	if probe := probes[p.Name]; probe != nil {
		return probe(ctx, scratch)
	}
	return errors.New("it needs Linux")
}

// Config holds the flags.
type Config struct {
	Isolate     bool
	Except      []string // names of protections
	JobUIDs     UIDRange
	SharedPaths []string

	flag *pflag.Flag // --isolate
}

// FlagNames names the flags of AddFlags, for the help text.
const FlagNames = "isolate isolate-except job-uids shared-path"

// AddFlags adds a flag for each field.
func (c *Config) AddFlags(f *pflag.FlagSet) {
	f.BoolVar(&c.Isolate, "isolate", false,
		"keep jobs apart from each other and from this machine, with each protection that works here; weir worker check lists them "+
			"(default: only tmp and ipc, if the worker is root; false: none)")
	c.flag = f.Lookup("isolate")
	f.StringSliceVar(&c.Except, "isolate-except", nil, "turn off these `protections` of --isolate: "+listNames())
	f.Var(&c.JobUIDs, "job-uids",
		"unused user and group ids, as `FIRST-LAST`, at least one for each slot: "+
			"with --isolate, each job on the host runs as a user of its own (root only)")
	f.StringArrayVar(&c.SharedPaths, "shared-path", nil,
		"`path` that jobs on the host still share with the machine under --isolate, such as /tmp/.X11-unix; may be repeated")
}

func listNames() string {
	var names []string
	for _, p := range Protections {
		names = append(names, p.Name)
	}
	return strings.Join(names, ", ")
}

// Check reports all problems with the flags of a worker that has these slots and NAME=VALUE labels.
func (c *Config) Check(slots int, labels []string) error {
	var errs []error
	for _, name := range c.Except {
		if !slices.ContainsFunc(Protections, func(p Protection) bool { return p.Name == name }) {
			errs = append(errs, fmt.Errorf("--isolate-except %q is unknown: choose from %s", name, listNames()))
		}
	}
	for _, p := range Protections {
		if slices.ContainsFunc(labels, func(l string) bool { return strings.HasPrefix(l, p.Label()+"=") }) {
			errs = append(errs, fmt.Errorf("--label %s: the worker sets this label itself, if the protection is on: remove it", p.Label()))
		}
	}
	for _, path := range c.SharedPaths {
		if !filepath.IsAbs(path) {
			errs = append(errs, fmt.Errorf("--shared-path %q: give an absolute path", path))
		} else if filepath.Clean(path) == "/tmp" {
			errs = append(errs, errors.New("--shared-path /tmp: name a path in it, or give --isolate-except tmp"))
		}
	}
	if !c.Isolate && len(c.Except) > 0 {
		errs = append(errs, errors.New("--isolate-except needs --isolate: add it, or turn off all protections with --isolate=false alone"))
	}
	if !c.Isolate && len(c.SharedPaths) > 0 {
		errs = append(errs, errors.New("--shared-path needs --isolate: add it, with --isolate-except userns,seccomp if containers shall stay as they are"))
	}
	switch {
	case c.JobUIDs.Len() == 0:
	case !c.Isolate:
		errs = append(errs, errors.New("--job-uids needs --isolate, or a job would find the files of earlier jobs with its id: add --isolate"))
	case c.Wants(User):
		errs = append(errs, c.JobUIDs.Check(slots))
	}
	return errors.Join(errs...)
}

// Wants reports whether the flags, or their defaults, ask for a protection.
func (c *Config) Wants(name string) bool {
	if c.Isolate {
		return !slices.Contains(c.Except, name)
	}
	// The other protections would break builds that work in Docker or OCluster, such as opam's packages.
	return (name == Tmp || name == IPC) && c.usesDefaults()
}

// usesDefaults reports whether the worker has the protections that need no --isolate. A worker that is
// not root gets none, since its jobs are its own user and could reach each other anyway.
func (c *Config) usesDefaults() bool {
	isUnset := c.flag != nil && !c.flag.Changed
	return isUnset && runtime.GOOS == "linux" && os.Geteuid() == 0
}

// Set holds the protections that are on, by their names.
type Set map[string]bool

// Choose returns the protections that are wanted, apply to one of the kinds of job, and work here.
// For each wanted protection that applies but does not work, it logs a warning and puts the reason
// into whyOff.
func (c *Config) Choose(ctx context.Context, kinds []string, scratch string, log hclog.Logger) (on Set, whyOff map[string]error) {
	on = Set{}
	whyOff = map[string]error{}
	switch {
	case c.Isolate:
	case runtime.GOOS != "linux":
		log.Warn("jobs are not isolated, which needs Linux: all clients of the pool must trust each other")
	case c.usesDefaults():
		log.Warn("jobs are not fully isolated: they can reach more of this machine than they need; " +
			"set --isolate unless all clients of the pool trust each other")
	default:
		log.Warn("jobs are not isolated: they can reach each other's files and more of this machine than they need; " +
			"set --isolate unless all clients of the pool trust each other")
	}
	for _, p := range Protections {
		if !c.Wants(p.Name) || !p.AppliesTo(kinds) {
			continue
		}
		err := p.Probe(ctx, scratch)
		if err == nil && p.Name == User && c.JobUIDs.Len() == 0 {
			err = errors.New("--job-uids is not set")
		}
		if err != nil {
			log.Warn("a protection of --isolate is off", "protection", p.Name, "why", err)
			whyOff[p.Name] = err
			continue
		}
		on[p.Name] = true
	}
	return on, whyOff
}
