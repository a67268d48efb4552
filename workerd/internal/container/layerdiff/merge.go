//go:build linux

package layerdiff

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/workerd/internal/container/tree"
)

// Merge creates the layer to, which can replace the uppermost count layers of a stack.
func Merge(layers []string, count int, to string) error {
	roots, err := pairRoots(layers[count:], layers)
	if err != nil {
		return err
	}
	return writeDifference(roots, to)
}

// writeDifference creates at the path to what a layer needs to turn p.before into p.after.
func writeDifference(p pair, to string) error {
	if !p.after.exists() {
		return makeWhiteout(to)
	}
	if !p.after.isDir() {
		return linkFile(p.after.path, to)
	}
	return writeDir(p, to, func(name string, child pair) error {
		return writeDifference(child, filepath.Join(to, name))
	})
}

// writeDir creates a directory with the attributes of p.after, and lets writeChild fill it.
func writeDir(p pair, to string, writeChild func(name string, child pair) error) error {
	if err := os.Mkdir(to, 0o700); err != nil {
		return err
	}
	if err := p.visitChildren(writeChild); err != nil {
		return err
	}
	return tree.CopyDirAttributes(p.after.path, to)
}

func makeWhiteout(path string) error {
	if err := unix.Mknod(path, unix.S_IFCHR, 0); err != nil {
		return &fs.PathError{Op: "make whiteout", Path: path, Err: err}
	}
	return nil
}

// linkFile makes a hard link, or a copy if the file has the maximum number of links.
func linkFile(from, to string) error {
	err := os.Link(from, to)
	if errors.Is(err, unix.EMLINK) {
		return tree.CopyFile(from, to)
	}
	return err
}

// Rebase creates the layer to, which belongs on top of the stack onto. The layer has the paths that
// after has added to before, and that onto lacks. Rebase reports whether there are any. It returns
// ErrDiffers if onto has another version of an added path.
//
// Neither after nor onto may be Rewritten in comparison with before.
func Rebase(before, after, onto []string, to string) (hasNewPaths bool, err error) {
	roots, err := pairRoots(before, after)
	if err != nil {
		return false, err
	}
	ontoRoot, err := findRoot(onto)
	if err != nil {
		return false, err
	}
	var r rebasing
	err = r.writeAdditions(roots, ontoRoot, to)
	return r.hasNewPaths, err
}

type rebasing struct{ hasNewPaths bool }

func (r *rebasing) writeAdditions(p pair, onto entry, to string) error {
	if !onto.exists() {
		r.hasNewPaths = true
		return writeDifference(p, to)
	}
	if err := checkEqual(p.after, onto); err != nil || !p.after.isDir() {
		return err
	}
	return writeDir(p, to, func(name string, child pair) error {
		if child.before.exists() && !child.before.isDir() {
			return nil
		}
		ontoChild, err := findChild(onto.parts, name)
		if err != nil {
			return err
		}
		return r.writeAdditions(child, ontoChild, filepath.Join(to, name))
	})
}
