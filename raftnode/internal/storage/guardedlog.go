package storage

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/internal/syncs"
)

// errStalled is the error of a leader's write that takes too long: the leader steps down.
var errStalled = errors.New("the disk missed its deadline, and another voter's disk works")

// guardedLog wraps a log store so that a hung disk does not block a leader, and a follower's writes
// do not fail.
//
// Raft considers a leader with a hung disk healthy, because its heartbeats continue. So a leader's
// write that misses its deadline fails if another voter's disk works, and the leader steps down. If
// all disks hang together, as on one SAN, the leader stays and waits. A follower always waits,
// since Raft does not undo a truncation that came before a failed append. Failed writes are tried
// again on a reopened store until they succeed.
//
// Two things happen to a leader with a hung disk. It steps down: stepDown does that, and steppedDownAt records
// when. Usually its append is also given up, or abandoned: its caller gets an error while the write goes on
// in the background, and whatever it has stored is removed afterwards.
//
// guardedLog also maintains the floor: an index that the log is known to have reached, which is kept in the
// stable store. At the next start, a log that ends before the floor shows that the disk has lost entries.
type guardedLog struct {
	open        func() (logStore, error)
	monotonic   bool // the inner store refuses gaps, and deletes whole files; IsMonotonic does not depend on this
	deadline    time.Duration
	leadership  Leadership
	health      *diskHealth
	metrics     *metrics
	log         hclog.Logger
	closing     <-chan struct{}
	hasLostTerm func() bool   // reports whether a term could not be stored while the node stopped
	floor       *minLastIndex // nil until the node's stores are known to be sound

	steppedDownAt atomic.Pointer[time.Time] // when this node last stepped down because of its disk

	writing syncs.WaitMutex // held during a write; guards the next four fields
	failed  int             // consecutive failed writes
	backoff retry.Backoff
	broken  uint64 // first index of entries that failed writes may have left behind; 0: none
	writer  sync.WaitGroup

	// store is changed under both writing and mu, and read under either.
	mu    sync.RWMutex
	store logStore // nil: the store must be reopened
}

// Leadership tells the log store about this node's role.
type Leadership interface {
	IsLeading() bool
	// ProbeOtherDisks makes the other voters write to their disks, in the background.
	ProbeOtherDisks()
	// HasOtherWorkingDisk reports whether another voter completed such a probe write within the
	// last second.
	HasOtherWorkingDisk() bool
	// StepDown ends this node's leadership although its write goes on. It is called on the goroutine
	// that waits for the write, and may wait for that write too.
	StepDown()
}

// IsMonotonic always returns true, so that Raft deletes the old log after it has installed a
// snapshot from the leader. Otherwise Raft would leave the old entries in a bolt store, followed by
// a gap. Those entries may differ from the cluster's, and this node would send them if it became
// the leader.
func (g *guardedLog) IsMonotonic() bool { return true }

func (g *guardedLog) FirstIndex() (index uint64, err error) {
	err = g.readWithRetries(func(s logStore) error { index, err = s.FirstIndex(); return err })
	return index, err
}

func (g *guardedLog) LastIndex() (index uint64, err error) {
	err = g.readWithRetries(func(s logStore) error { index, err = s.LastIndex(); return err })
	return index, err
}

func (g *guardedLog) GetLog(index uint64, l *raft.Log) error {
	err := g.readWithRetries(func(s logStore) error { return s.GetLog(index, l) })
	if errors.Is(err, errChecksum) {
		return ExplainStore("read", "log store", fmt.Errorf("entry %d: %w", index, err))
	}
	return err
}

func (g *guardedLog) StoreLog(l *raft.Log) error { return g.StoreLogs([]*raft.Log{l}) }

func (g *guardedLog) StoreLogs(logs []*raft.Log) error {
	// If a term cannot be stored while the node stops, Raft is still told that it was. Store no entry after
	// that, or the log could be ahead of the stored term at the next start.
	if g.hasLostTerm() {
		return ErrClosed
	}
	w := newWrite("append", func(s logStore) error { return s.StoreLogs(logs) })
	w.first = logs[0].Index
	w.hasMembers = slices.ContainsFunc(logs, func(l *raft.Log) bool { return l.Type == raft.LogConfiguration })
	if err := g.writeAndWait(w); err != nil {
		return err
	}

	// The floor usually follows in the background. But without any floor, a lost log would look like a new
	// one, so the first append to an empty log waits until the floor is stored. A leader does not wait:
	// that write has no deadline, so the leader could not step down if it hung.
	isFirst := g.floor.recordAppend(logs[len(logs)-1].Index)
	if isFirst && !g.leadership.IsLeading() {
		g.floor.raiseToLastAppend()
	}
	return nil
}

// deleteChunk is how many entries are deleted in one transaction, so that appends need not wait
// for a long deletion.
const deleteChunk = 256

// DeleteRange deletes entries in chunks. It deletes a prefix of the log from the front and a suffix
// from the back, so that an interruption never leaves a gap.
func (g *guardedLog) DeleteRange(first, last uint64) error {
	begin, err := g.FirstIndex()
	isEmpty := begin == 0 // Raft also compacts the log that a snapshot from the leader has just replaced
	deletesNothing := isEmpty || last < begin || last < first
	if err != nil || deletesNothing {
		return err
	}
	end, err := g.LastIndex()
	if err != nil {
		return err
	}
	prefix := first <= begin
	first = max(first, begin)
	if last >= end { // the log gets shorter, which must not look like a loss
		if err := g.floor.lowerBefore(first); err != nil {
			return err
		}
	}
	if g.monotonic || (prefix && last >= end) {
		// deleting the whole log needs no chunks, since nothing is left to append to
		return g.deleteRange(first, last)
	}
	for last-first >= deleteChunk {
		from, to := last-deleteChunk+1, last
		if prefix {
			from, to = first, first+deleteChunk-1
		}
		if err := g.deleteRange(from, to); err != nil {
			return err
		}
		if prefix {
			first = to + 1
		} else {
			last = from - 1
		}
	}
	return g.deleteRange(first, last)
}

func (g *guardedLog) deleteRange(first, last uint64) error {
	return g.writeAndWait(newWrite("delete", func(s logStore) error { return s.DeleteRange(first, last) }))
}

// writeAndWait performs w and waits for it. A leader steps down if an append misses its
// deadline, and another voter's disk works.
func (g *guardedLog) writeAndWait(w *write) error {
	begun := time.Now()
	g.writer.Go(func() { g.retryWrite(w) })
	pause := time.NewTimer(g.deadline / 2)
	defer pause.Stop()
	for {
		select {
		case <-w.done:
			g.metrics.store.WithLabelValues(w.op).Observe(time.Since(begun).Seconds())
			return w.err
		case <-pause.C:
		}
		if waited := time.Since(begun); waited >= g.deadline {
			g.reportSlowWrite(w, waited)
			// Only an append has a first index. A slow deletion makes no leader step down.
			if w.first > 0 && g.leadership.IsLeading() && g.leadership.HasOtherWorkingDisk() {
				if err := g.stepDown(w); err != nil {
					return err
				}
			}
		}
		if g.leadership.IsLeading() {
			g.leadership.ProbeOtherDisks()
		}
		pause.Reset(g.choosePause(time.Since(begun)))
	}
}

// choosePause returns when to look again at a write that has taken so long: at its deadline, and often after that.
func (g *guardedLog) choosePause(waited time.Duration) time.Duration {
	if waited < g.deadline {
		return g.deadline - waited
	}
	return min(g.deadline/2, 200*time.Millisecond)
}

// stepDown makes a leader step down whose append is overdue. It returns an error if it has given the
// append up, and otherwise the caller must go on waiting.
//
// A change of the members is never given up. Raft would keep it in force although no log has it.
func (g *guardedLog) stepDown(w *write) error {
	if !w.hasMembers && !w.giveUp() {
		return nil // the append has just finished
	}
	g.metrics.givenUp.Inc()
	g.steppedDownAt.Store(new(time.Now()))
	if w.hasMembers {
		g.leadership.StepDown()
		return nil
	}
	return fmt.Errorf("append to the log: %w", errStalled)
}

func (g *guardedLog) reportSlowWrite(w *write, waited time.Duration) {
	if g.health.isFailing("log store") {
		return // keep the recorded error, such as a full disk, which is more informative
	}
	if g.health.markFailing("log store", w.op+" has not finished") {
		g.metrics.stalls.Inc()
		g.log.Warn("the log store does not respond; waiting for it", "op", w.op, "waited", waited.Round(time.Millisecond))
	}
}

// retryWrite executes w on a working store. It tries again until w succeeds or is given up, or the
// node stops.
func (g *guardedLog) retryWrite(w *write) {
	g.writing.Lock()
	defer g.writing.Unlock()
	for !w.givenUp() {
		err := g.tryWrite(w)
		if err == nil {
			g.markHealthy()
			break
		}
		// A failed append may have left some of its entries in the store.
		if w.first > 0 && (g.broken == 0 || w.first < g.broken) {
			g.broken = w.first
		}
		if g.isStopping() {
			w.storeOutcome(ErrClosed)
			return
		}
		g.setFailed(w, err)
	}

	// The write has succeeded or was given up. storeOutcome tells the caller of a success, and returns
	// false if the caller has given up. Raft then treats the append as failed, so its entries must go.
	if !w.storeOutcome(nil) {
		g.broken = w.first
		if err := g.prepareStore(); err != nil {
			g.setFailed(w, err)
		}
	}
}

func (g *guardedLog) tryWrite(w *write) error {
	if err := g.prepareStore(); err != nil {
		return err
	}
	return w.do(g.store)
}

// prepareStore makes sure that the store is open and holds only the entries that Raft believes it
// does.
func (g *guardedLog) prepareStore() error {
	if err := g.reopenStore(); err != nil {
		return err
	}
	return g.removeFailedWrites()
}

// removeFailedWrites deletes entries that failed writes may have left in the store, because Raft
// assumes that they were not written.
func (g *guardedLog) removeFailedWrites() error {
	if g.broken == 0 {
		return nil
	}
	last, err := g.store.LastIndex()
	if err == nil && last >= g.broken {
		err = g.store.DeleteRange(g.broken, last)
	}
	if err != nil {
		return fmt.Errorf("remove entries of failed writes: %w", err)
	}
	g.broken = 0
	return nil
}

// reopenStore closes and reopens the store after two consecutive failures, or opens it if it is
// closed.
func (g *guardedLog) reopenStore() error {
	if g.failed < 2 && g.store != nil {
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.store != nil {
		g.log.Debug("closing the failed log store", "error", g.store.Close())
		g.store = nil
	}
	store, err := g.open()
	if err != nil {
		return err
	}
	g.store = store
	g.metrics.reopened.Inc()
	return nil
}

// setFailed records a failed attempt and waits before the next one.
func (g *guardedLog) setFailed(w *write, err error) {
	g.failed++
	if g.failed == 1 {
		g.backoff = newBackoff()
	}
	if g.health.markFailing("log store", err.Error()) {
		g.log.Warn("the log store failed; trying again", "op", w.op, "error", err)
	}
	select {
	case <-time.After(g.backoff.Next()):
	case <-w.abandoned:
	case <-g.closing:
	}
}

func (g *guardedLog) markHealthy() {
	g.failed = 0
	if was, after := g.health.markHealthy("log store"); was {
		g.log.Info("the log store works again", "after", after.Round(time.Millisecond))
	}
}

func (g *guardedLog) isStopping() bool {
	select {
	case <-g.closing:
		return true
	default:
		return false
	}
}

// readTimeout is how long a read is tried again. Raft ends the process when it
// cannot read an entry that it must apply.
const readTimeout = 10 * time.Second

func (g *guardedLog) readWithRetries(do func(logStore) error) error {
	begun := time.Now()
	backoff := newBackoff()
	for {
		g.mu.RLock()
		err := errors.New("the store is being opened again")
		if g.store != nil {
			err = do(g.store)
		}
		g.mu.RUnlock()
		isFinal := err == nil || errors.Is(err, raft.ErrLogNotFound) || errors.Is(err, errChecksum)
		if isFinal || g.isStopping() {
			return err
		}
		if time.Since(begun) > readTimeout {
			return ExplainStore("read", "log store", err)
		}
		select {
		case <-time.After(backoff.Next()):
		case <-g.closing:
		}
	}
}

// awaitAbandonedWrites waits until no abandoned write is still running.
func (g *guardedLog) awaitAbandonedWrites() {
	g.writing.Lock()
	defer g.writing.Unlock()
}

// closeStore closes the store. It waits at most stopTimeout for a write that hangs.
func (g *guardedLog) closeStore() error {
	ended := make(chan struct{})
	go func() { g.writer.Wait(); close(ended) }()
	select {
	case <-ended:
	case <-time.After(stopTimeout):
		return errors.New("close log store: a write has not finished")
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.store == nil {
		return nil
	}
	return g.store.Close()
}

// newBackoff returns the pauses between attempts on a failing store.
func newBackoff() retry.Backoff { return retry.Backoff{Min: 20 * time.Millisecond, Max: time.Second} }
