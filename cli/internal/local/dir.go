//go:build linux

package local

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/weirbuild/weir/internal/owndir"
	"github.com/weirbuild/weir/internal/sys/osfile"
)

// MakeDir makes a temporary directory for a cluster, on a disk if possible: many systems keep
// /tmp in memory, where fsync does nothing. Other users can enter it, because builds may run
// as another user. If this process is killed, the next call with the same prefix removes the
// directory.
func MakeDir(prefix string) (dir string, remove func() error, err error) {
	return MakeLargeDir(context.Background(), prefix)
}

// MakeLargeDir is like MakeDir, for a directory whose removal may take minutes. If ctx has ended,
// the removal stops after removalGrace, and the next call with the same prefix removes the rest.
func MakeLargeDir(ctx context.Context, prefix string) (dir string, remove func() error, err error) {
	parent := os.TempDir()
	lasting := "/var/tmp"
	if _, err := os.Stat(lasting); err == nil && InMemory(parent) && !InMemory(lasting) {
		parent = lasting
	}
	removeAbandoned(ctx, parent, prefix)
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
		return removeMarkedDir(ctx, dir, removalGrace)
	}, nil
}

// lockDir locks a directory until the file is closed or this process ends.
func lockDir(dir string) (*os.File, error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	if err := osfile.TryLockFile(f); err != nil {
		f.Close()
		return nil, fmt.Errorf("lock %s: %w", dir, err)
	}
	return f, nil
}

// markerFile is created in each directory from MakeDir. Directories without it may be a user's.
const markerFile = ".weir-temporary"

func removeAbandoned(ctx context.Context, parent, prefix string) {
	marked, _ := filepath.Glob(filepath.Join(parent, prefix+"*", markerFile))
	for _, file := range marked {
		dir := filepath.Dir(file)
		if info, err := os.Lstat(dir); err != nil || !info.IsDir() || !isOwnedByUser(info) {
			continue
		}
		if lock, err := lockDir(dir); err == nil {
			_ = removeMarkedDir(ctx, dir, removalGrace) // after a failure, the next MakeDir tries again
			lock.Close()
		}
	}
}

// removalGrace is how long a removal may take even though its context has ended.
const removalGrace = 5 * time.Second

// removeMarkedDir removes a directory that MakeDir created. It removes markerFile last, so that
// removeAbandoned can finish an interrupted removal.
func removeMarkedDir(ctx context.Context, dir string, grace time.Duration) error {
	deadline := time.Now().Add(grace)
	goOn := func() bool { return ctx.Err() == nil || time.Now().Before(deadline) }
	entries, _ := os.ReadDir(dir) // RemoveAll reports the error
	for _, e := range entries {
		if !e.IsDir() {
			continue
		}
		err := owndir.RemoveWhile(filepath.Join(dir, e.Name()), goOn)
		if errors.Is(err, owndir.ErrInterrupted) {
			return fmt.Errorf("remove %s: %w; the next run removes the rest", dir, err)
		} else if err != nil {
			return err
		}
	}
	return owndir.RemoveAll(dir)
}

func isOwnedByUser(info fs.FileInfo) bool {
	s, ok := info.Sys().(*syscall.Stat_t)
	return ok && int(s.Uid) == os.Geteuid()
}

// InMemory reports whether path is on a file system that exists only in memory, such as tmpfs.
func InMemory(path string) bool {
	inMemory, err := osfile.IsInMemory(path)
	return err == nil && inMemory
}
