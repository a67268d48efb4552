//go:build !linux

package dirstore

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/weirbuild/weir/internal/sys/osfile"
)

// syncFiles returns once the files of the copies are on disk. It flushes them one by one, because
// only Linux can sync one file system and wait for it.
func (s *Store) syncFiles(copies []*Copy) error {
	for _, c := range copies {
		err := filepath.WalkDir(c.Dir, func(path string, d fs.DirEntry, err error) error {
			if err == nil && (d.IsDir() || d.Type().IsRegular()) {
				err = flushEntry(path, d)
			}
			if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
				// Skip files that a job has taken meanwhile, or that cannot be opened.
				return nil
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return osfile.SyncDir(s.dir) // on macOS, this empties the drive's own cache
}
