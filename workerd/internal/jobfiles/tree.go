package jobfiles

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/weirbuild/weir/workerd/internal/helddir"
)

// Tree is the working directory of a job.
type Tree struct {
	Root string // a path that no job can change; absolute patterns begin there
	Dir  string // the working directory below Root; no link in it is followed
	// Foreign, if not nil, identifies the files in the checkout that other jobs made, and that are
	// not this job's artifacts.
	Foreign *ForeignFiles
}

// CheckoutTree returns the tree of a working directory in a checkout. Call it before the job runs: it
// resolves the links in dir, which must exist.
func CheckoutTree(checkout, dir string) (Tree, error) {
	root, err := filepath.EvalSymlinks(filepath.Dir(checkout))
	if err != nil {
		return Tree{}, fmt.Errorf("find the working directory: %w", err)
	}
	real, err := filepath.EvalSymlinks(checkout + "/" + dir) // Join would remove .. without looking at links
	if err != nil {
		return Tree{}, fmt.Errorf("find the working directory: %w", err)
	}
	below, ok := cutDir(filepath.ToSlash(real), filepath.ToSlash(filepath.Join(root, filepath.Base(checkout))))
	if !ok {
		return Tree{}, newFailure("the working directory %q is outside the checkout", dir)
	}
	return Tree{Root: root, Dir: path.Join(filepath.Base(checkout), below)}, nil
}

// OpenCheckout opens the checkout of a tree from CheckoutTree.
func (t Tree) OpenCheckout() (*os.Root, error) {
	checkout, _, _ := strings.Cut(t.Dir, "/")
	return helddir.OpenRoot(t.Root, checkout)
}

// workingDir returns the working directory's name in the checkout.
func (t Tree) workingDir() string {
	_, below, _ := strings.Cut(t.Dir, "/")
	return path.Clean(below)
}

// cutDir returns the clean path name relative to dir, and reports whether name is dir or below it.
func cutDir(name, dir string) (below string, ok bool) {
	below, ok = strings.CutPrefix(name+"/", strings.TrimSuffix(dir, "/")+"/")
	return path.Clean(below), ok
}

func isWithin(name, dir string) bool {
	_, ok := cutDir(name, dir)
	return ok
}

func isInGit(name string) bool { return strings.Contains("/"+strings.ToLower(name)+"/", "/.git/") }

func isDir(path string) bool {
	info, err := os.Lstat(path)
	return err == nil && info.IsDir()
}
