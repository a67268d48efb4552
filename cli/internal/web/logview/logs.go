package logview

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
	"golang.org/x/sync/singleflight"

	"github.com/weirbuild/weir/proto/pb"
)

const (
	idleTimeout  = 30 * time.Second // how long a log is followed after its last viewer has left
	maxIdleLogs  = 200              // logs without viewers whose index is kept
	maxSearches  = 2                // most searches that run at once
	fetchTimeout = 30 * time.Second
)

// Source reads logs from the cluster with a viewer's rights.
type Source interface {
	Tail(ctx context.Context, req *pb.ReadLogRequest, each func(*pb.LogData) error) error
}

type key struct {
	source  Source
	job     uint64
	attempt uint32
	lease   uint64 // distinguishes attempts that have the same number after a restore
}

// Logs holds the logs that are being viewed, or were recently.
type Logs struct {
	ctx       context.Context
	cancel    context.CancelFunc
	cache     *cache
	following sync.WaitGroup
	fetching  singleflight.Group
	searching *semaphore.Weighted

	mu   sync.Mutex
	logs map[key]*Log
	idle []*Log // most recently released last
}

// New returns an empty collection that caches at most budget bytes of logs.
func New(budget int) *Logs {
	ctx, cancel := context.WithCancel(context.Background())
	return &Logs{ctx: ctx, cancel: cancel, cache: newCache(budget), searching: semaphore.NewWeighted(maxSearches), logs: map[key]*Log{}}
}

// Close stops all readers and waits for them.
func (l *Logs) Close() {
	l.mu.Lock()
	l.cancel()
	l.mu.Unlock()
	l.following.Wait()
}

// Open returns the log of an attempt. isStep recognizes the lines that announce a step, and is nil if there
// are none. The caller must Release the log.
func (l *Logs) Open(source Source, job uint64, attempt *pb.Attempt, isStep func([]byte) bool) *Log {
	l.mu.Lock()
	defer l.mu.Unlock()
	k := key{source, job, attempt.Number, attempt.Lease}
	log := l.logs[k]
	if log != nil && log.State().Err != nil { // reading failed earlier, so start again
		l.dropLog(log)
		log = nil
	}
	if log == nil {
		ctx, cancel := context.WithCancel(l.ctx)
		log = &Log{owner: l, key: k, ctx: ctx, cancel: cancel, index: newIndex(isStep), changed: make(chan struct{})}
		l.logs[k] = log
		if l.ctx.Err() == nil {
			l.following.Go(func() { log.followSource(ctx) })
		}
	}
	log.viewers++
	if log.idleTimer != nil {
		log.idleTimer.Stop()
		log.idleTimer = nil
	}
	return log
}

// Release tells the log that a viewer no longer needs it.
func (lg *Log) Release() {
	l := lg.owner
	l.mu.Lock()
	defer l.mu.Unlock()
	lg.viewers--
	if lg.viewers == 0 {
		lg.idleTimer = time.AfterFunc(idleTimeout, lg.retireIfIdle)
	}
}

// retireIfIdle runs when a log has had no viewers for a while. It keeps the index of a complete log, and
// drops any other log.
func (lg *Log) retireIfIdle() {
	l := lg.owner
	l.mu.Lock()
	defer l.mu.Unlock()
	if lg.viewers > 0 || l.logs[lg.key] != lg {
		return
	}
	if s := lg.State(); !s.Complete || s.Why != "" { // a lost worker may still deliver the rest
		l.dropLog(lg)
		return
	}
	l.idle = append(l.idle, lg)
	for len(l.idle) > maxIdleLogs {
		if old := l.idle[0]; old.viewers == 0 && l.logs[old.key] == old {
			l.dropLog(old)
		}
		l.idle = l.idle[1:]
	}
}

func (l *Logs) dropLog(g *Log) {
	delete(l.logs, g.key)
	g.cancel()
	l.cache.removeLog(g)
}

// Forget drops all logs of a source that is being closed.
func (l *Logs) Forget(source Source) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for k, g := range l.logs {
		if k.source == source {
			l.dropLog(g)
		}
	}
}
