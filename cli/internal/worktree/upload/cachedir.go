package upload

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/weirbuild/weir/internal/git/gitcmd"
	"github.com/weirbuild/weir/internal/owndir"
	"github.com/weirbuild/weir/internal/sys/osfile"
)

// stateTimeout is how long the cached upload state of a directory is kept after its last upload.
const stateTimeout = 14 * 24 * time.Hour

// stateLockTimeout is how long an upload waits for the lock that another upload of the same tree
// holds. The other process may be suspended.
var stateLockTimeout = 10 * time.Second

const (
	uploadsDir    = "uploads" // in weir's cache; it has the state directories
	stateLockFile = "lock"
)

var isStateDir = owndir.Named(`[0-9a-f]{32}`)

// OpenStateDir locks and returns the cache directory that records which layers of the tree at treeRoot
// were uploaded to place. If that fails, it returns an empty temporary directory, so that
// everything is sent again.
func OpenStateDir(ctx context.Context, treeRoot, place string) (dir string, release func(), err error) {
	if dir, release, err = lockStateDir(ctx, treeRoot, place); err == nil || ctx.Err() != nil {
		return dir, release, err
	}
	dir, err = os.MkdirTemp("", "weir-upload-")
	return dir, func() { _ = owndir.RemoveAll(dir) }, err // the system cleans up any leftovers
}

func lockStateDir(ctx context.Context, treeRoot, place string) (dir string, unlock func(), err error) {
	all, err := MakeCacheDir(ctx, uploadsDir, treeRoot)
	if err != nil {
		return "", nil, err
	}
	dir = filepath.Join(all, nameStateDir(treeRoot, place))
	if os.Mkdir(dir, 0o700) == nil {
		RemoveExpired(all, isStateDir, stateTimeout)
	}
	// Check that the directory is writable. This also updates its modification time, so that it
	// does not expire.
	probe, err := osfile.CreateNameless(dir, "probe-")
	if err != nil {
		return "", nil, err
	}
	_ = probe.Close() // nothing was written
	unlock, err = lockState(ctx, dir)
	return dir, unlock, err
}

func nameStateDir(treeRoot, place string) string {
	return fmt.Sprintf("%.16x", sha256.Sum256([]byte(treeRoot+"\x00"+place)))
}

func lockState(ctx context.Context, dir string) (unlock func(), err error) {
	ctx, cancel := context.WithTimeout(ctx, stateLockTimeout)
	defer cancel()
	return osfile.Lock(ctx, filepath.Join(dir, stateLockFile), osfile.Exclusive, func() error { return nil })
}

// MakeCacheDir creates a directory in weir's part of the user's cache. It fails if the cache is
// inside the tree at treeRoot and git does not ignore it, because the cache would then be uploaded.
func MakeCacheDir(ctx context.Context, name, treeRoot string) (string, error) {
	cache, err := os.UserCacheDir()
	if err == nil {
		err = os.MkdirAll(filepath.Join(cache, "weir"), 0o700)
	}
	if err == nil {
		cache, err = ResolveDir(filepath.Join(cache, "weir"))
	}
	if err != nil {
		return "", err
	}
	if inTree, err := filepath.Rel(treeRoot, cache); err == nil && filepath.IsLocal(inTree) {
		if _, err := gitcmd.Run(ctx, treeRoot, nil, "check-ignore", "--quiet", cache); err != nil {
			return "", errors.New("the cache directory is among the uploaded files")
		}
	}
	dir := filepath.Join(cache, name)
	return dir, os.MkdirAll(dir, 0o700)
}

// RemoveExpired removes the entries of dir that isOwn accepts and that have not changed for
// timeout.
func RemoveExpired(dir string, isOwn func(path string) bool, timeout time.Duration) {
	entries, _ := os.ReadDir(dir) // after an error, the next command tries again
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		if info, err := e.Info(); err == nil && isOwn(path) && time.Since(info.ModTime()) > timeout {
			_ = owndir.RemoveAll(path)
		}
	}
}
