//go:build linux

package layerdiff

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// overlayfs records replaced and renamed directories in these extended attributes.
const (
	opaqueXattr   = "trusted.overlay.opaque"   // "y": the directory hides those in lower layers
	redirectXattr = "trusted.overlay.redirect" // the directory's name or absolute path in lower layers
)

// entry is what a mount of a stack would show at one path. The zero entry is a missing path.
type entry struct {
	path  string // on the host, in the uppermost layer that has the entry
	stat  unix.Stat_t
	parts []dirPart // only a directory has parts; the uppermost is first
}

// dirPart is one layer's share of a directory.
type dirPart struct {
	path  string
	below []string // the layers under this part's layer
}

func (e entry) exists() bool     { return e.path != "" }
func (e entry) fileType() uint32 { return e.stat.Mode & unix.S_IFMT }
func (e entry) isDir() bool      { return e.fileType() == unix.S_IFDIR }

// isWhiteout reports whether the entry is overlayfs's mark for a deleted path.
func (e entry) isWhiteout() bool { return e.fileType() == unix.S_IFCHR && e.stat.Rdev == 0 }

func statEntry(path string) (entry, error) {
	e := entry{path: path}
	if err := unix.Lstat(path, &e.stat); err != nil {
		return entry{}, &fs.PathError{Op: "stat", Path: path, Err: err}
	}
	return e, nil
}

// findRoot returns the root directory of a stack. A stack without layers has none.
func findRoot(layers []string) (entry, error) {
	if len(layers) == 0 {
		return entry{}, nil
	}
	root, err := statEntry(layers[0])
	root.stat.Uid, root.stat.Gid = 0, 0 // the root belongs to each step's user, so its owner is never compared
	for i, layer := range layers {
		root.parts = append(root.parts, dirPart{path: layer, below: layers[i+1:]})
	}
	return root, err
}

// findPath looks up an absolute path in a stack. It follows no symbolic links.
func findPath(layers []string, path string) (entry, error) {
	found, err := findRoot(layers)
	for name := range strings.SplitSeq(strings.TrimPrefix(path, "/"), "/") {
		if err != nil {
			break
		}
		found, err = findChild(found.parts, name)
	}
	return found, err
}

// findChild looks up a name in a directory, as overlayfs does.
func findChild(parent []dirPart, name string) (entry, error) {
	for i, part := range parent {
		found, err := statEntry(filepath.Join(part.path, name))
		switch {
		case errors.Is(err, fs.ErrNotExist):
			continue
		case err != nil || found.isWhiteout():
			return entry{}, err
		case !found.isDir():
			return found, nil
		}
		top := dirPart{path: found.path, below: part.below}
		lower, err := findLowerDir(top, parent[i+1:])
		found.parts = append([]dirPart{top}, lower.parts...)
		return found, err
	}
	return entry{}, nil
}

// findLowerDir returns the entry in which a directory continues below its part top. lowerParent is
// the directory's parent in the lower layers.
func findLowerDir(top dirPart, lowerParent []dirPart) (entry, error) {
	if len(top.below) == 0 {
		return entry{}, nil
	}
	opaque, err := readXattr(top.path, opaqueXattr)
	if err != nil || opaque == "y" {
		return entry{}, err
	}
	redirect, err := readXattr(top.path, redirectXattr)
	switch {
	case err != nil:
		return entry{}, err
	case redirect == "":
		return findChild(lowerParent, filepath.Base(top.path))
	case filepath.IsAbs(redirect):
		return findPath(top.below, redirect)
	default:
		return findChild(lowerParent, redirect)
	}
}

// readXattr returns the value of an extended attribute, or "" if the file does not have it.
func readXattr(path, name string) (string, error) {
	var value [unix.PathMax]byte
	size, err := unix.Lgetxattr(path, name, value[:])
	if errors.Is(err, unix.ENODATA) || errors.Is(err, unix.ENOTSUP) {
		return "", nil
	}
	if err != nil {
		return "", &fs.PathError{Op: "read attribute " + name, Path: path, Err: err}
	}
	return string(value[:size]), nil
}

// pair is one path in two stacks.
type pair struct{ before, after entry }

func pairRoots(before, after []string) (roots pair, err error) {
	if roots.before, err = findRoot(before); err != nil {
		return pair{}, err
	}
	roots.after, err = findRoot(after)
	return roots, err
}

// visitChildren calls visit for each child that may differ between the two sides, and stops at the
// first error. Each such child exists on at least one side.
func (p pair) visitChildren(visit func(name string, child pair) error) error {
	shared := countSharedParts(p.before.parts, p.after.parts)
	before, err := listParts(p.before.parts, shared)
	if err != nil {
		return err
	}
	after, err := listParts(p.after.parts, shared)
	if err != nil {
		return err
	}
	names := after.names
	for _, name := range before.names {
		if _, isListed := after.firstPart[name]; !isListed {
			names = append(names, name)
		}
	}
	for _, name := range names {
		var child pair
		if child.before, err = before.findChild(name); err != nil {
			return err
		}
		if child.after, err = after.findChild(name); err != nil {
			return err
		}
		if !child.before.exists() && !child.after.exists() {
			continue
		}
		if err := visit(name, child); err != nil {
			return addParent(name, err)
		}
	}
	return nil
}

// countSharedParts returns how many of their lowest parts two directories have in common.
func countSharedParts(a, b []dirPart) int {
	n := 0
	for n < min(len(a), len(b)) && a[len(a)-1-n].path == b[len(b)-1-n].path {
		n++
	}
	return n
}

// listing has the names in the upper parts of a directory, including whiteouts.
type listing struct {
	parts     []dirPart
	listed    int // number of parts that were read
	names     []string
	firstPart map[string]int // index of the uppermost part with each name
}

// listParts reads a directory, except for its lowest skip parts.
func listParts(parts []dirPart, skip int) (listing, error) {
	l := listing{parts: parts, listed: len(parts) - skip, firstPart: map[string]int{}}
	for i, part := range parts[:l.listed] {
		children, err := os.ReadDir(part.path)
		if err != nil {
			return listing{}, err
		}
		for _, child := range children {
			if _, isListed := l.firstPart[child.Name()]; !isListed {
				l.firstPart[child.Name()] = i
				l.names = append(l.names, child.Name())
			}
		}
	}
	return l, nil
}

// findChild looks up a name, and skips the parts that are known not to have it.
func (l listing) findChild(name string) (entry, error) {
	first, isListed := l.firstPart[name]
	if !isListed {
		first = l.listed
	}
	return findChild(l.parts[first:], name)
}
