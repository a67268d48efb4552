package upload

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/weirbuild/weir/cli/internal/worktree/gitexport"
	"github.com/weirbuild/weir/internal/owndir"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/pb"
)

// A dry run takes all steps of an upload, with a copy of the cached state and a store that keeps nothing.

// Preview is what a dry run adds to a Result.
type Preview struct {
	Selection *bundle.Selection
	IsTracked map[string]bool
	Git       []gitexport.Preview // for each of Result.Repositories; empty if the job gets no .git
}

// discardingStore refuses a layer that exceeds the pool's limits, as the cluster does, and drops all others.
type discardingStore struct{ options Options }

func (s discardingStore) Put(_ context.Context, packed *bundle.Packed, _ func(sent, total int64)) error {
	return s.options.checkLimits(packed.Manifest.Files, packed.Manifest.Bytes)
}

func (discardingStore) Renew(context.Context, *pb.Manifest) (bool, error) { return true, nil }

// prepareDryRun returns the store and the options for a dry run. Neither tells the cluster about a file.
func (o Options) prepareDryRun() (Store, Options) {
	if o.FindChunks != nil {
		o.FindChunks = func(context.Context, []*pb.Piece) []*pb.Donor { return nil }
	}
	return discardingStore{o}, o
}

// spoilsDryRun reports whether an error in exporting .git may be the dry run's own, as when its temporary
// directory is full. Going on with less would then show less than a real run sends.
func (o *Options) spoilsDryRun(err error) bool {
	if !o.IsDryRun || err == nil {
		return false
	}
	return !isTooLarge(err) && !errors.Is(err, gitexport.ErrNoRepository)
}

// copyStateDir is like OpenStateDir, but returns a temporary copy, and leaves the cache as it is.
func copyStateDir(ctx context.Context, treeRoot, place string) (dir string, remove func(), err error) {
	temp, err := filepath.Abs(os.TempDir()) // git runs in other directories
	if err == nil {
		dir, err = os.MkdirTemp(temp, "weir-dry-run-")
	}
	if err != nil {
		return "", nil, err
	}
	remove = func() { _ = owndir.RemoveAll(dir) } // the system cleans up any leftovers
	cache, err := os.UserCacheDir()
	if err != nil {
		return dir, remove, nil
	}
	if err := copyState(ctx, filepath.Join(cache, "weir", uploadsDir, nameStateDir(treeRoot, place)), dir); err != nil {
		remove()
		return "", nil, fmt.Errorf("copy the record of earlier uploads: %w", err)
	}
	return dir, remove, nil
}

func copyState(ctx context.Context, from, to string) error {
	if _, err := os.Stat(filepath.Join(from, stateLockFile)); err != nil {
		return nil // there was no earlier upload
	}
	unlock, err := lockState(ctx, from)
	if err != nil {
		return ctx.Err() // a real upload would do without the state too
	}
	defer unlock()
	entries, err := os.ReadDir(from)
	for _, e := range entries {
		source := filepath.Join(from, e.Name())
		target := filepath.Join(to, e.Name())
		switch {
		case err != nil, e.Name() == stateLockFile:
		case e.IsDir():
			err = os.CopyFS(target, os.DirFS(source))
		default:
			err = copyFile(source, target)
		}
	}
	return err
}

func copyFile(source, target string) error {
	content, err := os.ReadFile(source)
	if err != nil {
		return err
	}
	return os.WriteFile(target, content, 0o600)
}
