package dirstore

import (
	"io/fs"

	"github.com/weirbuild/weir/internal/sys/osfile"
)

// flushEntry flushes a file to the drive. It skips directories, which Windows cannot flush.
func flushEntry(path string, d fs.DirEntry) error {
	if d.IsDir() {
		return nil
	}
	return osfile.SyncFile(path)
}
