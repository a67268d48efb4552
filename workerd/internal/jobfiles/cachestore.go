package jobfiles

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/internal/fsutil"
	"github.com/weirbuild/weir/internal/owndir"
	"github.com/weirbuild/weir/workerd/internal/trash"
)

const (
	maintenanceInterval = time.Minute
	// maxCopies is how many idle copies of one cache are kept, for jobs that run at the same time.
	maxCopies = 8
	// An idle copy is removed after cacheTimeout, or after spareTimeout if there is a better one.
	cacheTimeout = 14 * 24 * time.Hour
	spareTimeout = 24 * time.Hour

	copyPrefix    = "cache-"
	scratchPrefix = "scratch-"
)

var isOwnEntry = owndir.Named(`(cache|scratch)-[0-9A-Z]{26}`)

// errTaken ends the reading of a copy that a job or the pruner has taken meanwhile.
var errTaken = errors.New("a job has taken the cache")

// cacheKey identifies a cache.
type cacheKey struct {
	Cluster string `json:"cluster"`
	Pool    string `json:"pool"`
	Scope   string `json:"scope"`
	Name    string `json:"name"`
	Cleared uint64 `json:"cleared_at_lease"` // so clearing a scope's caches changes all their keys
}

func (k cacheKey) id() string {
	return fmt.Sprintf("cache %x", sha256.Sum256(fmt.Appendf(nil, "%#v", k)))
}

// voids reports whether a cache with another key has been cleared.
func (k cacheKey) voids(old cacheKey) bool {
	return old.Cluster == k.Cluster && old.Pool == k.Pool && old.Scope == k.Scope && old.Cleared < k.Cleared
}

// copyRecord is stored beside an idle copy's files. Files without it may be half written.
type copyRecord struct {
	Key      cacheKey  `json:"key"`
	UID      int       `json:"uid"`    // of the jobs that use it
	Filled   uint64    `json:"filled"` // the lease of the last successful job that used it, here or before it was saved
	Used     time.Time `json:"used"`
	Unsynced string    `json:"unsynced_in_boot,omitempty"` // the boot id, until its files are on disk
}

// cacheCopy is one copy of a cache, in a directory of its own. It belongs to one job or to the store.
type cacheCopy struct {
	copyRecord
	dir     string
	readers []context.CancelCauseFunc
}

func (c *cacheCopy) treeDir() string    { return filepath.Join(c.dir, "tree") }
func (c *cacheCopy) recordFile() string { return filepath.Join(c.dir, "copy.json") }

func (c *cacheCopy) writeRecord() error {
	text, err := json.Marshal(c.copyRecord)
	if err != nil {
		return err
	}
	return fsutil.ReplaceFile(c.recordFile(), text)
}

// cacheStore keeps the idle copies of caches. A job takes a copy and puts it back, so nothing is copied,
// and no two jobs write to the same one.
type cacheStore struct {
	dir   string
	boot  string
	trash *trash.Bin
	log   hclog.Logger

	mu     sync.Mutex
	idle   []*cacheCopy   // the best of each key first
	counts map[string]int // of copies, idle or in use, by the id of their key
}

func openCacheStore(dir string, bin *trash.Bin, log hclog.Logger) (*cacheStore, error) {
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		boot = []byte(rand.Text()) // then each start counts as a reboot
	}
	s := &cacheStore{dir: dir, boot: string(boot), trash: bin, log: log, counts: map[string]int{}}
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	}
	if err = cmp.Or(err, bin.Resume(dir)); err != nil {
		return nil, err
	}
	for _, e := range entries {
		c := &cacheCopy{dir: filepath.Join(dir, e.Name())}
		if !isOwnEntry(c.dir) {
			continue
		}
		text, err := os.ReadFile(c.recordFile())
		if err != nil || json.Unmarshal(text, &c.copyRecord) != nil || c.Unsynced != "" && c.Unsynced != s.boot {
			s.discardDir(c.dir)
			continue
		}
		s.counts[c.Key.id()]++
		s.addIdle(c)
	}
	return s, nil
}

func (s *cacheStore) addIdle(c *cacheCopy) {
	s.idle = append(s.idle, c)
	slices.SortFunc(s.idle, func(a, b *cacheCopy) int { return cmp.Or(cmp.Compare(b.Filled, a.Filled), b.Used.Compare(a.Used)) })
}

func (s *cacheStore) hasCache(id string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.counts[id] > 0
}

// newPath returns a path in the store's directory that was never used.
func (s *cacheStore) newPath(prefix string) (string, error) {
	return filepath.Join(s.dir, prefix+rand.Text()), owndir.Make(s.dir, 0o700)
}

func (s *cacheStore) makeScratchDir() (string, error) {
	dir, err := s.newPath(scratchPrefix)
	if err != nil {
		return "", err
	}
	return dir, os.Mkdir(dir, 0o700)
}

// makeScratchFile makes a file that vanishes when it is closed.
func (s *cacheStore) makeScratchFile() (*os.File, error) {
	name, err := s.newPath(scratchPrefix)
	if err != nil {
		return nil, err
	}
	file, err := fsutil.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err == nil {
		_ = os.Remove(name) // or else the next start does
	}
	return file, err
}

func (s *cacheStore) discardDir(dir string) {
	if err := s.trash.Discard(dir); err != nil {
		s.log.Warn("could not remove a cache or scratch directory; the next start tries again", "dir", dir, "error", err)
	}
}

// newCopy returns a copy without a tree. The caller must put it back or discard it.
func (s *cacheStore) newCopy(key cacheKey, uid int) (*cacheCopy, error) {
	dir, err := s.newPath(copyPrefix)
	if err == nil {
		err = os.Mkdir(dir, 0o700)
	}
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.counts[key.id()]++
	return &cacheCopy{copyRecord: copyRecord{Key: key, UID: uid}, dir: dir}, nil
}

// removeIdle takes the idle copies that match out of the store, and stops their readers.
func (s *cacheStore) removeIdle(matches func(*cacheCopy) bool) (removed []*cacheCopy) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.idle = slices.DeleteFunc(s.idle, func(c *cacheCopy) bool {
		if !matches(c) {
			return false
		}
		for _, stop := range c.readers {
			stop(errTaken)
		}
		removed = append(removed, c)
		return true
	})
	return removed
}

// takeCopy returns the best idle copy of a cache, or nil. The caller must put it back or discard it.
func (s *cacheStore) takeCopy(key cacheKey, uid int) *cacheCopy {
	s.discardCopies(s.removeIdle(func(c *cacheCopy) bool { return key.voids(c.Key) || c.Key == key && c.UID != uid })...)
	var idle *cacheCopy
	s.removeIdle(func(c *cacheCopy) bool {
		if idle == nil && c.Key == key {
			idle = c
		}
		return c == idle
	})
	if idle == nil {
		return nil
	}
	// The tree gets a new path, at which readers that are still stopping do not find it.
	c, err := s.newCopy(key, uid)
	if err == nil {
		c.Filled, c.Used = idle.Filled, idle.Used
		if err = moveTree(idle, c); err != nil {
			s.discardCopies(c)
		}
	}
	s.discardCopies(idle)
	if err != nil {
		s.log.Warn("dropped a cache that could not be taken from its directory", "dir", idle.dir, "error", err)
		return nil
	}
	return c
}

func moveTree(from, to *cacheCopy) error {
	if !isDir(from.treeDir()) {
		return errors.New("its files are gone")
	}
	if err := os.Rename(from.treeDir(), to.treeDir()); err != nil || from.Unsynced != "" {
		return err
	}
	return fsutil.SyncDir(from.dir) // after a power cut, the old record must not vouch for the job's writes
}

func isDir(path string) bool {
	info, err := os.Lstat(path)
	return err == nil && info.IsDir()
}

// putCopy makes a copy idle.
func (s *cacheStore) putCopy(c *cacheCopy) error {
	c.Used, c.Unsynced = time.Now(), s.boot
	if err := c.writeRecord(); err != nil {
		return err
	}
	s.mu.Lock()
	s.addIdle(c)
	s.mu.Unlock()
	s.discardSurplus()
	return nil
}

// discardSurplus removes the copies that are too old, or too many.
func (s *cacheStore) discardSurplus() {
	better := map[cacheKey]int{}
	s.discardCopies(s.removeIdle(func(c *cacheCopy) bool {
		rank, age := better[c.Key], time.Since(c.Used)
		better[c.Key]++
		return rank >= maxCopies || age > cacheTimeout || rank > 0 && age > spareTimeout
	})...)
}

func (s *cacheStore) discardCopies(copies ...*cacheCopy) {
	for _, c := range copies {
		s.forgetCopy(c)
		s.discardDir(c.dir)
	}
}

// forgetCopy makes a copy's files garbage.
func (s *cacheStore) forgetCopy(c *cacheCopy) {
	_ = os.Remove(c.recordFile()) // a copy that is in use has none
	s.mu.Lock()
	defer s.mu.Unlock()
	id := c.Key.id()
	if s.counts[id]--; s.counts[id] == 0 {
		delete(s.counts, id)
	}
}

// readCopy calls read with the tree of the best idle copy that matches. A job may take the copy at any
// time, without waiting. The result is then errTaken, and what was read must not be used.
func (s *cacheStore) readCopy(ctx context.Context, matches func(*cacheCopy) bool, read func(ctx context.Context, dir string) error) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	s.mu.Lock()
	i := slices.IndexFunc(s.idle, matches)
	if i < 0 {
		s.mu.Unlock()
		return errTaken
	}
	c := s.idle[i]
	c.readers = append(c.readers, stop)
	s.mu.Unlock()
	err := read(ctx, c.treeDir())
	return cmp.Or(context.Cause(ctx), err)
}

// prune removes the copies that were last used before a time, oldest first, until enough is free.
func (s *cacheStore) prune(ctx context.Context, before time.Time, enough func() bool) (err error) {
	s.mu.Lock()
	old := slices.DeleteFunc(slices.Clone(s.idle), func(c *cacheCopy) bool { return !c.Used.Before(before) })
	s.mu.Unlock()
	slices.SortFunc(old, func(a, b *cacheCopy) int { return a.Used.Compare(b.Used) })
	for _, c := range old {
		if ctx.Err() != nil || enough() {
			break
		}
		if len(s.removeIdle(func(other *cacheCopy) bool { return other == c })) > 0 {
			s.forgetCopy(c)
			err = errors.Join(err, owndir.RemoveAll(c.dir))
		}
	}
	return err
}

// maintain removes old copies and syncs the others, until ctx ends.
func (s *cacheStore) maintain(ctx context.Context) {
	tick := time.NewTicker(maintenanceInterval)
	defer tick.Stop()
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-tick.C:
			s.discardSurplus()
		}
		if err := s.syncCopies(); err != nil {
			s.log.Warn("could not sync the caches of jobs: they are dropped if the machine restarts", "error", err)
		}
	}
}

// syncCopies makes the idle copies survive a restart of the machine.
func (s *cacheStore) syncCopies() error {
	s.mu.Lock()
	unsynced := slices.DeleteFunc(slices.Clone(s.idle), func(c *cacheCopy) bool { return c.Unsynced == "" })
	s.mu.Unlock()
	if len(unsynced) == 0 {
		return nil
	}
	err := s.syncFiles(unsynced)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range unsynced {
		if slices.Contains(s.idle, c) {
			c.Unsynced = ""
			err = errors.Join(err, c.writeRecord())
		}
	}
	return err
}
