package writeback

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/weirbuild/weir/cli/internal/worktree/upload"
	"github.com/weirbuild/weir/internal/owndir"
)

// backupTimeout is how long the copies of replaced files are kept.
const backupTimeout = 24 * time.Hour

// MakeBackupDir creates a directory for backups of the local files that a job's files replace. It
// prefers the user's cache directory, because the temporary directory may be cleaned within a day.
// top is the root of the working tree, or "".
func MakeBackupDir(ctx context.Context, job uint64, treeRoot string) (string, error) {
	RemoveOldBackups()
	prefix := fmt.Sprintf("job-%d-", job)
	if all, err := upload.MakeCacheDir(ctx, "replaced", treeRoot); err == nil {
		if dir, err := os.MkdirTemp(all, prefix); err == nil {
			return dir, nil
		}
	}
	return os.MkdirTemp("", "weir-replaced-"+prefix)
}

// RemoveOldBackups removes the backups that write-backs and downloads made more than a day ago.
func RemoveOldBackups() {
	if cache, err := os.UserCacheDir(); err == nil {
		upload.RemoveExpired(filepath.Join(cache, "weir", "replaced"), isBackupDir, backupTimeout)
	}
}

var isBackupDir = owndir.Named(`job-\d+-\d+`)
