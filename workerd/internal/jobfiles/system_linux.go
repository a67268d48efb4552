package jobfiles

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/workerd/internal/container/inroot"
	"github.com/weirbuild/weir/workerd/internal/container/tree"
)

func (c *Caches) openMounted(ctx context.Context, p cachePath) (origin string, err error) {
	inImage, err := inroot.Resolve(c.place.Image, p.path)
	if errors.Is(err, syscall.ENOTDIR) || errors.Is(err, syscall.ELOOP) {
		return "", unusableError{errors.New("the image has a file there")}
	}
	exists, existing := err == nil, filepath.Join(c.place.Image, inImage)
	var owner *bundle.Owner
	var stat syscall.Stat_t
	if exists && syscall.Lstat(existing, &stat) == nil {
		owner = &bundle.Owner{UID: int(stat.Uid), GID: int(stat.Gid)}
	}
	own, origin, err := c.attempt.obtainCopy(ctx, p.name, owner, c.uid())
	if err != nil {
		return "", unusableError{err}
	}
	if owner != nil {
		err = errors.Join(keepExisting(own, func(aside string) error { return copyTree(existing, aside) }),
			os.Lchown(own.treeDir(), owner.UID, owner.GID), syscall.Chmod(own.treeDir(), stat.Mode&0o7777))
	}
	if err != nil {
		return "", c.addCopy(p, own, unusableError{err}) // the image still has its files
	}
	c.Mounts = append(c.Mounts, Mount{Source: own.treeDir(), Target: p.path})
	return origin, c.addCopy(p, own, nil)
}

func copyTree(from, to string) error {
	if err := os.Mkdir(to, 0o700); err != nil {
		return err
	}
	return tree.Copy(from, to, nil)
}

// syncFiles returns once the files of the copies are on disk. It syncs their whole file system.
func (s *cacheStore) syncFiles([]*cacheCopy) error {
	dir, err := os.Open(s.dir)
	if err != nil {
		return err
	}
	defer dir.Close()
	return unix.Syncfs(int(dir.Fd()))
}
