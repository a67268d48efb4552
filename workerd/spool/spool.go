package spool

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/proto/pb"
)

// SyncInterval is how often Run syncs changed logs to disk. Most logs are shipped and deleted before
// that, and never need an fsync.
const SyncInterval = 5 * time.Second

// Errors that callers tell apart.
var (
	ErrFull     = errors.New("spool full")
	ErrExists   = errors.New("the spool already has a log for this lease")
	ErrFinished = errors.New("log is finished")
)

// ID identifies a log by its lease and attempt.
type ID struct {
	Lease   uint64
	Job     uint64
	Attempt uint32
}

// End is the length and digest of a finished log.
type End struct {
	Bytes  int64
	SHA256 [sha256.Size]byte
}

// Spool holds the logs that are not yet complete in the cluster. It is safe for concurrent use.
type Spool struct {
	medium medium
	budget int64 // the limit for the bytes of all logs
	wake   chan struct{}

	mu      sync.Mutex
	used    int64           // the bytes of all logs
	logs    map[uint64]*Log // by lease
	changed []*Log          // what TakeChanged returns next
	emptied chan struct{}   // closed when the spool is empty; nil: nobody waits
}

// medium is where logs are stored: a directory or memory.
type medium interface {
	// create makes an empty log.
	create(id ID) (backing, error)
	// syncNames makes the names of logs durable.
	syncNames() error
	String() string
}

// backing stores the bytes of one log. Log calls one method at a time, except for sync.
type backing interface {
	// append writes p only if tailReserve bytes of space remain after it. If last is set, p may use
	// that reserve.
	append(p []byte, last bool) (int, error)
	readAt(p []byte, off int64) (int, error)
	finish(End) error
	remove() error
	close() error
	sync() error
}

func newSpool(m medium, budget int64) *Spool {
	return &Spool{medium: m, budget: budget, wake: make(chan struct{}, 1), logs: make(map[uint64]*Log)}
}

// Memory returns a spool that exists only in memory, for simulated workers.
func Memory(budget int64) *Spool {
	return newSpool(memory{}, budget)
}

// Create begins the log of an attempt.
func (s *Spool) Create(id ID) (*Log, error) {
	l := &Log{id: id, spool: s, hash: sha256.New(), loss: pb.LogLoss_LOG_LOSS_NONE}
	if err := s.registerLog(l, true); err != nil {
		return nil, err
	}
	file, err := s.medium.create(id)
	if err != nil {
		s.unregisterLog(l, 0)
		return nil, fmt.Errorf("create log of lease %d: %w", id.Lease, err)
	}
	l.attachFile(file)
	s.markChanged(l)
	return l, nil
}

// CreateInMemory begins a log that needs no disk space and is lost with the process. Such a log is
// used to explain why an attempt could not have a normal one.
func (s *Spool) CreateInMemory(id ID) (*Log, error) {
	l := &Log{id: id, spool: s, hash: sha256.New(), loss: pb.LogLoss_LOG_LOSS_NONE}
	if err := s.registerLog(l, false); err != nil {
		return nil, err
	}
	l.attachFile(new(buffer))
	s.markChanged(l)
	return l, nil
}

func (s *Spool) registerLog(l *Log, bounded bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, ok := s.logs[l.id.Lease]; ok {
		return fmt.Errorf("create log of lease %d: %w", l.id.Lease, ErrExists)
	}
	if bounded && s.used >= s.budget {
		return s.fullError()
	}
	s.logs[l.id.Lease] = l
	return nil
}

func (s *Spool) unregisterLog(l *Log, bytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.logs[l.id.Lease] == l {
		delete(s.logs, l.id.Lease)
	}
	s.used -= bytes
	if len(s.logs) == 0 && s.emptied != nil {
		close(s.emptied)
		s.emptied = nil
	}
}

// WaitEmpty returns nil once every log is complete in the cluster.
func (s *Spool) WaitEmpty(ctx context.Context) error {
	for {
		s.mu.Lock()
		if len(s.logs) == 0 {
			s.mu.Unlock()
			return nil
		}
		if s.emptied == nil {
			s.emptied = make(chan struct{})
		}
		emptied := s.emptied
		left := len(s.logs)
		s.mu.Unlock()
		select {
		case <-emptied:
		case <-ctx.Done():
			return fmt.Errorf("wait for %d logs to reach the cluster: %w", left, context.Cause(ctx))
		}
	}
}

// fullError describes a full spool; mu is held.
func (s *Spool) fullError() error {
	return fmt.Errorf("%w: %d logs that the cluster has not stored yet fill %d of %d bytes in %s; "+
		"check the worker's connection to the cluster, or raise the spool's limit",
		ErrFull, len(s.logs), s.used, s.budget, s.medium)
}

// reserveBytes takes n bytes of the spool's limit; releaseBytes returns them.
func (s *Spool) reserveBytes(n int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.used+n > s.budget {
		return s.fullError()
	}
	s.used += n
	return nil
}

// reserveTail counts a log's last lines, which may exceed the limit.
func (s *Spool) reserveTail(n int64) { s.releaseBytes(-n) }

func (s *Spool) releaseBytes(n int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.used -= n
}

// Get finds the log of a lease.
func (s *Spool) Get(lease uint64) (*Log, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l, ok := s.logs[lease]
	return l, ok
}

// Pending returns all logs, oldest lease first, including those from before a restart.
// The caller finishes logs whose process is gone.
func (s *Spool) Pending() []*Log {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.SortedFunc(maps.Values(s.logs), func(a, b *Log) int { return cmp.Compare(a.id.Lease, b.id.Lease) })
}

// Drop deletes the log of a lease, if there is one. Later writes to it succeed and are
// ignored: an attempt must not fail because its log is no longer wanted.
func (s *Spool) Drop(lease uint64) error {
	l, ok := s.Get(lease)
	if !ok {
		return nil
	}
	size, err := l.deleteFile()
	s.unregisterLog(l, size)
	if err != nil {
		return fmt.Errorf("drop log of lease %d: %w", lease, err)
	}
	return nil
}

// Usage returns how many logs the spool holds, their bytes and the budget.
func (s *Spool) Usage() (logs int, bytes, budget int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.logs), s.used, s.budget
}

// Changed returns a channel that receives a value when TakeChanged has logs to return. It may have
// only one reader.
func (s *Spool) Changed() <-chan struct{} { return s.wake }

// TakeChanged returns the logs that began, grew or finished since the last call, in the
// order of their first change.
func (s *Spool) TakeChanged() []*Log {
	s.mu.Lock()
	defer s.mu.Unlock()
	taken := s.changed
	s.changed = nil
	for _, l := range taken {
		l.queued = false
	}
	return taken
}

func (s *Spool) markChanged(l *Log) {
	s.mu.Lock()
	fresh := !l.queued
	if fresh {
		l.queued = true
		s.changed = append(s.changed, l)
	}
	s.mu.Unlock()
	if fresh {
		syncs.Wake(s.wake)
	}
}

// Run syncs changed logs every SyncInterval, and once more when ctx ends. It passes errors
// to failed and continues, since the logs are still in the page cache.
func (s *Spool) Run(ctx context.Context, failed func(error)) {
	tick := time.Tick(SyncInterval)
	for {
		select {
		case <-ctx.Done():
			if err := s.Sync(); err != nil {
				failed(err)
			}
			return
		case <-tick:
			if err := s.Sync(); err != nil {
				failed(err)
			}
		}
	}
}

// Sync makes everything written so far survive a machine crash.
func (s *Spool) Sync() error {
	var errs []error
	synced := 0
	for _, l := range s.Pending() {
		if err := l.retryFinish(); err != nil {
			errs = append(errs, err)
		}
		done, err := l.sync()
		if done {
			synced++
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("sync log of lease %d: %w", l.id.Lease, err))
		}
	}
	if synced > 0 {
		errs = append(errs, s.medium.syncNames())
	}
	return errors.Join(errs...)
}

// Close closes the files and keeps the logs.
func (s *Spool) Close() error {
	var errs []error
	for _, l := range s.Pending() {
		errs = append(errs, l.close())
	}
	return errors.Join(errs...)
}
