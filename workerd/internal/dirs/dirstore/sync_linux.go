package dirstore

import (
	"os"

	"golang.org/x/sys/unix"
)

// syncFiles returns once the files of the copies are on disk. It syncs their whole file system.
func (s *Store) syncFiles([]*Copy) error {
	dir, err := os.Open(s.dir)
	if err != nil {
		return err
	}
	defer dir.Close()
	return unix.Syncfs(int(dir.Fd()))
}
