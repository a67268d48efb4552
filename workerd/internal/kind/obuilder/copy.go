//go:build linux

package obuilder

import (
	"context"
	"fmt"
	"time"

	"github.com/weirbuild/weir/internal/obuilder/spec"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/container/engine"
)

// copyInput is everything that the result of a copy depends on.
type copyInput struct {
	Base, Dest string
	User       spec.User
	Items      []item // always nil, and the last field: the id has manifest.encoded in its place
}

// applyCopy runs a copy step. It first looks for the result by its engine.CopyKey, which needs no
// checkout, and otherwise scans the source files.
func (b *build) applyCopy(ctx context.Context, c *buildState, op spec.Copy) error {
	if op.From == "" {
		defer b.endContextCopy()
	}
	input := copyInput{Base: c.base, Dest: resolvePath(c.workdir, op.Dest), User: c.user}
	key, ok := b.copyKeyOf(op, input)
	if !ok {
		return b.scanAndCopy(ctx, c, op, input)
	}
	if id := b.FindCopy(key); id != "" {
		return b.advanceBy(ctx, c, engine.Step{ID: id}) // FindCopy has pinned the result, so the step needs no Produce
	}
	if err := b.checkOutContext(ctx); err != nil {
		return err
	}
	if err := b.scanAndCopy(ctx, c, op, input); err != nil {
		return err
	}
	return b.RememberCopyKey(c.base, key)
}

// scanAndCopy hashes the sources' files, and makes or finds the result.
func (b *build) scanAndCopy(ctx context.Context, c *buildState, op spec.Copy, input copyInput) error {
	source, done, err := b.openCopySource(c, op)
	if err != nil {
		return err
	}
	defer done()
	isCheckout := b.checkout != nil && op.From == ""
	var m *manifest
	if isCheckout {
		m, err = b.checkout.scanOnce(ctx, op)
	} else {
		m, err = scanSources(source, op)
	}
	if err != nil {
		return err
	}
	id := engine.ComputeIDWithEncoded("copy", input, m.encoded)
	var second time.Time
	if isCheckout {
		second = c.lastCopy.chooseSecond(c.base)
		c.lastCopy = commitCopy{result: id, second: second}
	}
	return b.advanceBy(ctx, c, engine.Step{
		ID:             id,
		Base:           c.base,
		BorrowsContext: true,
		Writes:         m.size,
		Produce: func(ctx context.Context, w engine.Work) error {
			files := copier{ctx: ctx, user: input.User, modTime: second, isFrozen: isCheckout}
			if err := files.copyInto(w.Dir, input.Dest, source, m); err != nil {
				return err
			}
			// The files of the next step must be newer, although the kernel dates them by a clock that lags.
			const clockTick = 10 * time.Millisecond
			return retry.Sleep(ctx, min(time.Until(second.Add(clockTick)), time.Second+clockTick))
		},
	})
}

// commitCopy is a copy of a commit's files. They all get one time, since the order in which git wrote them
// would make make regenerate committed files.
type commitCopy struct {
	result string
	second time.Time
}

// chooseSecond returns the time for the next copy: a new whole second, unless that copy directly follows this one.
func (last commitCopy) chooseSecond(base string) time.Time {
	if last.result == base {
		return last.second
	}
	return time.Now().Truncate(time.Second).Add(time.Second)
}

// openCopySource opens the directory that a copy reads.
func (b *build) openCopySource(c *buildState, op spec.Copy) (dir string, done func(), err error) {
	if op.From == "" {
		if b.Context == "" {
			return "", nil, jobfault.Failed("the build has no context to copy from: give it a directory or a repository")
		}
		return b.Context, func() {}, nil
	}
	v, err := b.Store().Open(c.builds[op.From])
	if err != nil {
		return "", nil, fmt.Errorf("open the result of build %q: %w", op.From, err)
	}
	return v.Dir(), func() { _ = v.Close() }, nil // a view is read-only, so errors do not matter
}
