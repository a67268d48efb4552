package tree

import (
	"io/fs"
	"os"
	"path/filepath"

	"github.com/weirbuild/weir/internal/fsutil"
)

// Reown gives a directory to another owner, together with the files in it whose present owner isTaken accepts; nil
// accepts all. The others are left alone, so that they do not look changed. No job may have access to the directory.
//
// The directory itself comes last: its new owner cannot change files during the walk, and a walk that was cut short shows.
func Reown(dir string, uid, gid int, isTaken func(uid int) bool) error {
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || path == dir {
			return err
		}
		if isTaken != nil {
			info, err := entry.Info()
			if err != nil {
				return err
			}
			if owner, _, _ := fsutil.OwnerOf(info); !isTaken(owner) {
				return nil
			}
		}
		return os.Lchown(path, uid, gid)
	})
	if err != nil {
		return err
	}
	return os.Lchown(dir, uid, gid)
}
