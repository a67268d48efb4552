package bundle

import (
	"errors"
	"io/fs"
	"path/filepath"
	"strings"
	"syscall"
	"unicode"
)

// maxLinkSteps limits the number of path components visited while resolving one link. The limit
// also ends symlink loops.
const maxLinkSteps = 255

// staysInside reports whether link can be resolved without ever leaving the root. lookUp returns
// the type and link target of each path on the way. When in doubt, staysInside returns false.
func staysInside(link *Entry, lookUp func(name string) (kind Type, target string, err error)) bool {
	place, _ := splitName(link.Name)
	isDir := true
	pending, ok := splitTarget(link.Link)
	for steps := 0; ok && len(pending) > 0; steps++ {
		part := pending[0]
		pending = pending[1:]
		switch {
		case steps == maxLinkSteps:
			return false
		case part == "" || part == ".":
		case part == "..":
			// Allow ".." only after a directory. Anything else could later become a link, and ".."
			// would then lead somewhere else.
			ok = place != "" && isDir
			place, _ = splitName(place)
		case !isLocalName(part):
			return false
		default:
			name := joinName(place, part)
			kind, target, err := lookUp(name)
			if err != nil {
				return false
			}
			if kind != Symlink {
				place = name
				isDir = kind == Dir
				continue
			}
			var parts []string
			parts, ok = splitTarget(target)
			pending = append(parts, pending...)
		}
	}
	return ok
}

func splitTarget(target string) (parts []string, relative bool) {
	return strings.Split(target, "/"), !strings.HasPrefix(target, "/") && filepath.VolumeName(target) == ""
}

// lookUpName returns the type and link target that name will have after unpacking. A name that does
// not exist counts as a File.
func (u *unpacker) lookUpName(name string) (kind Type, target string, err error) {
	if i, found := findEntry(u.entries, name); found && u.selected[i] {
		return u.entries[i].Type, u.entries[i].Link, nil
	}
	info, err := u.root.Lstat(name)
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENOTDIR):
		return File, "", nil
	case err != nil:
		return 0, "", err
	case info.IsDir():
		return Dir, "", nil
	case info.Mode()&(fs.ModeSymlink|fs.ModeIrregular) != 0: // Go reports Windows junctions as ModeIrregular.
		target, err := u.root.Readlink(name)
		return Symlink, filepath.ToSlash(target), err
	}
	return File, "", nil
}

// IsGitName reports whether any file system treats base as .git. Those of macOS and Windows ignore
// case; HFS+ ignores invisible characters; NTFS ignores final dots and spaces, and has short names.
func IsGitName(base string) bool {
	base = strings.Map(func(r rune) rune {
		if unicode.Is(unicode.Cf, r) {
			return -1
		}
		return r
	}, base)
	base, _, _ = strings.Cut(base, ":")
	base = strings.TrimRight(base, ". ")
	return strings.EqualFold(base, ".git") || strings.EqualFold(base, "git~1")
}
