package bundle

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"github.com/weirbuild/weir/internal/tree"
)

// This file decides what happens to the files that are already where a bundle is unpacked.

func (u *unpacker) skipName(name, reason string) {
	u.result.Skipped = append(u.result.Skipped, Skipped{Name: name, Reason: reason})
}

func (u *unpacker) addNote(format string, args ...any) {
	u.result.Notes = append(u.result.Notes, fmt.Sprintf(format, args...))
}

// applySkip deselects the entries that must not replace an existing local path, and all entries
// below them.
func (u *unpacker) applySkip() {
	skipped := ""
	for i := range u.entries {
		e := &u.entries[i]
		if skipped != "" && tree.IsWithin(e.Name, skipped) {
			u.selected[i] = false
		}
		if !u.selected[i] {
			continue
		}
		if reason := u.findReasonToSkip(e); reason != "" {
			u.selected[i] = false
			skipped = e.Name
			u.skipName(e.Name, reason)
		}
	}
}

// findReasonToSkip returns why an entry must not be unpacked, or "". With KeepLocal, it protects the user's
// directories with files, and links that stand for directories. The option Skip decides about the other
// entries that may replace something.
func (u *unpacker) findReasonToSkip(e *Entry) string {
	mayReplace := e.Type != Dir
	if u.options.KeepLocal && e.Type != Symlink {
		if target, err := u.root.Readlink(e.Name); err == nil && (e.Type == Dir || u.leadsToDir(e.Name)) {
			return fmt.Sprintf("it would replace your link to %q; remove the link, or download to another directory", target)
		}
		if info, err := u.root.Lstat(e.Name); err == nil && !info.IsDir() {
			mayReplace = true
		}
	}
	if u.options.KeepLocal && e.Type != Dir && u.isDirWithFiles(e.Name) {
		return "it is a directory with files here; move that away, or download to another directory"
	}
	if mayReplace && u.options.Skip != nil {
		return u.options.Skip(e.Name)
	}
	return ""
}

func (u *unpacker) isDirWithFiles(name string) bool {
	if info, err := u.root.Lstat(name); err != nil || !info.IsDir() {
		return false
	}
	dir, err := tree.OpenDir(u.root, name)
	if err != nil {
		return false
	}
	defer dir.Close()
	names, _ := dir.ListNames() // on error, the attempt to replace it reports the cause
	return len(names) > 0
}

// leadsToDir reports whether name resolves to a directory. It also follows links that leave the
// root, which is safe because it changes nothing.
func (u *unpacker) leadsToDir(name string) bool {
	info, err := os.Stat(filepath.Join(u.root.Name(), filepath.FromSlash(name)))
	return err == nil && info.IsDir()
}

// respectLocal compares the new file, u.tempName, with the existing file at name, and reports
// whether the existing file is kept. If it is not kept, the new file loses the permissions that the
// existing file does not have.
func (u *unpacker) respectLocal(dir *os.Root, name string) (isKept bool, err error) {
	_, base := splitName(name)
	next, err := dir.Lstat(u.tempName)
	if err != nil {
		return false, err
	}
	local, err := dir.Lstat(base)
	isComparable := err == nil && local.Mode().Type() == next.Mode().Type()
	isEqual := isComparable && local.Size() == next.Size() && hasEqualContent(dir, base, u.tempName)
	if !isEqual && u.options.Skip != nil {
		if reason := u.options.Skip(name); reason != "" {
			u.skippedLate[name] = true
			u.skipName(name, reason)
			return true, nil
		}
	}
	if isComparable && next.Mode()&^local.Mode()&0o100 != 0 && runtime.GOOS != "windows" {
		u.addNote("%q is executable in the build, but keeps your mode; run chmod +x on it if you need that", name)
	}
	switch {
	case isEqual:
		u.result.Unchanged++
	case isComparable && next.Mode().IsRegular() && next.Mode()&^local.Mode() != 0:
		return false, dir.Chmod(u.tempName, next.Mode()&local.Mode())
	}
	return isEqual, nil
}

// hasNarrowerMode reports whether name is a file that lacks a permission of the other file.
func (u *unpacker) hasNarrowerMode(name, other string) bool {
	local, err := u.root.Lstat(name)
	next, otherErr := u.root.Lstat(other)
	if err != nil || otherErr != nil {
		return false
	}
	return local.Mode().IsRegular() && next.Mode()&^local.Mode() != 0
}

// copyFile makes a new file with the content, mode and time of another.
func (u *unpacker) copyFile(from, to string) error {
	source, err := u.root.OpenFile(from, os.O_RDONLY|openNonblocking|tree.LargeFile, 0)
	if err != nil {
		return err
	}
	defer source.Close()
	info, err := source.Stat()
	if err != nil {
		return err
	}
	f, err := u.root.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL|openNonblocking|tree.LargeFile, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, source)
	return cmp.Or(err, f.Chmod(info.Mode()), f.Close(), setTime(u.root, to, info.ModTime()))
}

// hasEqualContent compares two links, or two regular files. It returns false if either cannot be
// read.
func hasEqualContent(dir *os.Root, a, b string) bool {
	if target, err := dir.Readlink(a); err == nil {
		other, err := dir.Readlink(b)
		return err == nil && target == other
	}
	sumA, errA := digestFile(dir, a)
	sumB, errB := digestFile(dir, b)
	return errA == nil && errB == nil && sumA == sumB
}

func digestFile(dir *os.Root, base string) (tree.Digest, error) {
	f, err := tree.Open(dir, base)
	if err != nil {
		return tree.Digest{}, err
	}
	defer f.Close()
	digest, _, err := tree.DigestContent(f)
	return digest, err
}

// noteReplacedLink adds a note for the user if the entry about to be put at name replaces a link.
// There is no note if the entry is a link too, unless it changes the target of a link to a
// directory.
func (u *unpacker) noteReplacedLink(dir *os.Root, name string, kind Type) {
	_, base := splitName(name)
	target, err := dir.Readlink(base)
	if err != nil {
		return
	}
	redirectsDirLink := kind == Symlink && u.leadsToDir(name) && !hasEqualContent(dir, base, u.tempName)
	if kind != Symlink || redirectsDirLink {
		u.addNote("replaced %q, which was a link to %q", name, target)
	}
}

// noteDeadLinks reports the new links whose targets are neither in the bundle nor on disk.
func (u *unpacker) noteDeadLinks() {
	for i, e := range u.entries {
		if !u.selected[i] || e.Type != Symlink {
			continue
		}
		if _, err := u.root.Stat(e.Name); errors.Is(err, fs.ErrNotExist) && staysInside(&e, u.lookUpName) {
			u.addNote("%q is a link to %q, which is not among these files", e.Name, e.Link)
		}
	}
}

func (u *unpacker) limitTime(t time.Time) time.Time {
	if newest := u.options.NewestTime; !newest.IsZero() && (t.IsZero() || t.After(newest)) {
		return newest
	}
	return t
}
