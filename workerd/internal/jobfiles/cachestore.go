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
	Cleared uint64 `json:"cleared_at_lease"` // so clearing a cache changes its key
}

func (k cacheKey) id() string {
	return fmt.Sprintf("cache %x", sha256.Sum256(fmt.Appendf(nil, "%#v", k)))
}

// copyRecord is stored beside an idle copy's files. Files without it may be half written.
type copyRecord struct {
	Key cacheKey `json:"key"`
	UID int      `json:"uid"` // of the jobs that use it
	cacheState
	Used     time.Time `json:"used"`
	Unsynced string    `json:"unsynced_in_boot,omitempty"` // the boot id, until its files are on disk

	// Release 0.3.0 wrote none of the rest.
	Contents *contents `json:"contents,omitempty"`
	Made     time.Time `json:"made,omitzero"`     // on this worker
	UsedBy   uint64    `json:"used_by,omitempty"` // a lease
	Changed  uint64    `json:"changed,omitempty"` // the lease of the last job that changed it on this worker
	// Ancestors are the latest leases under which it was restored, or offered for saving.
	Ancestors []uint64 `json:"ancestors,omitempty"`
	// IsPartial means that it started empty, although the cluster may have a good one.
	IsPartial bool `json:"partial,omitempty"`
	// IsRetired marks an empty copy that stands for a cache of release 0.3.0 with which a job has failed.
	IsRetired bool `json:"retired,omitempty"`
	// Expires is set for the kept directory of a failed job.
	Expires time.Time `json:"expires,omitzero"`
}

// newestLease returns the lease after which a saved version has something that the copy lacks.
func (r *copyRecord) newestLease() uint64 {
	return slices.Max(append([]uint64{r.Filled}, r.Ancestors...))
}

func (r *copyRecord) addAncestor(lease uint64) {
	const most = 8
	r.Ancestors = append(slices.Clone(r.Ancestors[max(0, len(r.Ancestors)+1-most):]), lease)
}

func (r *copyRecord) countBytes() int64 {
	if r.Contents == nil {
		return 0
	}
	return r.Contents.Bytes
}

// cacheCopy is one copy of a cache, in a directory of its own. It belongs to one job or to the store.
type cacheCopy struct {
	copyRecord
	dir     string
	readers []context.CancelCauseFunc
	// generation counts how often it was put back, each time with files that no earlier sync has seen.
	generation uint64
}

func (c *cacheCopy) treeDir() string    { return filepath.Join(c.dir, "tree") }
func (c *cacheCopy) recordFile() string { return filepath.Join(c.dir, "copy.json") }

func (c *cacheCopy) sourcesFile() string { return filepath.Join(c.dir, "sources") }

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
	limit int64 // bytes of idle copies; 0: none
	trash *trash.Bin
	log   hclog.Logger

	mu     sync.Mutex
	idle   []*cacheCopy        // the best of each key first
	counts map[string]int      // of copies, idle or in use, by the id of their key
	notes  map[cacheKey]string // for the log of the next job with a cache
}

func openCacheStore(dir string, limit int64, bin *trash.Bin, log hclog.Logger) (*cacheStore, error) {
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		boot = []byte(rand.Text()) // then each start counts as a reboot
	}
	s := &cacheStore{dir: dir, boot: string(boot), limit: limit, trash: bin, log: log, counts: map[string]int{}, notes: map[cacheKey]string{}}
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
		if c.Contents == nil && limit > 0 {
			if sum, err := scanContents(c.treeDir(), cachePath{}, nil); err == nil {
				c.Contents = &contents{Bytes: sum.Bytes} // without a fingerprint, the next job scans it again
			}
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
	return &cacheCopy{copyRecord: copyRecord{Key: key, UID: uid, Made: time.Now()}, dir: dir}, nil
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

// findIdle returns the best idle copy that matches, which a job may take at any time, and its record.
func (s *cacheStore) findIdle(matches func(*cacheCopy) bool) (*cacheCopy, copyRecord) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := slices.IndexFunc(s.idle, matches); i >= 0 {
		return s.idle[i], s.idle[i].copyRecord
	}
	return nil, copyRecord{}
}

// takeCopy returns the best idle copy that matches, or nil. The caller must put it back or discard it.
func (s *cacheStore) takeCopy(matches func(*cacheCopy) bool) *cacheCopy {
	var idle *cacheCopy
	s.removeIdle(func(c *cacheCopy) bool {
		if idle == nil && matches(c) {
			idle = c
		}
		return c == idle
	})
	if idle == nil {
		return nil
	}
	// The tree gets a new path, at which readers that are still stopping do not find it.
	c, err := s.newCopy(idle.Key, idle.UID)
	if err == nil {
		c.copyRecord = idle.copyRecord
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

// markInUse follows removeIdle for a copy that nobody reads. A crash then drops it.
func (s *cacheStore) markInUse(c *cacheCopy) error {
	if err := os.Remove(c.recordFile()); err != nil || c.Unsynced != "" {
		return err
	}
	return fsutil.SyncDir(c.dir)
}

// changeKey makes a copy that is in use one of another cache.
func (s *cacheStore) changeKey(c *cacheCopy, key cacheKey) {
	s.forgetCopy(c)
	s.mu.Lock()
	defer s.mu.Unlock()
	c.Key = key
	s.counts[key.id()]++
}

// maxNotes limits the notes for caches that no job asks for again.
const maxNotes = 1000

// addNote keeps words for the log of the next job with a cache, on what has happened to it.
func (s *cacheStore) addNote(key cacheKey, format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.notes) >= maxNotes {
		clear(s.notes)
	}
	s.notes[key] = "; " + fmt.Sprintf(format, args...)
}

// takeNote returns the note for a cache once, or "".
func (s *cacheStore) takeNote(key cacheKey) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	note := s.notes[key]
	delete(s.notes, key)
	return note
}

func moveTree(from, to *cacheCopy) error {
	if !isDir(from.treeDir()) {
		return errors.New("its files are gone")
	}
	if err := os.Rename(from.sourcesFile(), to.sourcesFile()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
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
	c.generation++
	if err := c.writeRecord(); err != nil {
		return err
	}
	s.mu.Lock()
	s.addIdle(c)
	s.mu.Unlock()
	s.discardSurplus()
	return nil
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
