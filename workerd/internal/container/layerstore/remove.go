//go:build linux

package layerstore

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"sync"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/workerd/internal/diskspace"
)

// Delete removes a tree, also on a full disk. If the process dies, no part of the tree remains visible, unless
// the disk had no room even for a rename.
func (s *Store) Delete(id string) error {
	s.mu.Lock()
	aside := s.newWorkPath()
	s.mu.Unlock()
	switch err := os.Rename(s.Tree(id), aside); {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case diskspace.IsFull(err):
		return removeTree(s.Tree(id))
	case err != nil:
		return err
	}
	return removeTree(aside)
}

const (
	// maxRemovalThreads limits the threads of one removal. More would only wait for the file system's journal.
	maxRemovalThreads = 8
	// maxRemovalDepth limits the directories that each thread has open.
	maxRemovalDepth = 100
)

// removeTree is like os.RemoveAll, but empties several directories at the same time.
func removeTree(dir string) error {
	if parent, err := os.OpenRoot(filepath.Dir(dir)); err == nil {
		defer parent.Close()
		if top, err := tree.OpenDir(parent, "."); err == nil {
			defer top.Close()
			threads := make(removalThreads, min(runtime.GOMAXPROCS(0), maxRemovalThreads)-1)
			threads.removeSubdir(top, filepath.Base(dir), maxRemovalDepth)
		}
	}
	return os.RemoveAll(dir) // removes what was too deep, and reports any error
}

// removalThreads has an element for each further thread that is at work.
type removalThreads chan struct{}

// removeSubdir removes what it can of a directory.
func (threads removalThreads) removeSubdir(parent tree.Dir, name string, depth int) {
	dir, err := parent.OpenBelow(name)
	if err != nil {
		return
	}
	var others sync.WaitGroup
	names, _ := dir.ListNames()
	for _, entry := range names {
		if dir.Remove(entry, false) == nil || depth == 0 {
			continue
		}
		select {
		case threads <- struct{}{}:
			others.Go(func() {
				threads.removeSubdir(dir, entry, depth-1)
				<-threads
			})
		default:
			threads.removeSubdir(dir, entry, depth-1)
		}
	}
	others.Wait()
	dir.Close()
	_ = parent.Remove(name, true)
}
