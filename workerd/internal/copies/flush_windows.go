package copies

import (
	"io/fs"

	"github.com/weirbuild/weir/internal/fsutil"
)

// flushEntry hands a file to the drive. Windows cannot do that for a directory.
func flushEntry(path string, d fs.DirEntry) error {
	if d.IsDir() {
		return nil
	}
	return fsutil.SyncFile(path)
}
