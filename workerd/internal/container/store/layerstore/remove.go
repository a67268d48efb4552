//go:build linux

package layerstore

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/workerd/internal/diskspace"
)

// Delete removes a tree, also on a full disk. If the process dies, no part of the tree remains visible, unless
// the disk had no room even for a rename.
func (s *Store) Delete(id string) error { return s.deleteTree(id, new(removal)) }

// DeleteAndMeasure implements container.Store.
func (s *Store) DeleteAndMeasure(id string) (diskspace.Amount, error) {
	r := &removal{isMeasured: true}
	err := s.deleteTree(id, r)
	return diskspace.Amount{Bytes: r.bytes.Load(), Inodes: r.inodes.Load()}, err
}

func (s *Store) deleteTree(id string, r *removal) error {
	s.mu.Lock()
	aside := s.newWorkPath()
	s.mu.Unlock()
	switch err := os.Rename(s.Tree(id), aside); {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case diskspace.IsFull(err):
		return r.removeTree(s.Tree(id))
	case err != nil:
		return err
	}
	return r.removeTree(aside)
}

const (
	// maxRemovalThreads limits the threads of one removal. More would only wait for the file system's journal.
	maxRemovalThreads = 8
	// maxRemovalDepth limits the directories that each thread has open.
	maxRemovalDepth = 100
)

// removeTree is like os.RemoveAll, but empties several directories at the same time.
func removeTree(dir string) error { return new(removal).removeTree(dir) }

// removal is the removal of one tree.
type removal struct {
	threads chan struct{} // has an element for each further thread that is at work

	isMeasured    bool
	bytes, inodes atomic.Int64 // freed so far, if isMeasured
}

func (r *removal) removeTree(dir string) error {
	if parent, err := os.OpenRoot(filepath.Dir(dir)); err == nil {
		defer parent.Close()
		if top, err := tree.OpenDir(parent, "."); err == nil {
			defer top.Close()
			r.threads = make(chan struct{}, min(runtime.GOMAXPROCS(0), maxRemovalThreads)-1)
			r.removeSubdir(top, filepath.Base(dir), maxRemovalDepth)
		}
	}
	return os.RemoveAll(dir) // removes what was too deep, and reports any error
}

// removeSubdir removes what it can of a directory.
func (r *removal) removeSubdir(parent tree.Dir, name string, depth int) {
	dir, err := parent.OpenBelow(name)
	if err != nil {
		return
	}
	var others sync.WaitGroup
	names, _ := dir.ListNames()
	for _, entry := range names {
		if r.removeEntry(dir, entry, false) == nil || depth == 0 {
			continue
		}
		select {
		case r.threads <- struct{}{}:
			others.Go(func() {
				r.removeSubdir(dir, entry, depth-1)
				<-r.threads
			})
		default:
			r.removeSubdir(dir, entry, depth-1)
		}
	}
	others.Wait()
	dir.Close()
	_ = r.removeEntry(parent, name, true)
}

func (r *removal) removeEntry(dir tree.Dir, name string, isDir bool) error {
	if !r.isMeasured {
		return dir.Remove(name, isDir)
	}
	bytes, inodes, _ := dir.MeasureRemoval(name) // an entry that cannot be measured counts as nothing
	if err := dir.Remove(name, isDir); err != nil {
		return err
	}
	r.bytes.Add(bytes)
	r.inodes.Add(inodes)
	return nil
}
