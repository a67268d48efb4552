//go:build !linux

package jobfiles

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/weirbuild/weir/internal/fsutil"
)

func (c *Caches) openMounted(context.Context, cachePath) (origin string, err error) {
	return "", errors.New("caches in containers need Linux")
}

// syncDisk returns once the files in a directory are on disk. Only Linux can sync one file system and
// wait for it.
func syncDisk(dir string) error {
	return filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() {
			err = fsutil.SyncDir(path)
		} else if err == nil && d.Type().IsRegular() {
			err = fsutil.SyncFile(path)
		}
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) { // taken by a job, or read-only
			return nil
		}
		return err
	})
}
