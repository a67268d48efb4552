// Package owndir keeps weir from deleting or changing files that it did not make.
//
// weir takes a directory only if it is missing, empty, marked as weir's, or recognisable as the
// work of a release that wrote no marks.
package owndir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/internal/sys/syserr"
	"github.com/weirbuild/weir/internal/text/lazyregexp"
)

// Mark is the name of an empty file in each directory that weir has claimed.
const Mark = ".weir-owned"

// Layout describes one kind of directory.
type Layout struct {
	Mode fs.FileMode
	// Holds reports whether a directory entry looks like one that weir creates in this kind of
	// directory.
	Holds func(path string) bool
	// Shared reports whether weir has used the directory before, and can keep using it without harming
	// the other files in it. It may be nil.
	Shared func(dir string) bool
}

// Named returns a function for Layout.Holds that accepts the names that match a regular expression.
func Named(pattern string) func(path string) bool {
	whole := lazyregexp.New("^(?:" + pattern + ")$")
	return func(path string) bool { return whole.MatchString(filepath.Base(path)) }
}

// RefusedError means that a directory is not weir's to change.
type RefusedError struct{ text string }

func (e *RefusedError) Error() string { return e.text }

// Unwrap returns fs.ErrPermission, because only the operator can resolve the problem.
func (e *RefusedError) Unwrap() error { return fs.ErrPermission }

// Refuse returns a *RefusedError.
func Refuse(format string, args ...any) error { return &RefusedError{fmt.Sprintf(format, args...)} }

// Claim is like Prepare, but also writes the Mark file that identifies the directory as weir's.
func (l Layout) Claim(dir string) error {
	if err := l.Prepare(dir); err != nil || isMarked(dir) {
		return err
	}
	f, err := os.OpenFile(filepath.Join(dir, Mark), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if syserr.IsDiskFull(err) {
		return nil // a full disk must not prevent a restart; the next start writes the mark
	}
	if err != nil {
		return err
	}
	return f.Close()
}

// Prepare makes a directory, or checks that weir may use the one that is there. It sets the mode
// unless the directory has other people's files too. A symbolic link is judged by its target.
func (l Layout) Prepare(dir string) error {
	if err := Make(dir, l.Mode); err != nil {
		return err
	}
	foreign, err := l.Foreign(dir)
	switch {
	case err != nil:
		return err
	case len(foreign) == 0:
		return osfile.SetDirMode(dir, l.Mode)
	case isMarked(dir), l.Shared != nil && l.Shared(dir):
		return nil
	}
	return Refuse("%s contains files that weir did not make (%s), and weir deletes files there: "+
		"move them away, or choose a new or empty directory", dir, List(foreign))
}

// Foreign returns the names of the entries in dir that weir would not have created there.
func (l Layout) Foreign(dir string) (names []string, err error) {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if name := e.Name(); name != Mark && name != "lost+found" && !l.Holds(filepath.Join(dir, name)) {
			names = append(names, name)
		}
	}
	return names, err
}

// List formats the first three names, and the number of the rest, for a message.
func List(names []string) string {
	const maxNames = 3
	text := strings.Trim(fmt.Sprintf("%q", names[:min(maxNames, len(names))]), "[]")
	if len(names) > maxNames {
		text += fmt.Sprintf(" and %d more", len(names)-maxNames)
	}
	return text
}

// Make makes a missing directory with a mode, and its missing parents with mode 0755, whatever
// the umask is. It changes no directory that exists.
func Make(dir string, mode fs.FileMode) error {
	dir = filepath.Clean(dir)
	_, err := os.Stat(dir)
	if !errors.Is(err, fs.ErrNotExist) || dir == filepath.Dir(dir) {
		return err
	}
	if err := Make(filepath.Dir(dir), 0o755); err != nil {
		return err
	}
	if err := os.Mkdir(dir, mode); errors.Is(err, fs.ErrExist) { // created concurrently, or a dangling link
		_, err = os.Stat(dir)
		return err
	} else if err != nil {
		return err
	}
	return osfile.SetDirMode(dir, mode)
}

// IgnoreFile is the file that MakeForKeys puts into a new directory.
const IgnoreFile = ".gitignore"

// MakeForKeys makes a missing directory that only its owner can use, and that git ignores, so that no commit and no
// upload gets its files. It changes no directory that exists.
func MakeForKeys(dir string) error {
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return os.MkdirAll(dir, 0o700) // fails if it is no directory
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, IgnoreFile), []byte("# This directory has private keys.\n*\n"), 0o600)
}

func isMarked(dir string) bool {
	info, err := os.Lstat(filepath.Join(dir, Mark))
	return err == nil && info.Mode().IsRegular()
}
