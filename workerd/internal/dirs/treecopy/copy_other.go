//go:build !linux

package treecopy

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/weirbuild/weir/internal/sys/osfile"
)

// Copy copies the directories, regular files and symbolic links in the directory from to the directory
// to, with their modes, owners and times. After each regular file, it calls note, which may be nil,
// with the file's path in the tree and the path of the copy.
func Copy(from, to string, note func(path, copied string) error) error {
	return CopyExcept(from, to, nil, note)
}

// CopyExcept is like Copy, but leaves out each directory for which skip returns true. skip gets the
// directory's path in the tree, and may be nil.
func CopyExcept(from, to string, skip func(path string) bool, note func(path, copied string) error) error {
	if err := copyDir(from, to, ".", skip, note); err != nil {
		return fmt.Errorf("copy tree: %w", err)
	}
	return nil
}

// CopyDirAttributes gives the directory to the owner, mode and time of from.
func CopyDirAttributes(from, to string) error { return copyAttributes(from, to) }

func copyDir(from, to, dir string, skip func(path string) bool, note func(path, copied string) error) error {
	entries, err := os.ReadDir(filepath.Join(from, dir))
	if err != nil {
		return err
	}
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		source := filepath.Join(from, path)
		target := filepath.Join(to, path)
		switch e.Type() {
		case fs.ModeDir:
			if skip != nil && skip(path) {
				continue
			}
			if err = os.Mkdir(target, 0o700); err == nil {
				err = copyDir(from, to, path, skip, note)
			}
		case fs.ModeSymlink:
			err = copyLink(source, target)
		case 0:
			if err = copyFile(source, target); err == nil && note != nil {
				err = note(path, target)
			}
		}
		if err != nil {
			return err
		}
	}
	return copyAttributes(filepath.Join(from, dir), filepath.Join(to, dir))
}

func copyLink(from, to string) error {
	target, err := os.Readlink(from)
	if err == nil {
		err = os.Symlink(target, to)
	}
	if err != nil {
		return err
	}
	return copyAttributes(from, to)
}

func copyFile(from, to string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	if err = errors.Join(err, out.Close()); err != nil {
		return err
	}
	return copyAttributes(from, to)
}

func copyAttributes(from, to string) error {
	info, err := os.Lstat(from)
	if err != nil {
		return err
	}
	if uid, gid, ok := osfile.OwnerOf(info); ok && os.Geteuid() == 0 {
		err = os.Lchown(to, uid, gid)
	}
	if err != nil || info.Mode().Type() == fs.ModeSymlink {
		return err
	}
	return errors.Join(os.Chtimes(to, info.ModTime(), info.ModTime()), os.Chmod(to, info.Mode().Perm()))
}
