//go:build linux

package local

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/weirbuild/weir/internal/fsutil"
	"github.com/weirbuild/weir/internal/owndir"
)

// MakeDir makes a temporary directory for a cluster, on a disk if possible: many systems keep
// /tmp in memory, where fsync does nothing. Other users can enter it, because builds may run
// as another user. If this process is killed, the next call with the same prefix removes the
// directory.
func MakeDir(prefix string) (dir string, remove func() error, err error) {
	parent, lasting := os.TempDir(), "/var/tmp"
	if _, err := os.Stat(lasting); err == nil && InMemory(parent) && !InMemory(lasting) {
		parent = lasting
	}
	removeAbandoned(parent, prefix)
	if dir, err = os.MkdirTemp(parent, prefix); err != nil {
		return "", nil, fmt.Errorf("make a directory for the cluster: %w", err)
	}
	lock, err := lockDir(dir)
	if err == nil {
		err = errors.Join(os.Chmod(dir, 0o755), os.WriteFile(filepath.Join(dir, markerFile), nil, 0o600))
	}
	if err != nil {
		return "", nil, fmt.Errorf("make a directory for the cluster: %w", err)
	}
	return dir, func() error {
		defer lock.Close()
		return owndir.RemoveAll(dir)
	}, nil
}

// lockDir locks a directory until the file is closed or this process ends.
func lockDir(dir string) (*os.File, error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	if err := fsutil.TryLockFile(f); err != nil {
		f.Close()
		return nil, fmt.Errorf("lock %s: %w", dir, err)
	}
	return f, nil
}

// markerFile is created in each directory from MakeDir. Directories without it may be a user's.
const markerFile = ".weir-temporary"

func removeAbandoned(parent, prefix string) {
	marked, _ := filepath.Glob(filepath.Join(parent, prefix+"*", markerFile))
	for _, file := range marked {
		dir := filepath.Dir(file)
		if info, err := os.Lstat(dir); err != nil || !info.IsDir() || !isOwnedByUser(info) {
			continue
		}
		if lock, err := lockDir(dir); err == nil {
			_ = owndir.RemoveAll(dir) // the next call tries again
			lock.Close()
		}
	}
}

func isOwnedByUser(info fs.FileInfo) bool {
	s, ok := info.Sys().(*syscall.Stat_t)
	return ok && int(s.Uid) == os.Geteuid()
}

// InMemory reports whether a file system is only in memory.
func InMemory(path string) bool {
	inMemory, err := fsutil.IsInMemory(path)
	return err == nil && inMemory
}
