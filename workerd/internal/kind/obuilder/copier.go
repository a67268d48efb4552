//go:build linux

package obuilder

import (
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
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/dirs/inroot"
)

// copier copies the items of a manifest into a tree, owned by a user.
type copier struct {
	ctx     context.Context
	user    spec.User
	modTime time.Time // zero: the files keep their own
	// isFrozen means that the source is weir's own checkout, which cannot have changed since it was hashed.
	isFrozen bool
}

// copyInto copies a manifest's items from the directory source to the path dest of the tree dir.
func (c *copier) copyInto(dir, dest, source string, m *manifest) error {
	from, err := os.OpenRoot(source)
	if err != nil {
		return fmt.Errorf("open the source of a copy: %w", err)
	}
	defer from.Close()
	to, err := inroot.Open(dir)
	if err != nil {
		return err
	}
	defer to.Close()
	parent := dest
	if !strings.HasSuffix(dest, "/") {
		parent = path.Dir(dest)
	}
	if err := c.makeParents(to, parent); err != nil {
		return err
	}
	for i, it := range m.items {
		target := joinTarget(dest, it)
		if err := c.copySource(from, m.paths[i], it, to, target); err != nil {
			return classifyCopyError(target, err)
		}
	}
	return nil
}

// joinTarget returns the path that a source gets from a copy to dest.
func joinTarget(dest string, it item) string {
	if strings.HasSuffix(dest, "/") {
		return path.Join(dest, string(it.Name))
	}
	return dest
}

// moveInto renames a copy in the tree dir to target.
func (c *copier) moveInto(dir, copied, target string) error {
	to, err := inroot.Open(dir)
	if err != nil {
		return err
	}
	defer to.Close()
	if err := c.makeParents(to, path.Dir(target)); err != nil {
		return err
	}
	if err := to.Rename(copied, target); err != nil {
		return classifyCopyError(target, err)
	}
	return nil
}

func (c *copier) makeParents(to *inroot.Root, parent string) error {
	if err := to.MkdirAll(parent, c.attributesWithMode(0o755)); err != nil {
		return classifyCopyError(parent, err)
	}
	return nil
}

func (c *copier) attributesWithMode(mode os.FileMode) inroot.Attributes {
	return inroot.Attributes{Mode: mode, UID: int(c.user.UID), GID: int(c.user.GID)}
}

// classifyCopyError makes an error a Failure if the spec's destination is to blame.
func classifyCopyError(dest string, err error) error {
	for _, theirs := range []error{inroot.ErrDirectory, inroot.ErrNoDirectory, syscall.ENOTDIR, syscall.ELOOP} {
		if errors.Is(err, theirs) {
			return jobfault.Failed("copy to %s: %s: to copy into a directory, end the destination with /", dest, err)
		}
	}
	return fmt.Errorf("copy to %s: %w", dest, err)
}

// copySource copies one of a step's sources, whose path is name, to the clean, absolute path target.
func (c *copier) copySource(from *os.Root, name string, it item, to *inroot.Root, target string) error {
	dir, err := tree.OpenDir(from, path.Dir(name))
	if err != nil {
		return err
	}
	defer dir.Close()
	return to.FillDir(path.Dir(target), func(parent inroot.Dir) error {
		return c.copyItem(it, sourceEntry{dir, path.Dir(name), path.Base(name)}, parent, path.Base("./"+target[1:]))
	})
}

// copyItem copies an item to the entry base of a directory.
func (c *copier) copyItem(it item, from sourceEntry, to inroot.Dir, base string) error {
	if c.ctx.Err() != nil {
		return context.Cause(c.ctx)
	}
	a := c.attributesWithMode(0o644)
	if it.Exec || it.Kind == "dir" {
		a.Mode = 0o755
	}
	a.ModTime = c.modTime
	if a.ModTime.IsZero() {
		stat, err := from.dir.Stat(from.base)
		if err != nil {
			return err
		}
		a.ModTime = time.Unix(0, stat.Modified)
	}
	switch it.Kind {
	case "link":
		return to.Symlink(base, string(it.Target), a)
	case "file":
		return c.copyFile(it, from, to, base, a)
	}
	return to.FillSubdir(base, a, func(below inroot.Dir) error { return c.copyEntries(it, from, below) })
}

func (c *copier) copyFile(it item, from sourceEntry, to inroot.Dir, base string, a inroot.Attributes) error {
	f, err := from.dir.Open(from.base)
	if err != nil {
		return err
	}
	defer f.Close()
	if c.isFrozen {
		return to.File(base, f, a)
	}
	h := sha256.New()
	if err := to.File(base, io.TeeReader(f, h), a); err != nil {
		return err
	}
	if hex.EncodeToString(h.Sum(nil)) != it.Hash {
		// The file has changed since the result's id was computed from its content.
		return jobfault.Failed("source %q changed while it was being copied: build again", from.joinPath())
	}
	return nil
}

func (c *copier) copyEntries(it item, from sourceEntry, to inroot.Dir) error {
	dir, err := from.dir.OpenBelow(from.base)
	if err != nil {
		return err
	}
	defer dir.Close()
	dirPath := from.joinPath()
	for _, entry := range it.Entries {
		base := string(entry.Name)
		if err := c.copyItem(entry, sourceEntry{dir, dirPath, base}, to, base); err != nil {
			return err
		}
	}
	return nil
}
