//go:build linux

package obuilder

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/weirbuild/weir/internal/obuilder/spec"
	"github.com/weirbuild/weir/workerd/internal/container/engine"
	"github.com/weirbuild/weir/workerd/internal/git"
)

// LazyContext is a build context whose files are checked out only if a step needs them.
type LazyContext interface {
	// Fingerprint returns a hash for each selection, which changes whenever the selected files do.
	// It returns nil if only a checkout can tell what the files contain.
	Fingerprint(ctx context.Context, selections []git.Selection, out io.Writer) ([]string, error)
	// Checkout makes the files, or finds them. It is called at most once, and after Fingerprint.
	Checkout(ctx context.Context, out io.Writer) (*Checkout, error)
	// Release says that the build needs the files no more. A build that fails may not call it.
	Release()
}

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
	b.copiesLeft = len(copies)
	defer b.releaseUnneededContext()
	var selections []git.Selection
	for _, op := range copies {
		// a context never contains .git
		exclude := slices.DeleteFunc(slices.Clone(op.Exclude), func(name string) bool { return name == ".git" })
		for _, source := range op.Sources {
			selections = append(selections, git.Selection{Path: cleanSource(source), Exclude: exclude})
		}
	}
	sums, err := b.Lazy.Fingerprint(ctx, selections, b.Log)
	if err != nil {
		return err
	}
	if sums == nil {
		return b.checkOutContext(ctx)
	}
	b.fingerprints = map[string]string{}
	known := true
	for _, op := range copies {
		sum := engine.ComputeID("sources", sums[:len(op.Sources)])
		b.fingerprints[selectionID(op)] = sum
		sums = sums[len(op.Sources):]
		known = known && b.HasCopyOf(sum)
	}
	if !known {
		return b.checkOutContext(ctx)
	}
	return b.Log.WriteNote("Skipping the checkout unless a step needs it: this worker has copied the same files before")
}

// checkOutContext makes the files of a lazy context, unless they exist.
func (b *build) checkOutContext(ctx context.Context) (err error) {
	if b.Lazy == nil || b.checkout != nil {
		return nil
	}
	b.checkout, err = b.Lazy.Checkout(ctx, b.Log)
	if err == nil {
		b.Context = b.checkout.Dir
	}
	return err
}

// endContextCopy counts a copy from the context that has ended.
func (b *build) endContextCopy() {
	b.copiesLeft--
	b.releaseUnneededContext()
}

func (b *build) releaseUnneededContext() {
	if b.Lazy != nil && b.copiesLeft == 0 {
		b.checkout = nil
		b.Lazy.Release()
	}
}

// copyKeyOf returns the engine.CopyKey of a copy step. ok is
// false if the step's sources have no fingerprint, or are in a nested build.
func (b *build) copyKeyOf(op spec.Copy, input copyInput) (key engine.CopyKey, ok bool) {
	sum, ok := b.fingerprints[selectionID(op)]
	return engine.CopyKey{Sources: sum, Target: engine.ComputeID("target", input)}, ok && op.From == ""
}
