package disk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
)

// Defaults of Options.
const (
	DefaultSegmentBytes = 64 << 20
	DefaultBudgetBytes  = 10 << 30

	minSegmentBytes = 4 << 10
	maxSegmentBytes = 1 << 30
)

// Options configures a store.
type Options struct {
	Dir          string // created if missing, with mode 0700
	SegmentBytes int64  // size at which a segment is closed; 4 KiB to 1 GiB, 0: 64 MiB
	BudgetBytes  int64  // limit for all files; at least 4 segments, 0: 10 GiB

	// OnExpire receives the logs that were removed to stay within the budget. Run calls it
	// between rounds.
	OnExpire func(keys []store.Key)

	Logger     hclog.Logger          // nil: silent
	Registerer prometheus.Registerer // nil: no metrics

	open opener
}

func (o Options) withDefaultsChecked() (Options, error) {
	o.SegmentBytes = cmp.Or(o.SegmentBytes, DefaultSegmentBytes)
	o.BudgetBytes = cmp.Or(o.BudgetBytes, DefaultBudgetBytes)
	if o.Logger == nil {
		o.Logger = hclog.NewNullLogger()
	}
	if o.open == nil {
		o.open = openFile
	}
	switch {
	case o.Dir == "":
		return o, errors.New("no directory given")
	case o.SegmentBytes < minSegmentBytes || o.SegmentBytes > maxSegmentBytes:
		return o, fmt.Errorf("segment size %d: want %d to %d", o.SegmentBytes, minSegmentBytes, maxSegmentBytes)
	case o.BudgetBytes < 4*o.SegmentBytes:
		return o, fmt.Errorf("log budget of %d bytes: want at least 4 segments (%d bytes)", o.BudgetBytes, 4*o.SegmentBytes)
	}
	return o, nil
}

// Store is a [store.Store] in a directory. Run keeps it within its budget.
type Store struct {
	opts     Options
	metrics  *metrics
	lock     *os.File
	writer   *writer
	shards   [shardCount]shard
	watchers watchers
	work     chan struct{} // wakes Run
	flushes  sync.WaitGroup
	tidying  sync.Mutex // allows only one Tidy at a time

	mu      sync.RWMutex
	ix      *index
	copying bool // compaction is copying records
}

var _ store.Store = (*Store)(nil)

// Open reads the directory. Damage is logged and affects only the damaged logs. An error means
// that the directory cannot be used at all.
func Open(o Options) (*Store, error) {
	o, err := o.withDefaultsChecked()
	if err != nil {
		return nil, fmt.Errorf("open log store: %w", err)
	}
	if err := os.MkdirAll(o.Dir, dirMode); err != nil {
		return nil, fmt.Errorf("open log store: %w", err)
	}
	lock, err := lockDir(o.Dir)
	if err != nil {
		return nil, fmt.Errorf("open log store: %w", err)
	}
	s := &Store{opts: o, lock: lock, work: make(chan struct{}, 1)}
	s.writer = &writer{store: s}
	if s.ix, s.writer.active, err = loadIndex(o.open, o.Dir, o.Logger); err != nil {
		return nil, fmt.Errorf("open log store %s: %w", o.Dir, errors.Join(err, osfile.UnlockAndClose(lock)))
	}
	s.metrics = newMetrics(o.Registerer, s)
	return s, nil
}

// lockDir prevents other processes from using the directory.
func lockDir(dir string) (*os.File, error) {
	f, err := os.OpenFile(filepath.Join(dir, "lock"), os.O_RDWR|os.O_CREATE, fileMode)
	if err != nil {
		return nil, err
	}
	if err := osfile.TryLockFile(f); err != nil {
		return nil, fmt.Errorf("lock %s: another process uses it: %w", dir, errors.Join(err, f.Close()))
	}
	return f, nil
}

// Sync waits until all earlier changes are durable. If ctx ends, Sync returns, but the flush
// continues.
func (s *Store) Sync(ctx context.Context) error {
	f, err := s.writer.requestFlush()
	if err != nil {
		if err = s.repairAfterFailedSync(err); err != nil {
			return fmt.Errorf("sync log store: %w", err)
		}
		// The data that the failed flush should have covered is lost, so the caller must get an error.
		return fmt.Errorf("sync log store: %w", errRolledBack)
	}
	if f == nil {
		return nil
	}
	select {
	case <-f.done:
	case <-ctx.Done():
		return fmt.Errorf("sync log store: %w", context.Cause(ctx))
	}
	if f.err != nil {
		return fmt.Errorf("sync log store: %w", f.err)
	}
	return nil
}

// beginIndexSync runs when a flush begins, with the writer locked.
func (s *Store) beginIndexSync() *index {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ix.beginSync()
	return s.ix
}

// endIndexSync runs when the flush has succeeded.
func (s *Store) endIndexSync(ix *index) {
	s.mu.Lock()
	defer s.mu.Unlock()
	ix.endSync()
}

// Stat implements [store.Store].
func (s *Store) Stat(k store.Key) (store.Info, bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.ix.logInfo(k)
}

// Keys implements [store.Store].
func (s *Store) Keys() iter.Seq2[store.Key, store.Info] {
	return func(yield func(store.Key, store.Info) bool) {
		for _, k := range s.listKeys() {
			if info, ok := s.Stat(k); ok && !yield(k, info) {
				return
			}
		}
	}
}

func (s *Store) listKeys() []store.Key {
	s.mu.RLock()
	defer s.mu.RUnlock()
	keys := make([]store.Key, 0, len(s.ix.logs)+len(s.ix.expired))
	keys = slices.AppendSeq(keys, maps.Keys(s.ix.logs))
	return slices.AppendSeq(keys, maps.Keys(s.ix.expired))
}

// Usage implements [store.Store].
func (s *Store) Usage() store.Usage {
	s.writer.mu.Lock()
	defer s.writer.mu.Unlock()
	s.mu.RLock()
	defer s.mu.RUnlock()
	u := store.Usage{
		BudgetBytes: s.opts.BudgetBytes,
		Logs:        len(s.ix.logs),
		Incomplete:  s.ix.incomplete,
		Expired:     len(s.ix.expired),
	}
	for _, g := range s.ix.segs {
		u.DiskBytes += g.size + g.sidecar
		needed := g.live + int64(len(g.tombstones))*headerSize
		u.LiveBytes += needed + g.sidecar*needed/g.size
	}
	return u
}

// Close makes everything durable, waits for running calls and closes the files. Run must have
// ended.
func (s *Store) Close() error {
	s.tidying.Lock()
	defer s.tidying.Unlock()
	err := s.Sync(context.Background())
	if errors.Is(err, store.ErrClosed) {
		return nil
	}
	s.writer.mu.Lock()
	s.writer.closed = true
	s.writer.mu.Unlock()
	s.flushes.Wait()
	s.metrics.unregister()
	s.mu.Lock()
	s.ix.closeSegments()
	s.ix = newIndex()
	s.ix.closed = true
	s.mu.Unlock()
	s.watchers.wakeAll()
	return errors.Join(err, osfile.UnlockAndClose(s.lock))
}
