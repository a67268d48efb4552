// Package jobtree names a job's working directory, and the paths in it.
package jobtree

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/dirs/nofollow"
)

// Tree is the working directory of a job.
type Tree struct {
	Root string // a path that no job can change; absolute patterns begin there
	Dir  string // the working directory below Root; no link in it is followed
	// Foreign, if not nil, identifies the files in the checkout that other jobs made, and that are
	// not this job's artifacts.
	Foreign *ForeignFiles
}

// ForeignFiles are the files that other jobs have made: those of caches, and the test reports among the
// inputs. A job that did not succeed must not deliver them as its own.
type ForeignFiles struct {
	IsCached func(name string) bool // whether a name in the checkout is part of a cache; nil without caches and a workspace
	// Started is the file system's time when the program started. Every file that the program
	// writes is newer.
	Started   int64
	HasFailed bool // the program has failed; a job also fails if it lacks required artifacts
}

// CheckoutName is the name of the checkout in an attempt's directory, unless a workspace has another.
const CheckoutName = "checkout"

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
	below, ok := CutDir(filepath.ToSlash(real), filepath.ToSlash(filepath.Join(root, filepath.Base(checkout))))
	if !ok {
		return Tree{}, jobfault.Failed("the working directory %q is outside the checkout", dir)
	}
	return Tree{Root: root, Dir: path.Join(filepath.Base(checkout), below)}, nil
}

// OpenCheckout opens the checkout of a tree from CheckoutTree.
func (t Tree) OpenCheckout() (*os.Root, error) {
	checkout, _, _ := strings.Cut(t.Dir, "/")
	return nofollow.OpenRoot(t.Root, checkout)
}

// WorkingDir returns the working directory's name in the checkout.
func (t Tree) WorkingDir() string {
	_, below, _ := strings.Cut(t.Dir, "/")
	return path.Clean(below)
}

// CutDir returns the clean path name relative to dir, and reports whether name is dir or below it.
func CutDir(name, dir string) (below string, ok bool) {
	below, ok = strings.CutPrefix(name+"/", strings.TrimSuffix(dir, "/")+"/")
	return path.Clean(below), ok
}

// IsWithin reports whether name is dir or below it.
func IsWithin(name, dir string) bool {
	_, ok := CutDir(name, dir)
	return ok
}

// IsInGit reports whether name is a .git or below one.
func IsInGit(name string) bool { return strings.Contains("/"+strings.ToLower(name)+"/", "/.git/") }

// IsDir reports whether path is a directory, and not a link to one.
func IsDir(path string) bool {
	info, err := os.Lstat(path)
	return err == nil && info.IsDir()
}
