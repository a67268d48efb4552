//go:build linux

package layerdiff

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/workerd/internal/dirs/treecopy"
)

// Merge creates the layer to, which can replace the uppermost count layers of a stack. It makes hard links to
// the files in the layers linked, and copies all others.
func Merge(layers []string, count int, linked []string, to string) error {
	roots, err := pairRoots(layers[count:], layers)
	if err != nil {
		return err
	}
	return newLayerWriter(linked).writeDifference(roots, to)
}

type layerWriter struct {
	linked []string
	copies map[uint64]string // the first copy of each file that has several names, by its inode
}

func newLayerWriter(linked []string) layerWriter { return layerWriter{linked, map[uint64]string{}} }

// writeDifference creates at the path to what a layer needs to turn p.before into p.after.
func (w layerWriter) writeDifference(p pair, to string) error {
	if !p.after.exists() {
		return makeWhiteout(to)
	}
	if !p.after.isDir() {
		return w.writeFile(p.after, to)
	}
	return writeDir(p, to, func(name string, child pair) error {
		return w.writeDifference(child, filepath.Join(to, name))
	})
}

func (w layerWriter) writeFile(file entry, to string) error {
	if slices.ContainsFunc(w.linked, file.isIn) {
		return linkFile(file.path, to)
	}
	if first, ok := w.copies[file.stat.Ino]; ok {
		return linkFile(first, to)
	}
	if file.stat.Nlink > 1 {
		w.copies[file.stat.Ino] = to
	}
	if file.fileType() != unix.S_IFSOCK {
		return treecopy.CopyFile(file.path, to)
	}
	// CopyFile leaves sockets out, but this one may hide a lower file.
	if err := unix.Mknod(to, file.stat.Mode, 0); err != nil {
		return &fs.PathError{Op: "copy socket", Path: to, Err: err}
	}
	return treecopy.CopyDirAttributes(file.path, to)
}

// writeDir creates a directory with the attributes of p.after, and lets writeChild fill it.
func writeDir(p pair, to string, writeChild func(name string, child pair) error) error {
	if err := os.Mkdir(to, 0o700); err != nil {
		return err
	}
	if err := p.visitChildren(writeChild); err != nil {
		return err
	}
	return treecopy.CopyDirAttributes(p.after.path, to)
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
		return treecopy.CopyFile(from, to)
	}
	return err
}

// Rebase creates the layer to, which belongs on top of the stack onto. The layer has the paths that
// after has added to before, and that onto lacks. Rebase reports whether there are any. It returns
// a DiffersError if onto has another version of an added path. It links only the files in after's uppermost layer.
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
	r := rebasing{layerWriter: newLayerWriter(after[:1])}
	err = r.writeAdditions(roots, ontoRoot, to)
	return r.hasNewPaths, err
}

type rebasing struct {
	layerWriter
	hasNewPaths bool
}

func (r *rebasing) writeAdditions(p pair, onto entry, to string) error {
	if !onto.exists() {
		r.hasNewPaths = true
		return r.writeDifference(p, to)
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
