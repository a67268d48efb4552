//go:build linux

package obuilder

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"strings"
	"syscall"
	"time"

	"github.com/weirbuild/weir/internal/obuilder/spec"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/workerd/internal/container/engine"
	"github.com/weirbuild/weir/workerd/internal/container/inroot"
	"github.com/weirbuild/weir/workerd/internal/jobfault"
)

// copyInput is everything that the result of a copy depends on.
type copyInput struct {
	Base, Dest string
	User       spec.User
	Items      []item
}

// applyCopy runs a copy step. It first looks for the result by its engine.CopyKey, which needs no
// checkout, and otherwise scans the source files.
func (b *build) applyCopy(ctx context.Context, c *buildState, op spec.Copy) error {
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

// scanAndCopy adds the sources' files to input, and makes or finds the result.
func (b *build) scanAndCopy(ctx context.Context, c *buildState, op spec.Copy, input copyInput) error {
	dir, done, err := b.openCopySource(c, op)
	if err != nil {
		return err
	}
	defer done()
	root, err := os.OpenRoot(dir)
	if err != nil {
		return fmt.Errorf("open the source of a copy: %w", err)
	}
	defer root.Close()
	for _, src := range op.Sources {
		it, err := scanSource(root, src, op.Exclude)
		if err != nil {
			return err
		}
		input.Items = append(input.Items, it)
	}
	id := engine.ComputeID("copy", input)
	var second time.Time
	if b.Lazy != nil && op.From == "" {
		second = c.lastCopy.chooseSecond(c.base)
		c.lastCopy = commitCopy{result: id, second: second}
	}
	return b.advanceBy(ctx, c, engine.Step{
		ID:             id,
		Base:           c.base,
		BorrowsContext: true,
		Produce: func(ctx context.Context, dir string, _ io.Writer) error {
			if err := copyInto(ctx, dir, root, input, second); err != nil {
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

func copyInto(ctx context.Context, dir string, source *os.Root, input copyInput, modTime time.Time) error {
	to, err := inroot.Open(dir)
	if err != nil {
		return err
	}
	defer to.Close()
	c := &copier{ctx: ctx, from: source, to: to, user: input.User, modTime: modTime}
	parent := input.Dest
	if !strings.HasSuffix(parent, "/") {
		parent = path.Dir(parent)
	}
	if err := to.MkdirAll(parent, c.attributesWithMode(0o755)); err != nil {
		return c.classifyError(parent, err)
	}
	for _, it := range input.Items {
		dest := input.Dest
		if strings.HasSuffix(dest, "/") {
			dest = path.Join(dest, string(it.Name))
		}
		if err := c.copyItem(it, dest); err != nil {
			return c.classifyError(dest, err)
		}
	}
	return nil
}

// copier copies items into a tree, owned by a user.
type copier struct {
	ctx     context.Context
	from    *os.Root
	to      *inroot.Root
	user    spec.User
	modTime time.Time // zero: the files keep their own
}

func (c *copier) attributesWithMode(mode os.FileMode) inroot.Attributes {
	return inroot.Attributes{Mode: mode, UID: int(c.user.UID), GID: int(c.user.GID)}
}

// classifyError makes an error a Failure if the spec's destination is to blame.
func (c *copier) classifyError(dest string, err error) error {
	for _, theirs := range []error{inroot.ErrDirectory, inroot.ErrNoDirectory, syscall.ENOTDIR, syscall.ELOOP} {
		if errors.Is(err, theirs) {
			return jobfault.Failed("copy to %s: %s: to copy into a directory, end the destination with /", dest, err)
		}
	}
	return fmt.Errorf("copy to %s: %w", dest, err)
}

func (c *copier) copyItem(it item, dest string) error {
	if c.ctx.Err() != nil {
		return context.Cause(c.ctx)
	}
	info, err := c.from.Lstat(it.Path)
	if err != nil {
		return err
	}
	a := c.attributesWithMode(0o644)
	a.ModTime = cmp.Or(c.modTime, info.ModTime())
	switch it.Kind {
	case "link":
		return c.to.Symlink(dest, string(it.Target), a)
	case "file":
		if it.Exec {
			a.Mode = 0o755
		}
		return c.copyFile(it, dest, a)
	}
	a.Mode = 0o755
	return c.copyDir(it, dest, a)
}

func (c *copier) copyFile(it item, dest string, a inroot.Attributes) error {
	f, err := c.from.OpenFile(it.Path, os.O_RDONLY|tree.LargeFile, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	h := sha256.New()
	if err := c.to.File(dest, io.TeeReader(f, h), a); err != nil {
		return err
	}
	if hex.EncodeToString(h.Sum(nil)) != it.Hash {
		// The file has changed since the result's id was computed from its content.
		return jobfault.Failed("source %q changed while it was being copied: build again", it.Path)
	}
	return nil
}

func (c *copier) copyDir(it item, dest string, a inroot.Attributes) error {
	if !c.to.IsDir(dest) {
		if err := c.to.Directory(dest, a); err != nil {
			return err
		}
	}
	for _, entry := range it.Entries {
		if err := c.copyItem(entry, path.Join(dest, string(entry.Name))); err != nil {
			return err
		}
	}
	if path.Clean(dest) == "/" {
		return nil // the root keeps the image's attributes
	}
	return c.to.SetDirAttributes(dest, a)
}
