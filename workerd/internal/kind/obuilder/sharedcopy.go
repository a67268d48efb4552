//go:build linux

package obuilder

import (
	"context"

	"github.com/weirbuild/weir/internal/obuilder/spec"
	"github.com/weirbuild/weir/workerd/internal/container/engine"
	"github.com/weirbuild/weir/workerd/internal/dirs/inroot"
)

// A large directory of a checkout is copied once for all bases, under a hidden name into a result without a base.
// Each base's step has the files of that result, and renames the directory. The store records only the new name.

// sharedCopyInput is everything that a shared copy depends on.
type sharedCopyInput struct {
	User   spec.User
	Second int64  // the files' time
	Items  []item // as in copyInput
}

// A smaller copy costs less than the two more mounts of a shared one.
const (
	minSharedInodes = 500
	minSharedBytes  = 16 << 20
)

// isOneLargeDir reports whether a copy of the manifest's items is worth sharing, and one rename can move it.
func (m *manifest) isOneLargeDir() bool {
	isLarge := m.size.Inodes >= minSharedInodes || m.size.Bytes >= minSharedBytes
	return isLarge && len(m.items) == 1 && m.items[0].Kind == "dir"
}

// canShareCopy reports whether a sharingStep would give the same tree as a writingStep.
func (b *build) canShareCopy(input copyInput, m *manifest) bool {
	if !m.isOneLargeDir() || !b.CanShare(input.Base) {
		return false
	}
	view, err := b.Store().Open(input.Base)
	if err != nil {
		return false // the writingStep reports the error
	}
	defer func() { _ = view.Close() }() // a view is read-only, so errors do not matter
	base, err := inroot.Open(view.Dir())
	if err != nil {
		return false
	}
	defer base.Close()
	return base.IsVacant(joinTarget(input.Dest, m.items[0]))
}

// sharingStep is like writingStep for the checkout, but writes the files only if no other step has.
func (b *build) sharingStep(m *manifest, dest string, files copier) engine.Step {
	id := engine.ComputeIDWithEncoded("shared copy", sharedCopyInput{User: files.user, Second: files.modTime.Unix()}, m.encoded)
	hidden := "/.weir-" + id[:32]
	shared := b.writingStep(b.checkout.Dir, m, hidden, files)
	shared.ID = id
	write := shared.Produce
	hasWritten := false
	shared.Produce = func(ctx context.Context, w engine.Work) error {
		hasWritten = true
		return write(ctx, w)
	}
	return engine.Step{
		Shared:         &shared,
		BorrowsContext: true,
		Produce: func(_ context.Context, w engine.Work) error {
			if !hasWritten {
				b.CountSharedCopy()
			}
			return files.moveInto(w.Dir, hidden, joinTarget(dest, m.items[0]))
		},
	}
}
