package dirstore

import (
	"cmp"
	"context"
	"crypto/rand"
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

	"github.com/weirbuild/weir/internal/owndir"
	"github.com/weirbuild/weir/internal/sys/bootid"
	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/workerd/internal/trash"
)

// A copy is one directory with a cache's files. It is either idle in the store, or in use by one job. Only an
// idle copy has a record on disk, so a copy that was in use during a crash is dropped at the next start.
// A copy that has just been put back is marked as unsynced until Maintain has flushed its files. It survives
// a restart of the worker, but not a reboot.
//
// Where several idle copies match, the best is the one with the newest version, and then the one used last.

const (
	maintenanceInterval = time.Minute
	// maxCopies is how many idle copies of one cache are kept, for jobs that run at the same time.
	maxCopies = 8
	// Timeout is how long an idle copy is kept. The shorter extraCopyTimeout applies if the same cache
	// has a better copy.
	Timeout          = 14 * 24 * time.Hour
	extraCopyTimeout = 24 * time.Hour

	copyPrefix    = "cache-"
	scratchPrefix = "scratch-"
)

var isOwnEntry = owndir.Named(`(cache|scratch)-[0-9A-Z]{26}`)

// ErrTaken is the error of ReadCopy if a job or the pruner has taken the copy away.
var ErrTaken = errors.New("a job has taken the cache")

// Store keeps the idle copies of caches. A job takes a copy and puts it back, so nothing is copied,
// and no two jobs write to the same one.
type Store struct {
	dir   string
	boot  string
	limit int64 // most bytes of all idle copies; 0: no limit
	trash *trash.Bin
	log   hclog.Logger

	discards chan func(*Copy) bool // each selects idle copies for Maintain to remove

	hasSyncFailed bool // after a failed sync, no more copies are marked as synced; only Maintain uses this

	mu     sync.Mutex
	idle   []*Copy        // newest version first, then most recently used first
	counts map[string]int // number of copies, idle or in use, by Key.ID
	notes  map[Key]string // messages for the log of the next job that uses each cache
}

// OpenStore loads the copies that an earlier process has left, and removes all that may be half written.
func OpenStore(dir string, limit int64, bin *trash.Bin, log hclog.Logger) (*Store, error) {
	s := &Store{dir: dir, boot: bootid.Read(), limit: limit, trash: bin, log: log, counts: map[string]int{}, notes: map[Key]string{}}
	s.discards = make(chan func(*Copy) bool, maxPendingDiscards)
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	}
	if err = cmp.Or(err, bin.Resume(dir)); err != nil {
		return nil, err
	}
	for _, e := range entries {
		c := &Copy{Dir: filepath.Join(dir, e.Name())}
		if !isOwnEntry(c.Dir) {
			continue
		}
		text, err := os.ReadFile(c.recordFile())
		hasRecord := err == nil && json.Unmarshal(text, &c.Record) == nil
		wasUnsyncedAtReboot := c.Unsynced != "" && c.Unsynced != s.boot
		if !hasRecord || wasUnsyncedAtReboot {
			s.DiscardDir(c.Dir)
			continue
		}
		if c.Contents == nil && limit > 0 {
			if bytes, err := MeasureBytes(c.TreeDir()); err == nil {
				c.Contents = &Contents{Bytes: bytes} // without a fingerprint, the next job scans it again
			}
		}
		s.counts[c.Key.ID()]++
		s.addIdle(c)
	}
	return s, nil
}

// Dir returns the directory that holds the copies.
func (s *Store) Dir() string { return s.dir }

// HasLimit reports whether the sizes of all idle copies must be known.
func (s *Store) HasLimit() bool { return s.limit > 0 }

func (s *Store) addIdle(c *Copy) {
	s.idle = append(s.idle, c)
	slices.SortFunc(s.idle, func(a, b *Copy) int { return cmp.Or(cmp.Compare(b.Filled, a.Filled), b.Used.Compare(a.Used)) })
}

// HasCache reports whether there is a copy, idle or in use, of the cache with the ID of a key.
func (s *Store) HasCache(id string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.counts[id] > 0
}

// newPath returns a path in the store's directory that was never used.
func (s *Store) newPath(prefix string) (string, error) {
	return filepath.Join(s.dir, prefix+rand.Text()), owndir.Make(s.dir, 0o700)
}

// MakeScratchDir makes a private directory on the file system of the copies.
func (s *Store) MakeScratchDir() (string, error) {
	dir, err := s.newPath(scratchPrefix)
	if err != nil {
		return "", err
	}
	return dir, os.Mkdir(dir, 0o700)
}

// MakeScratchFile makes a file that vanishes when it is closed.
func (s *Store) MakeScratchFile() (*os.File, error) {
	name, err := s.newPath(scratchPrefix)
	if err != nil {
		return nil, err
	}
	file, err := osfile.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err == nil {
		_ = os.Remove(name) // if this fails, the next start removes the file
	}
	return file, err
}

// DiscardDir removes a scratch directory, or that of a copy.
func (s *Store) DiscardDir(dir string) {
	if err := s.trash.Discard(dir); err != nil {
		s.log.Warn("could not remove a cache or scratch directory; the next start tries again", "dir", dir, "error", err)
	}
}

// NewCopy returns a copy without a tree. The caller must put it back or discard it.
func (s *Store) NewCopy(key Key, uid int) (*Copy, error) {
	dir, err := s.newPath(copyPrefix)
	if err == nil {
		err = os.Mkdir(dir, 0o700)
	}
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.counts[key.ID()]++
	return &Copy{Record: Record{Key: key, UID: uid, Made: time.Now()}, Dir: dir}, nil
}

// RemoveIdle takes the idle copies that match out of the store, and stops their readers.
func (s *Store) RemoveIdle(matches func(*Copy) bool) (removed []*Copy) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.idle = slices.DeleteFunc(s.idle, func(c *Copy) bool {
		if !matches(c) {
			return false
		}
		for _, stop := range c.readers {
			stop(ErrTaken)
		}
		removed = append(removed, c)
		return true
	})
	return removed
}

// FindIdle returns the best idle copy that matches, and a snapshot of its record. The copy stays in
// the store, so a job may take it at any time.
func (s *Store) FindIdle(matches func(*Copy) bool) (*Copy, Record) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := slices.IndexFunc(s.idle, matches); i >= 0 {
		return s.idle[i], s.idle[i].Record
	}
	return nil, Record{}
}

// TakeCopy returns the best idle copy that matches, or nil. The caller must put it back or discard it.
func (s *Store) TakeCopy(matches func(*Copy) bool) *Copy {
	var idle *Copy
	s.RemoveIdle(func(c *Copy) bool {
		if idle == nil && matches(c) {
			idle = c
		}
		return c == idle
	})
	if idle == nil {
		return nil
	}
	// Move the tree to a new path, so that readers that are still stopping can no longer reach it.
	c, err := s.NewCopy(idle.Key, idle.UID)
	if err == nil {
		c.Record = idle.Record
		if err = moveTree(idle, c); err != nil {
			s.DiscardCopies(c)
		}
	}
	s.DiscardCopies(idle)
	if err != nil {
		s.log.Warn("dropped a cache that could not be taken from its directory", "dir", idle.Dir, "error", err)
		return nil
	}
	return c
}

// MarkInUse removes a copy's record, so that the copy is dropped after a crash. Call it after
// RemoveIdle, for a copy that nobody is reading.
func (s *Store) MarkInUse(c *Copy) error {
	if err := os.Remove(c.recordFile()); err != nil || c.Unsynced != "" {
		return err
	}
	return osfile.SyncDir(c.Dir)
}

// ChangeKey reassigns a copy that is in use to the cache with the given key.
func (s *Store) ChangeKey(c *Copy, key Key) {
	s.forgetCopy(c)
	s.mu.Lock()
	defer s.mu.Unlock()
	c.Key = key
	s.counts[key.ID()]++
}

// maxNotes limits the notes for caches that no job asks for again.
const maxNotes = 1000

// AddNote stores a message about what has happened to a cache, for the log of the next job that
// uses the cache.
func (s *Store) AddNote(key Key, format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.notes) >= maxNotes {
		clear(s.notes)
	}
	s.notes[key] = "; " + fmt.Sprintf(format, args...)
}

// TakeNote returns and removes the note for a cache. It returns "" if there is none.
func (s *Store) TakeNote(key Key) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	note := s.notes[key]
	delete(s.notes, key)
	return note
}

func moveTree(from, to *Copy) error {
	if !isDir(from.TreeDir()) {
		return errors.New("its files are gone")
	}
	if err := os.Rename(from.SourcesFile(), to.SourcesFile()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := os.Rename(from.TreeDir(), to.TreeDir()); err != nil || from.Unsynced != "" {
		return err
	}
	// Make the move durable. Otherwise, after a power cut, the old record could declare the tree
	// intact although a job had written to it.
	return osfile.SyncDir(from.Dir)
}

// PutCopy makes a copy idle.
func (s *Store) PutCopy(c *Copy) error {
	c.Used = time.Now()
	c.Unsynced = s.boot
	c.generation++
	if err := c.writeRecord(); err != nil {
		return err
	}
	s.mu.Lock()
	s.addIdle(c)
	s.mu.Unlock()
	s.DiscardSurplus()
	return nil
}

// ReadRecord returns the record of a copy that may be idle.
func (s *Store) ReadRecord(c *Copy) Record {
	s.mu.Lock()
	defer s.mu.Unlock()
	return c.Record
}

// DiscardCopies removes copies that are not idle.
func (s *Store) DiscardCopies(copies ...*Copy) {
	for _, c := range copies {
		s.forgetCopy(c)
		s.DiscardDir(c.Dir)
	}
}

// forgetCopy removes a copy's record and stops counting the copy. Its files remain, for the caller
// or the next start to delete.
func (s *Store) forgetCopy(c *Copy) {
	_ = os.Remove(c.recordFile()) // a copy that is in use has no record file
	s.mu.Lock()
	defer s.mu.Unlock()
	id := c.Key.ID()
	s.counts[id]--
	if s.counts[id] == 0 {
		delete(s.counts, id)
	}
}

// ReadCopy calls read with the tree of the best idle copy that matches. A job may take the copy at any
// time, without waiting. The result is then ErrTaken, and what was read must not be used.
func (s *Store) ReadCopy(ctx context.Context, matches func(*Copy) bool, read func(ctx context.Context, dir string) error) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	s.mu.Lock()
	i := slices.IndexFunc(s.idle, matches)
	if i < 0 {
		s.mu.Unlock()
		return ErrTaken
	}
	c := s.idle[i]
	c.readers = append(c.readers, stop)
	c.reading.Add(1)
	defer c.reading.Done()
	c.readerCount.Add(1)
	defer c.readerCount.Add(-1)
	s.mu.Unlock()
	err := read(ctx, c.TreeDir())
	return cmp.Or(context.Cause(ctx), err)
}
