package osfile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// WriteFlags are the options of an atomic write.
type WriteFlags int

const (
	// Durable returns only when the file and its name would survive a crash.
	Durable WriteFlags = 1 << iota
	// MustBeNew makes the write fail if the file exists. The error then wraps fs.ErrExist.
	MustBeNew
	// SoleWriter promises that nobody else writes the path at the same time. The temporary file is then
	// path+TempSuffix, so that the next write removes what a crash has left.
	SoleWriter
)

// TempSuffix ends the name of a SoleWriter's temporary file.
const TempSuffix = ".new"

// ErrNotRegular is wrapped by the refusal to replace a device, a pipe, a socket or a directory.
var ErrNotRegular = errors.New("it is not a regular file")

// ReplaceFile is WriteFile for a private file with one writer. It does not sync.
func ReplaceFile(path string, data []byte) error { return WriteFile(path, data, 0o600, SoleWriter) }

// WriteFile is WriteWith for content that is in memory.
func WriteFile(path string, data []byte, mode fs.FileMode, flags WriteFlags) error {
	return WriteWith(path, mode, flags, func(f *os.File) error {
		_, err := f.Write(data)
		return err
	})
}

// WriteWith writes a file atomically: write fills a temporary file, which is then renamed to path.
// Readers see either the old content or all of the new. A symbolic link at path is replaced, not
// followed, so resolve a user-supplied path with FindTarget first.
func WriteWith(path string, mode fs.FileMode, flags WriteFlags, write func(*os.File) error) (err error) {
	if info, err := os.Lstat(path); err == nil && flags&MustBeNew == 0 && info.Mode().Type()&^fs.ModeSymlink != 0 {
		return &fs.PathError{Op: "replace", Path: path, Err: ErrNotRegular}
	}
	f, err := createTemp(path, flags)
	if err != nil {
		return err
	}
	if err = write(f); err == nil && mode != 0o600 {
		err = f.Chmod(mode)
	}
	if err == nil && flags&Durable != 0 {
		err = f.Sync()
	}
	if closeErr := f.Close(); err == nil {
		err = closeErr
	}
	if err == nil && flags&MustBeNew != 0 {
		err = renameToNew(f.Name(), path, os.Link)
	} else if err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		_ = os.Remove(f.Name()) // err is the error to report
		return err
	}
	if flags&Durable != 0 {
		return syncDirIfPossible(filepath.Dir(path))
	}
	return nil
}

// createTemp creates a private temporary file in the directory of path.
func createTemp(path string, flags WriteFlags) (*os.File, error) {
	if flags&SoleWriter == 0 {
		return os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".*")
	}
	create := func() (*os.File, error) { return os.OpenFile(path+TempSuffix, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600) }
	f, err := create()
	if errors.Is(err, fs.ErrExist) && syscall.Unlink(path+TempSuffix) == nil {
		return create()
	}
	return f, err
}

// renameToNew renames file to name, and fails if name exists. It uses a hard link, which unlike a
// rename never replaces a file. On file systems without hard links, as many shared ones are, it
// checks and then renames. There, two writers may both find the name free, and one complete file
// replaces the other.
func renameToNew(file, name string, link func(file, name string) error) error {
	if link(file, name) == nil {
		return os.Remove(file)
	}
	switch _, err := os.Lstat(name); {
	case err == nil:
		return fs.ErrExist
	case !errors.Is(err, fs.ErrNotExist):
		return err
	}
	return os.Rename(file, name)
}

// syncDirIfPossible is like SyncDir, but ignores the error if the file system cannot sync a
// directory or the directory is not readable.
func syncDirIfPossible(dir string) error {
	err := SyncDir(dir)
	if errors.Is(err, errors.ErrUnsupported) || errors.Is(err, syscall.EINVAL) || errors.Is(err, fs.ErrPermission) {
		return nil
	}
	return err
}

// FindTarget returns the file to write for a path that the user named: the path itself, or where its links
// lead. That file need not exist. If it does, it must be a regular file.
func FindTarget(path string) (string, error) {
	// Let the operating system follow the links first: it knows which links this user may follow,
	// and it detects loops.
	named, err := os.Stat(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}
	if err == nil && !named.Mode().IsRegular() {
		return "", fmt.Errorf("%s: %w", path, ErrNotRegular)
	}
	target, err := followLinks(path)
	if err != nil || named == nil {
		return target, err
	}
	if found, err := os.Lstat(target); err != nil || !os.SameFile(named, found) {
		// This happens, for example, with a link to an open file that was deleted.
		return "", fmt.Errorf("%s leads to a file without a name: %w", path, ErrNotRegular)
	}
	return target, nil
}

// followLinks is like filepath.EvalSymlinks, but the last link may lead to nothing.
func followLinks(path string) (string, error) {
	const maxLinks = 255
	for range maxLinks {
		target, err := os.Readlink(path)
		if err != nil {
			return path, nil // not a link; the write reports any other problem
		}
		if dir, _ := filepath.Split(path); !filepath.IsAbs(target) {
			target = dir + target // not cleaned, because a ".." may follow a link
		}
		dir, base := filepath.Split(target)
		if dir, err = filepath.EvalSymlinks(dir + "."); err != nil {
			return "", err
		}
		path = filepath.Join(dir, base)
	}
	return "", fmt.Errorf("%s: too many links", path)
}
