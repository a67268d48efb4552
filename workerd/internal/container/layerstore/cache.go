//go:build linux

package layerstore

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/weirbuild/weir/internal/fsutil"
)

// Cache is one cache, identified by its scope and name. Each version of it is a list of layer
// directories, the uppermost first. The container.Store decides what the layers mean.
type Cache struct {
	store   *Store
	dirName string // name of its directory

	mu      sync.Mutex
	version int
	layers  []string // names in the cache's directory
	users   int
}

// currentVersion is the content of the file "current" in a cache's directory.
type currentVersion struct {
	Name    string   `json:"name"`
	Version int      `json:"version"`
	Layers  []string `json:"layers"`
}

// cacheDirName returns the name of a cache's directory. Only caches with a scope have scopeSeparator in
// it.
func cacheDirName(scope, name string) string {
	if scope == "" {
		return hashName(name)
	}
	return hashName(scope) + scopeSeparator + hashName(name)
}

const scopeSeparator = "-"

func hashName(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:])
}

// Cache returns a scope's cache, its newest version and the version's layers. All of them stay
// until Release. A new cache has no layers.
func (s *Store) Cache(scope, name string) (c *Cache, version int, layers []string, err error) {
	place := cacheDirName(scope, name)
	s.mu.Lock()
	defer s.mu.Unlock()
	c = s.caches[place]
	if c == nil {
		if c, err = s.openCache(place); err != nil {
			return nil, 0, nil, fmt.Errorf("open cache %s: %w", name, err)
		}
		s.caches[place] = c
	}
	now := time.Now()
	if err := os.Chtimes(c.currentFile(), now, now); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, 0, nil, fmt.Errorf("open cache %s: %w", name, err)
	}
	version, layers = c.acquireVersion()
	return c, version, layers, nil
}

func (s *Store) openCache(place string) (*Cache, error) {
	c := &Cache{store: s, dirName: place}
	if err := os.MkdirAll(c.dir(), 0o700); err != nil {
		return nil, err
	}
	text, err := os.ReadFile(c.currentFile())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	var last currentVersion
	if json.Unmarshal(text, &last) == nil { // If the record is missing or damaged, the cache starts empty.
		c.version, c.layers = last.Version, last.Layers
	}
	return c, c.removeOld()
}

func (c *Cache) dir() string { return filepath.Join(c.store.root, cachesDir, c.dirName) }

// currentFile returns the file that names the newest version. Its modification time is the time of the
// cache's last use.
func (c *Cache) currentFile() string { return filepath.Join(c.dir(), "current") }

func (c *Cache) acquireVersion() (version int, layers []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.users++
	for _, l := range c.layers {
		layers = append(layers, filepath.Join(c.dir(), l))
	}
	return c.version, layers
}

// Publish creates a new version of the cache, with the directory work as its top layer above the
// layers in below. It does nothing and returns false if the newest version is no longer began, the
// one that the caller started from.
func (c *Cache) Publish(name string, began int, work string, below []string) (bool, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.version != began {
		return false, nil
	}
	next := currentVersion{Name: name, Version: began + 1, Layers: []string{strconv.Itoa(began + 1)}}
	for _, l := range below {
		next.Layers = append(next.Layers, filepath.Base(l))
	}
	c.store.publishMu.RLock()
	defer c.store.publishMu.RUnlock()
	if err := c.store.markUnsynced("cache-" + c.dirName); err != nil {
		return false, err
	}
	if err := os.Rename(work, filepath.Join(c.dir(), next.Layers[0])); err != nil {
		return false, err
	}
	text, err := json.Marshal(next)
	if err != nil {
		return false, err
	}
	file := c.currentFile()
	if err := fsutil.ReplaceFile(file, text); err != nil {
		return false, err
	}
	c.version, c.layers = next.Version, next.Layers
	return true, nil
}

// DropCache implements container.Store.
func (s *Store) DropCache(before time.Time) (bool, error) {
	s.mu.Lock()
	place, err := s.oldestCache(before)
	if err != nil || place == "" {
		s.mu.Unlock()
		return false, err
	}
	trash, err := s.moveToTrash(place)
	s.mu.Unlock()
	if err = errors.Join(err, os.RemoveAll(trash)); err != nil {
		return false, fmt.Errorf("remove cache: %w", err)
	}
	return true, nil
}

// DropUnscoped implements container.Store.
func (s *Store) DropUnscoped() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	all, err := listNames(filepath.Join(s.root, cachesDir))
	for _, place := range all {
		if strings.Contains(place, scopeSeparator) {
			continue
		}
		trash, fault := s.moveToTrash(place)
		err = errors.Join(err, fault, os.RemoveAll(trash))
	}
	if err != nil {
		return fmt.Errorf("remove caches without a scope: %w", err)
	}
	return nil
}

// moveToTrash moves a cache to a directory that will be removed.
func (s *Store) moveToTrash(place string) (trash string, err error) {
	delete(s.caches, place)
	if trash, err = s.makeWorkDir(); err == nil {
		err = os.Rename(filepath.Join(s.root, cachesDir, place), filepath.Join(trash, "cache"))
	}
	return trash, err
}

// oldestCache returns the least recently used cache that is not in use.
func (s *Store) oldestCache(before time.Time) (oldest string, err error) {
	all, err := listNames(filepath.Join(s.root, cachesDir))
	for _, place := range all {
		if c := s.caches[place]; c != nil && c.isBusy() {
			continue
		}
		info, err := os.Stat(filepath.Join(s.root, cachesDir, place, "current"))
		if err != nil { // The cache never had a version, so it is empty.
			continue
		}
		if info.ModTime().Before(before) {
			oldest, before = place, info.ModTime()
		}
	}
	return oldest, err
}

func (c *Cache) isBusy() bool {
	if !c.mu.TryLock() { // If the lock is held, the cache's last user is removing old versions.
		return true
	}
	defer c.mu.Unlock()
	return c.users > 0
}

// Release ends one use of the cache. After the last use, it removes the layers of old versions.
func (c *Cache) Release() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.users--
	if c.users > 0 {
		return nil
	}
	return c.removeOld()
}

// removeOld removes the layers of old versions that nobody uses.
func (c *Cache) removeOld() error {
	all, err := listNames(c.dir())
	for _, name := range all {
		if name != "current" && !slices.Contains(c.layers, name) {
			err = errors.Join(err, os.RemoveAll(filepath.Join(c.dir(), name)))
		}
	}
	return err
}
