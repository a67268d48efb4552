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
	"strings"
	"sync"
	"time"

	"github.com/weirbuild/weir/workerd/internal/container/store/layerdiff"
	"github.com/weirbuild/weir/workerd/internal/diskspace"
)

// cache is one cache, identified by its scope and name: a directory that build steps keep from one build to the
// next. Each version of it is a list of layer directories, which never change. A step acquires the newest version,
// works on a private draft of it, and may commit that draft as the next version.
type cache struct {
	store   *Store
	name    string
	dirName string // name of its directory

	// The mutexes are locked in this order. A starting step needs only mu, which is never held during I/O,
	// and waits only while isLinking is set.
	compactMu sync.Mutex // held by the one commit that merges layers

	updateMu   sync.Mutex
	lastNumber int         // the name of the layer that was made last
	pastUsages []pastUsage // the oldest first

	sizesMu sync.Mutex
	sizes   map[string]layerdiff.Size // by layer; see measureLayers

	mu           sync.Mutex
	layers       []string       // paths of the newest version's layers, the uppermost first
	history      history        // counts the commits, so that a draft can tell what others have done meanwhile
	users        int            // while it is above 0, DropCache spares the cache
	layerUsers   map[string]int // by layer: how many acquired versions have it
	isLinking    bool           // files of the newest version have a second link
	linkingEnded sync.Cond
}

// currentName is the file in a cache's directory that has its currentVersion.
const currentName = "current"

// currentVersion names the layers of a cache's newest version.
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

// AcquireCache returns the newest version of a scope's cache, for a step. The caller must release it.
func (s *Store) AcquireCache(scope, name string) (*CacheVersion, error) {
	c, err := s.holdCache(scope, name)
	if err != nil {
		return nil, err
	}
	defer c.endUse()
	now := time.Now()
	if err := os.Chtimes(c.currentFile(), now, now); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("open cache %s: %w", name, err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.isLinking {
		c.linkingEnded.Wait()
	}
	return c.acquireLocked(), nil
}

// holdCache opens a scope's cache, and keeps DropCache from it until endUse.
func (s *Store) holdCache(scope, name string) (_ *cache, err error) {
	place := cacheDirName(scope, name)
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.caches[place]
	if c == nil {
		if c, err = s.openCache(place, name); err != nil {
			return nil, fmt.Errorf("open cache %s: %w", name, err)
		}
		s.caches[place] = c
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.users++
	return c, nil
}

func (c *cache) endUse() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.users--
}

func (s *Store) openCache(place, name string) (*cache, error) {
	c := &cache{store: s, name: name, dirName: place, layerUsers: map[string]int{}}
	c.linkingEnded.L = &c.mu
	if err := os.MkdirAll(c.dir(), 0o700); err != nil {
		return nil, err
	}
	text, err := os.ReadFile(c.currentFile())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	var last currentVersion
	if json.Unmarshal(text, &last) == nil { // If the record is missing or damaged, the cache starts empty.
		c.lastNumber = last.Version
		for _, layer := range last.Layers {
			c.layers = append(c.layers, filepath.Join(c.dir(), layer))
		}
	}
	return c, c.removeLeftovers()
}

func (c *cache) dir() string { return filepath.Join(c.store.root, cachesDir, c.dirName) }

// currentFile returns the file that names the newest version. Its modification time is the time of the
// cache's last use.
func (c *cache) currentFile() string { return filepath.Join(c.dir(), currentName) }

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
	if err = errors.Join(err, removeTree(trash)); err != nil {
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
		err = errors.Join(err, fault, removeTree(trash))
	}
	if err != nil {
		return fmt.Errorf("remove caches without a scope: %w", err)
	}
	return nil
}

// moveToTrash moves a cache to a path that the caller must remove. The caller holds mu.
func (s *Store) moveToTrash(place string) (trash string, err error) {
	delete(s.caches, place)
	dir := filepath.Join(s.root, cachesDir, place)
	trash = s.newWorkPath()
	if err := os.Rename(dir, trash); !diskspace.IsFull(err) {
		return trash, err
	}
	// The disk has no room even for a rename. Without its record, the cache is empty.
	if err := os.Remove(filepath.Join(dir, currentName)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return trash, err
	}
	return trash, removeTree(dir)
}

// oldestCache returns the least recently used cache that is not in use.
func (s *Store) oldestCache(before time.Time) (oldest string, err error) {
	all, err := listNames(filepath.Join(s.root, cachesDir))
	for _, place := range all {
		if c := s.caches[place]; c != nil && c.isBusy() {
			continue
		}
		info, err := os.Stat(filepath.Join(s.root, cachesDir, place, currentName))
		if err != nil { // The cache never had a version, so it is empty.
			continue
		}
		if info.ModTime().Before(before) {
			oldest = place
			before = info.ModTime()
		}
	}
	return oldest, err
}

func (c *cache) isBusy() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.users > 0
}

// removeLeftovers removes the layers of other versions, which a killed process leaves behind.
func (c *cache) removeLeftovers() error {
	all, err := listNames(c.dir())
	for _, name := range all {
		path := filepath.Join(c.dir(), name)
		if path != c.currentFile() && !slices.Contains(c.layers, path) {
			err = errors.Join(err, os.RemoveAll(path))
		}
	}
	return err
}
