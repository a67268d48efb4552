package tree

import (
	"io/fs"
	"os"
	"path/filepath"

	"github.com/weirbuild/weir/internal/sys/osfile"
)

// Reown changes the owner of dir, and of the files in it whose current owner isTaken accepts. A nil
// isTaken accepts all owners. Other files are left alone, so that they do not look changed. No job
// may have access to the directory.
//
// The directory itself is changed last. Thus its new owner cannot change files during the walk, and
// the old owner on dir reveals an interrupted walk.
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
			if owner, _, _ := osfile.OwnerOf(info); !isTaken(owner) {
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
