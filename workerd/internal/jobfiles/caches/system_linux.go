package caches

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"syscall"

	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/workerd/internal/dirs/inroot"
	"github.com/weirbuild/weir/workerd/internal/dirs/treecopy"
)

// findInImage returns the directory that the image has at a cache's path, or "". Its owner becomes the cache's,
// unless the job has a user.
func (c *Caches) findInImage(o *openCache) (string, error) {
	inImage, err := inroot.Resolve(c.place.Image, o.path)
	if errors.Is(err, syscall.ENOTDIR) || errors.Is(err, syscall.ELOOP) {
		return "", errors.New("the image has a file there")
	}
	existing := filepath.Join(c.place.Image, inImage)
	var stat syscall.Stat_t
	if err != nil || syscall.Lstat(existing, &stat) != nil {
		return "", nil
	}
	o.owner = cmp.Or(c.place.Owner, &bundle.Owner{UID: int(stat.Uid), GID: int(stat.Gid)})
	return existing, nil
}

// mountIntoPlace adds a cache to the container's mounts, with the files, owner and mode that the image has there.
func (c *Caches) mountIntoPlace(o *openCache) error {
	existing, err := c.findInImage(o)
	if existing != "" {
		var stat syscall.Stat_t
		err = errors.Join(syscall.Lstat(existing, &stat), o.layOver(func(aside string) error { return copyTree(existing, aside) }))
		err = errors.Join(err, os.Lchown(o.copy.TreeDir(), o.owner.UID, o.owner.GID), syscall.Chmod(o.copy.TreeDir(), stat.Mode&0o7777))
	}
	if err != nil {
		return unusableError{err} // the image still has its files
	}
	c.Mounts = append(c.Mounts, Mount{Source: o.copy.TreeDir(), Target: o.path})
	return nil
}

func copyTree(from, to string) error {
	if err := os.Mkdir(to, 0o700); err != nil {
		return err
	}
	return treecopy.Copy(from, to, nil)
}
