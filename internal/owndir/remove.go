package owndir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/weirbuild/weir/internal/sys/mountinfo"
)

// RemoveAll removes a directory that weir made, even if parts are read-only. It follows no
// symbolic links, and removes nothing while a file system is mounted in the directory.
func RemoveAll(dir string) error { return RemoveWhile(dir, nil) }

// ErrInterrupted means that RemoveWhile was stopped before it had removed the whole directory.
var ErrInterrupted = errors.New("the removal was interrupted")

// RemoveWhile is like RemoveAll, but calls goOn before each file and stops if it returns false.
// goOn may be nil.
func RemoveWhile(dir string, goOn func() bool) error {
	info, err := os.Lstat(dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case !info.IsDir():
		return os.Remove(dir)
	}
	if point := findMount(dir); point != "" {
		return Refuse("cannot remove %s, because a file system is mounted at %s: unmount it", dir, point)
	}
	if goOn != nil {
		if root, err := os.OpenRoot(dir); err == nil && !emptyAndClose(root, maxDepth, goOn) {
			return ErrInterrupted
		}
	}
	if err := os.RemoveAll(dir); !errors.Is(err, fs.ErrPermission) {
		return err
	}
	if err := os.Chmod(dir, 0o700); err != nil {
		return err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	_ = fs.WalkDir(root.FS(), ".", func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() {
			_ = root.Chmod(path, 0o700) // if this fails, the removal fails with a better error
		}
		return nil
	})
	return os.RemoveAll(dir)
}

// maxDepth limits the recursion of emptyAndClose, and so the number of directories that it has
// open.
const maxDepth = 100

// emptyAndClose removes what it can from a directory, and reports whether goOn let it finish. It
// ignores errors, because the caller's os.RemoveAll reports them afterwards.
func emptyAndClose(dir *os.Root, depth int, goOn func() bool) (finished bool) {
	defer dir.Close()
	f, err := dir.Open(".")
	if err != nil {
		return true
	}
	names, _ := f.Readdirnames(-1)
	_ = f.Close()
	for _, name := range names {
		if !goOn() {
			return false
		}
		if dir.Remove(name) == nil || depth == 0 {
			continue
		}
		if info, err := dir.Lstat(name); err != nil || !info.IsDir() {
			continue
		} else if info.Mode()&0o700 != 0o700 {
			_ = dir.Chmod(name, 0o700)
		}
		if below, err := dir.OpenRoot(name); err == nil && !emptyAndClose(below, depth-1, goOn) {
			return false
		}
		_ = dir.Remove(name)
	}
	return true
}

// findMount returns a mount point at or below dir, or "". Comparing devices would miss bind
// mounts.
func findMount(dir string) string {
	if whole, err := filepath.Abs(dir); err == nil {
		dir = whole
	}
	if target, err := filepath.EvalSymlinks(dir); err == nil {
		dir = target
	}
	runtime.LockOSThread() // /proc/thread-self becomes invalid if the thread exits
	defer runtime.UnlockOSThread()
	table, _ := os.ReadFile("/proc/thread-self/mountinfo") // only Linux has this file
	for m := range mountinfo.Parse(table) {
		if strings.HasPrefix(m.Point+"/", dir+"/") {
			return m.Point
		}
	}
	return ""
}
