package upload

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/weirbuild/weir/internal/owndir"
	"github.com/weirbuild/weir/internal/tree"
)

// backupTimeout is how long the copies of replaced files are kept.
const backupTimeout = 24 * time.Hour

// backUpFile copies a file or link into the job's backup directory.
func (w *writeBack) backUpFile(ctx context.Context, f *tree.File) (err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("keep a copy of it: %w", err)
		}
	}()
	if w.BackupDir == "" {
		if w.BackupDir, err = w.makeBackupDir(ctx); err != nil {
			return err
		}
	}
	to := filepath.Join(w.BackupDir, filepath.FromSlash(f.Name))
	if err := os.MkdirAll(filepath.Dir(to), 0o700); err != nil {
		return err
	}
	if f.Type == tree.Symlink {
		target, err := w.root.Readlink(f.Name)
		if err != nil {
			return err
		}
		return os.Symlink(target, to)
	}
	from, err := w.root.Open(f.Name)
	if err != nil {
		return err
	}
	defer from.Close()
	info, err := from.Stat()
	if err != nil {
		return err
	}
	file, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, info.Mode().Perm())
	if err != nil {
		return err
	}
	_, err = io.Copy(file, from)
	return errors.Join(err, file.Close())
}

// makeBackupDir prefers the user's cache to the temporary directory, which may not last for a day.
func (w *writeBack) makeBackupDir(ctx context.Context) (string, error) {
	prefix := fmt.Sprintf("job-%d-", w.job)
	if all, err := makeCacheDir(ctx, "replaced", w.dir); err == nil {
		if dir, err := os.MkdirTemp(all, prefix); err == nil {
			return dir, nil
		}
	}
	return os.MkdirTemp("", "weir-replaced-"+prefix)
}

// RemoveOldBackups removes the copies that write-backs have made over a day ago.
func RemoveOldBackups() {
	if cache, err := os.UserCacheDir(); err == nil {
		removeExpired(filepath.Join(cache, "weir", "replaced"), isBackupDir, backupTimeout)
	}
}

var isBackupDir = owndir.Named(`job-\d+-\d+`)
