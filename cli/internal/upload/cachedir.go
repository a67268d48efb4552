package upload

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/weirbuild/weir/internal/fsutil"
	"github.com/weirbuild/weir/internal/owndir"
)

// stateTimeout is how long what is known of a directory outlasts its last upload.
const stateTimeout = 14 * 24 * time.Hour

// stateLockTimeout is how long an upload waits for another one of the same tree, which may be suspended.
var stateLockTimeout = 10 * time.Second

var isStateDir = owndir.Named(`[0-9a-f]{32}`)

// claimStateDir locks and returns the directory with what a store is known to have of a tree. If it cannot, it makes a
// temporary one, so that everything is sent.
func claimStateDir(ctx context.Context, top, place string) (dir string, release func(), err error) {
	if dir, release, err = lockStateDir(ctx, top, place); err == nil || ctx.Err() != nil {
		return dir, release, err
	}
	dir, err = os.MkdirTemp("", "weir-upload-")
	return dir, func() { _ = owndir.RemoveAll(dir) }, err // the system removes what stays
}

func lockStateDir(ctx context.Context, top, place string) (dir string, unlock func(), err error) {
	all, err := makeCacheDir(ctx, "uploads", top)
	if err != nil {
		return "", nil, err
	}
	dir = filepath.Join(all, fmt.Sprintf("%.16x", sha256.Sum256([]byte(top+"\x00"+place))))
	if os.Mkdir(dir, 0o700) == nil {
		removeExpired(all, isStateDir, stateTimeout)
	}
	probe, err := fsutil.CreateNameless(dir, "probe-") // this also renews the directory's time
	if err != nil {
		return "", nil, err
	}
	_ = probe.Close() // nothing was written
	ctx, cancel := context.WithTimeout(ctx, stateLockTimeout)
	defer cancel()
	unlock, err = fsutil.Lock(ctx, filepath.Join(dir, "lock"), fsutil.Exclusive, func() error { return nil })
	return dir, unlock, err
}

// makeCacheDir makes a directory in weir's part of the user's cache, unless it would be uploaded with a tree.
func makeCacheDir(ctx context.Context, name, top string) (string, error) {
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
	if inTree, err := filepath.Rel(top, cache); err == nil && filepath.IsLocal(inTree) {
		if _, err := runGit(ctx, top, nil, "check-ignore", "--quiet", cache); err != nil {
			return "", errors.New("the cache directory is among the uploaded files")
		}
	}
	dir := filepath.Join(cache, name)
	return dir, os.MkdirAll(dir, 0o700)
}

// removeExpired removes weir's own entries of a directory that have not changed for some time.
func removeExpired(dir string, isOwn func(path string) bool, timeout time.Duration) {
	entries, _ := os.ReadDir(dir) // the next command tries again
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		if info, err := e.Info(); err == nil && isOwn(path) && time.Since(info.ModTime()) > timeout {
			_ = owndir.RemoveAll(path)
		}
	}
}
