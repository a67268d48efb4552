//go:build linux

package layerstore

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/internal/sys/bootid"
	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/workerd/internal/trash"
)

// Store is a directory that holds the file trees of containers, and the caches of their steps.
//
// A tree is made in a scratch directory and then renamed into place, so a stored tree is always complete. It is not
// synced at once. Instead it gets a mark, an empty file that Sync removes. If the machine has restarted, Open
// removes every tree and cache that still has a mark, since the disk may have lost parts of it.
type Store struct {
	root  string
	lock  *os.File
	trash *trash.Bin
	// publishMu is read-locked from marking a directory as unsynced until it is in place.
	publishMu sync.RWMutex

	syncMu  sync.Mutex
	syncErr error

	mu     sync.Mutex
	next   int               // the number of the last scratch directory
	caches map[string]*cache // the open caches, by the names of their directories
}

// Names of the entries in the store's root directory.
const (
	treesDir    = "trees"    // trees, by id
	cachesDir   = "caches"   // caches, by the hashes of their scopes and names
	workDir     = "work"     // the drafts' private directories; emptied by Open
	unsyncedDir = "unsynced" // marks for trees and caches that may not be on the disk yet
	bootFile    = "boot"     // the id of the boot during which the marks were made
)

// Open creates and locks a store's directory, and removes what a crash may have damaged. Any mounts
// that earlier processes made below the directory must already be unmounted.
func Open(root string) (*Store, error) {
	root, err := filepath.Abs(root)
	if err != nil {
		return nil, fmt.Errorf("open store: %w", err)
	}
	for _, dir := range []string{treesDir, cachesDir, workDir, unsyncedDir} {
		if err := os.MkdirAll(filepath.Join(root, dir), 0o700); err != nil {
			return nil, fmt.Errorf("open store: %w", err)
		}
	}
	// Trees contain setuid programs of foreign images, so only root may have access.
	if err := os.Chmod(root, 0o700); err != nil {
		return nil, fmt.Errorf("open store: %w", err)
	}
	s := &Store{root: root, caches: map[string]*cache{}}
	if s.lock, err = Lock(filepath.Join(root, "lock")); err != nil {
		return nil, fmt.Errorf("open store %s: %w", root, err)
	}
	if err := errors.Join(s.dropUnsynced(), s.emptyDir(workDir)); err != nil {
		return nil, errors.Join(fmt.Errorf("clean store %s: %w", root, err), s.Close())
	}
	return s, nil
}

// Lock creates a file and locks it until it is closed. It fails if another process has locked
// it.
func Lock(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	if err := osfile.TryLockFile(f); err != nil {
		_ = f.Close()
		return nil, errors.New("another process is using it: wait for it to end, or choose another directory")
	}
	return f, nil
}

// Close unlocks the directory.
func (s *Store) Close() error { return osfile.UnlockAndClose(s.lock) }

// Root returns the directory.
func (s *Store) Root() string { return s.root }

// Tree returns the path of a tree, which need not exist.
func (s *Store) Tree(id string) string { return filepath.Join(s.root, treesDir, id) }

// Has reports whether a tree is kept.
func (s *Store) Has(id string) bool {
	_, err := os.Lstat(s.Tree(id))
	return err == nil
}

// Work creates a new, empty scratch directory in the store.
func (s *Store) Work() (string, error) {
	s.mu.Lock()
	dir := s.newWorkPath()
	s.mu.Unlock()
	return dir, os.Mkdir(dir, 0o700)
}

// newWorkPath returns an unused path for scratch files. The caller holds mu.
func (s *Store) newWorkPath() string {
	s.next++
	return filepath.Join(s.root, workDir, strconv.Itoa(s.next))
}

// UseTrash lets Discard delete in the background. Call it before the store is used.
func (s *Store) UseTrash(b *trash.Bin) { s.trash = b }

// Discard deletes a directory that Work returned.
func (s *Store) Discard(dir string) error { return s.trash.Discard(dir) }

// Keep stores the directory from as the tree with the given id, by renaming it.
func (s *Store) Keep(id, from string) error {
	s.publishMu.RLock()
	defer s.publishMu.RUnlock()
	if err := s.markUnsynced("tree-" + id); err != nil {
		return err
	}
	return os.Rename(from, s.Tree(id))
}

// List returns the ids of all trees.
func (s *Store) List() ([]string, error) { return listNames(filepath.Join(s.root, treesDir)) }

// Sync writes everything kept so far to the disk.
func (s *Store) Sync() error {
	s.publishMu.Lock()
	marks, err := listNames(filepath.Join(s.root, unsyncedDir))
	s.publishMu.Unlock()
	if err != nil || len(marks) == 0 {
		return err
	}
	if err := s.syncFileSystem(); err != nil {
		return fmt.Errorf("sync store: %w", err)
	}
	for _, m := range marks {
		err = errors.Join(err, os.Remove(filepath.Join(s.root, unsyncedDir, m)))
	}
	return err
}

// syncFileSystem syncs the store's file system. After one failure, it always returns that error:
// the kernel reports lost writes only once, so the next sync would succeed although they are still
// lost.
func (s *Store) syncFileSystem() error {
	s.syncMu.Lock()
	defer s.syncMu.Unlock()
	if s.syncErr == nil {
		s.syncErr = unix.Syncfs(int(s.lock.Fd()))
	}
	return s.syncErr
}

// markUnsynced creates a mark file to record that the named tree or cache may not be on the disk
// yet. On a file system that keeps the order of directory changes, the mark is durable whenever the
// rename that follows it is. Marks have unique names, so that Sync only removes those that existed
// when it began.
func (s *Store) markUnsynced(name string) error {
	f, err := os.CreateTemp(filepath.Join(s.root, unsyncedDir), name+".*")
	if err != nil {
		return err
	}
	return f.Close()
}

// dropUnsynced removes the trees and caches that are marked as unsynced, if the machine has
// rebooted since they were marked.
func (s *Store) dropUnsynced() error {
	file := filepath.Join(s.root, bootFile)
	if then, err := os.ReadFile(file); err == nil && string(then) == bootid.Read() {
		return nil
	}
	marks, err := listNames(filepath.Join(s.root, unsyncedDir))
	if err != nil {
		return err
	}
	for _, m := range marks {
		name := strings.TrimSuffix(m, filepath.Ext(m))
		dir := filepath.Join(s.root, treesDir, strings.TrimPrefix(name, "tree-"))
		if hash, ok := strings.CutPrefix(name, "cache-"); ok {
			dir = filepath.Join(s.root, cachesDir, hash)
		}
		if err := os.RemoveAll(dir); err != nil {
			return err
		}
		if err := os.Remove(filepath.Join(s.root, unsyncedDir, m)); err != nil {
			return err
		}
	}
	return os.WriteFile(file, []byte(bootid.Read()), 0o600)
}

func (s *Store) emptyDir(part string) error {
	all, err := listNames(filepath.Join(s.root, part))
	for _, name := range all {
		err = errors.Join(err, removeTree(filepath.Join(s.root, part, name)))
	}
	return err
}

func listNames(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	var all []string
	for _, e := range entries {
		all = append(all, e.Name())
	}
	return all, err
}
