//go:build linux

package obuilder

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/weirbuild/weir/proto/obuilder/spec"
	"github.com/weirbuild/weir/workerd/internal/source/git"
)

// LazyContext is a context whose files are only made if a step needs them.
type LazyContext interface {
	// Fingerprint returns a hash for each selection that changes whenever its files do; nil: only
	// the files themselves can tell.
	Fingerprint(ctx context.Context, selections []git.Selection, out io.Writer) ([]string, error)
	// Checkout makes the files and returns their directory. It is called at most once.
	Checkout(ctx context.Context, out io.Writer) (dir string, err error)
}

// copyKey finds the result of a copy without reading files.
type copyKey struct {
	Sources string `json:"sources"` // a hash of the sources' fingerprints
	Target  string `json:"target"`  // a hash of everything else that the result depends on
}

// maxCopyKeys is how many keys a result remembers. It has several if the same files come from other
// repositories or merges.
const maxCopyKeys = 64

// listContextCopies returns the copies that read the context, also in nested builds.
func listContextCopies(s *spec.Spec) (copies []spec.Copy) {
	for _, nested := range s.Builds {
		copies = append(copies, listContextCopies(nested.Spec)...)
	}
	for _, step := range s.Steps {
		if op, ok := step.Op.(spec.Copy); ok && op.From == "" {
			copies = append(copies, op)
		}
	}
	return copies
}

// selectionID identifies what a copy selects from its context.
func selectionID(op spec.Copy) string {
	return fmt.Sprintf("%q %q", op.Sources, op.Exclude)
}

// fingerprintContext fingerprints the sources of all copies. If a copy is certain to need the files, it
// checks them out now, so that a faulty source fails the build before any step has run.
func (b *build) fingerprintContext(ctx context.Context) error {
	if b.Lazy == nil {
		return nil
	}
	copies := listContextCopies(b.Spec)
	var selections []git.Selection
	for _, op := range copies {
		exclude := slices.DeleteFunc(slices.Clone(op.Exclude), func(name string) bool { return name == ".git" }) // never in a context
		for _, source := range op.Sources {
			selections = append(selections, git.Selection{Path: cleanSource(source), Exclude: exclude})
		}
	}
	sums, err := b.Lazy.Fingerprint(ctx, selections, b.out)
	if err != nil {
		return err
	}
	if sums == nil {
		return b.checkOutContext(ctx)
	}
	b.fingerprints = map[string]string{}
	known := true
	for _, op := range copies {
		sum := computeID("sources", sums[:len(op.Sources)])
		b.fingerprints[selectionID(op)], sums = sum, sums[len(op.Sources):]
		known = known && b.hasCopyOf(sum)
	}
	if !known {
		return b.checkOutContext(ctx)
	}
	return b.out.writeNote("Skipping the checkout unless a step needs it: this worker has copied the same files before")
}

// checkOutContext makes the files of a lazy context, unless they exist.
func (b *build) checkOutContext(ctx context.Context) (err error) {
	if b.Lazy != nil && b.Context == "" {
		b.Context, err = b.Lazy.Checkout(ctx, b.out)
	}
	return err
}

// copyKeyOf returns the key of a copy whose input has no items yet. A copy without fingerprints has none.
func (b *build) copyKeyOf(op spec.Copy, input copyInput) (key copyKey, ok bool) {
	sum, ok := b.fingerprints[selectionID(op)]
	return copyKey{Sources: sum, Target: computeID("target", input)}, ok && op.From == ""
}

// hasCopyOf reports whether any result is a copy of some sources.
func (e *Engine) hasCopyOf(sources string) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, x := range e.index.entries {
		if slices.ContainsFunc(x.CopyKeys, func(k copyKey) bool { return k.Sources == sources }) {
			return true
		}
	}
	return false
}

// pinCopy finds the result with a key and pins it for the caller; "": there is none.
func (e *Engine) pinCopy(key copyKey) string {
	e.mu.Lock()
	defer e.mu.Unlock()
	for id, x := range e.index.entries {
		if slices.Contains(x.CopyKeys, key) {
			x.pins++
			return id
		}
	}
	return ""
}

// rememberCopyKey adds a key to a pinned result.
func (e *Engine) rememberCopyKey(id string, key copyKey) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	x := e.index.entries[id]
	if slices.Contains(x.CopyKeys, key) {
		return nil
	}
	x.CopyKeys = append(x.CopyKeys[max(0, len(x.CopyKeys)+1-maxCopyKeys):], key)
	if err := e.index.rewriteResult(id); err != nil {
		return fmt.Errorf("record the sources of result %s: %w", id, err)
	}
	return nil
}
