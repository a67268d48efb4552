//go:build linux

package storetest

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/weirbuild/weir/workerd/internal/dirs/treecopy"
)

// randomEditor changes a tree as a step might. It uses few names and contents, so that steps collide.
type randomEditor struct {
	*suite
	random *rand.Rand
	root   string
	paths  []string // what the tree had at the start, sorted

	makesLinks bool
}

func (e randomEditor) editTree() {
	edits := []func() error{e.addPath, e.addPath, e.addNextDownload, e.rewriteEqually}
	if e.random.IntN(3) == 0 {
		edits = append(edits, e.changePath, e.changePath, e.renameDir, e.renameDir)
	}
	for range e.random.IntN(5) {
		err := edits[e.random.IntN(len(edits))]()
		errno, _ := errors.AsType[syscall.Errno](err)
		switch errno {
		case syscall.ENOENT, syscall.EEXIST, syscall.ENOTDIR, syscall.EISDIR, syscall.ENOTEMPTY, syscall.EINVAL, syscall.EPERM:
			// The edit does not suit the path that it has picked.
		default:
			e.must(err)
		}
	}
}

// pickPath returns a path that probably exists, but never the root.
func (e randomEditor) pickPath() string {
	if path := e.paths[e.random.IntN(len(e.paths))]; path != "" {
		return e.root + path
	}
	return e.root + "/a"
}

// pickDir returns a path that is probably a directory, but never the root.
func (e randomEditor) pickDir() string {
	if dir := filepath.Dir(e.pickPath()); dir != e.root {
		return dir
	}
	return e.pickPath()
}

func (e randomEditor) pickName() string { return string(rune('a' + e.random.IntN(6))) }

func (e randomEditor) pickNewPath() string {
	return filepath.Join(filepath.Dir(e.pickPath()), e.pickName())
}

func (e randomEditor) addPath() error { return e.createAt(e.pickNewPath()) }

// addNextDownload adds a path that other steps with the same version also choose.
func (e randomEditor) addNextDownload() error {
	return e.createAt(fmt.Sprint(e.root, "/", len(e.paths)))
}

func (e randomEditor) createAt(path string) error {
	if _, err := os.Lstat(path); err == nil {
		return nil
	}
	switch e.random.IntN(10) {
	case 0:
		return os.Symlink("missing/"+e.pickName(), path)
	case 1:
		if !e.makesLinks {
			return nil
		}
		return os.Link(e.pickPath(), path)
	case 2:
		return syscall.Mkfifo(path, 0o600)
	case 3, 4, 5:
		return os.WriteFile(path, fmt.Append(nil, e.random.IntN(2)), 0o644)
	default:
		if err := os.Mkdir(path, 0o755); err != nil {
			return err
		}
		return e.createAt(filepath.Join(path, e.pickName()))
	}
}

// rewriteEqually makes overlayfs record a change that is none.
func (e randomEditor) rewriteEqually() error {
	dir := e.pickDir()
	aside := e.root + "/aside"
	info, err := os.Lstat(dir)
	if err != nil || !info.IsDir() || e.random.IntN(3) == 0 {
		return os.Chtimes(e.pickPath(), time.Time{}, time.Unix(e.random.Int64N(1e9), 0))
	}
	if e.random.IntN(2) == 0 {
		e.must(os.Rename(dir, aside))
	} else {
		e.must(os.Mkdir(aside, 0o700))
		e.must(treecopy.Copy(dir, aside, nil))
		e.must(os.RemoveAll(dir))
	}
	return os.Rename(aside, dir)
}

func (e randomEditor) renameDir() error { return syscall.Rename(e.pickDir(), e.pickNewPath()) }

func (e randomEditor) changePath() error {
	path := e.pickPath()
	switch e.random.IntN(7) {
	case 0:
		return os.RemoveAll(path)
	case 1:
		return errors.Join(os.RemoveAll(path), e.createAt(path))
	case 2:
		dir := e.pickDir()
		return errors.Join(os.RemoveAll(dir), e.createAt(dir))
	case 3:
		return os.Lchown(path, e.random.IntN(2), e.random.IntN(2))
	case 4:
		return os.Chmod(filepath.Dir(path), 0o750+os.FileMode(e.random.IntN(2)))
	case 5:
		return syscall.Rename(path, e.pickNewPath())
	default:
		if info, err := os.Lstat(path); err != nil || !info.Mode().IsRegular() {
			return err
		}
		return os.WriteFile(path, []byte(e.pickName()), 0)
	}
}
