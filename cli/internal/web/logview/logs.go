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
	maxIdleLogs  = 200              // logs that nobody looks at and of which the index is kept
	maxSearches  = 2                // at a time
	fetchTimeout = 30 * time.Second
)

// Source is the cluster, with the rights of a viewer.
type Source interface {
	Tail(ctx context.Context, req *pb.ReadLogRequest, each func(*pb.LogData) error) error
}

type key struct {
	source  Source
	job     uint64
	attempt uint32
	lease   uint64 // after a restore, another attempt may have the same number
}

// Logs are the logs that people look at, or did a moment ago.
type Logs struct {
	ctx       context.Context
	cancel    context.CancelFunc
	cache     *cache
	following sync.WaitGroup
	fetching  singleflight.Group
	searching *semaphore.Weighted

	mu   sync.Mutex
	logs map[key]*Log
	idle []*Log // the one that was left last comes last
}

// New returns an empty collection that keeps so many bytes of logs at most.
func New(budget int) *Logs {
	ctx, cancel := context.WithCancel(context.Background())
	return &Logs{ctx: ctx, cancel: cancel, cache: newCache(budget), searching: semaphore.NewWeighted(maxSearches), logs: map[key]*Log{}}
}

// Close ends all reading and waits for it.
func (l *Logs) Close() {
	l.mu.Lock()
	l.cancel()
	l.mu.Unlock()
	l.following.Wait()
}

// Open returns the log of an attempt. isStep recognizes lines with which the engine announces a
// step; nil: it announces none. The caller must call the log's Leave when it is done.
func (l *Logs) Open(source Source, job uint64, attempt *pb.Attempt, isStep func([]byte) bool) *Log {
	l.mu.Lock()
	defer l.mu.Unlock()
	k := key{source, job, attempt.Number, attempt.Lease}
	log := l.logs[k]
	if log != nil && log.State().Err != nil { // another try
		l.dropLog(log)
		log = nil
	}
	if log == nil {
		ctx, cancel := context.WithCancel(l.ctx)
		log = &Log{owner: l, key: k, cancel: cancel, index: newIndex(isStep), changed: make(chan struct{})}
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

// Release says that a viewer needs the log no more.
func (g *Log) Release() {
	l := g.owner
	l.mu.Lock()
	defer l.mu.Unlock()
	if g.viewers--; g.viewers == 0 {
		g.idleTimer = time.AfterFunc(idleTimeout, g.retireIfIdle)
	}
}

// retireIfIdle keeps the index of a log that is complete, and drops another.
func (g *Log) retireIfIdle() {
	l := g.owner
	l.mu.Lock()
	defer l.mu.Unlock()
	if g.viewers > 0 || l.logs[g.key] != g {
		return
	}
	if s := g.State(); !s.Complete || s.Why != "" { // a lost worker may bring the rest
		l.dropLog(g)
		return
	}
	l.idle = append(l.idle, g)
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

// Forget drops all logs of a source that is closed.
func (l *Logs) Forget(source Source) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for k, g := range l.logs {
		if k.source == source {
			l.dropLog(g)
		}
	}
}
