package owndir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
)

// RemoveAll removes a directory that weir made, even if parts are read-only. It follows no
// symbolic links, and removes nothing while a file system is mounted in the directory.
func RemoveAll(dir string) error {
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

var unescapeMountPoint = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)

// findMount returns a mount point at or below dir, or "". Comparing devices would miss bind
// mounts.
func findMount(dir string) string {
	if whole, err := filepath.Abs(dir); err == nil {
		dir = whole
	}
	if target, err := filepath.EvalSymlinks(dir); err == nil {
		dir = target
	}
	runtime.LockOSThread() // the file is gone if its thread ends
	defer runtime.UnlockOSThread()
	table, _ := os.ReadFile("/proc/thread-self/mountinfo") // only Linux has it
	for line := range strings.Lines(string(table)) {
		if fields := strings.SplitN(line, " ", 6); len(fields) == 6 {
			if point := unescapeMountPoint.Replace(fields[4]); strings.HasPrefix(point+"/", dir+"/") {
				return point
			}
		}
	}
	return ""
}
