package api

import (
	"sync"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/internal/auth"
)

// maxFinishedBacklog is how many finished jobs wait for a slow reader of WatchSettled.
const maxFinishedBacklog = 1 << 16

// fullRefresh is the number of seconds after which all waiting watchers are woken, even if nothing
// has happened in their pools.
const fullRefresh = 5

// watches tracks the watchers of each job. The cost of an event depends only on the watchers of its
// own job.
type watches struct {
	mu      sync.Mutex
	jobs    map[fsm.JobID]map[*jobWatch]struct{}
	waiting map[string]map[*jobWatch]struct{} // by pool: watchers of jobs that wait
	// WatchSettled calls, by client; those under "" get the jobs of all clients
	settled map[string]map[*finishedWatch]struct{}
	dirty   map[string]bool // pools in which something has happened
	ticks   int
	at      time.Time // time of the last refresh

	some chan struct{} // wakes refreshWaitingWatchers when a watcher's job starts waiting
}

// jobWatch is the state of one Watch call.
type jobWatch struct {
	id   fsm.JobID
	wake chan struct{}
	seen jobView // what was sent last; only the handler uses it
	pool string  // this watch's key in watches.waiting; empty if its job is not waiting

	keeps bool // set by cancel_on_disconnect: the job is cancelled after its last watcher with keeps has left
}

// finishedWatch is the state of one WatchSettled call.
type finishedWatch struct {
	id   auth.Identity
	wake chan struct{}

	mu   sync.Mutex
	next *pb.SettledJobs
	lost bool
}

func newWatches() *watches {
	return &watches{
		jobs: map[fsm.JobID]map[*jobWatch]struct{}{}, waiting: map[string]map[*jobWatch]struct{}{},
		settled: map[string]map[*finishedWatch]struct{}{}, dirty: map[string]bool{}, some: make(chan struct{}, 1),
	}
}

func (w *watches) watchJob(id fsm.JobID) *jobWatch {
	watch := &jobWatch{id: id, wake: make(chan struct{}, 1)}
	w.mu.Lock()
	defer w.mu.Unlock()
	addToSet(w.jobs, id, watch)
	return watch
}

func (w *watches) forgetJob(watch *jobWatch) {
	w.mu.Lock()
	defer w.mu.Unlock()
	removeFromSet(w.jobs, watch.id, watch)
	if watch.pool != "" {
		removeFromSet(w.waiting, watch.pool, watch)
	}
}

// markKeepAlive marks a watcher that keeps its job from being cancelled.
func (w *watches) markKeepAlive(watch *jobWatch) {
	w.mu.Lock()
	defer w.mu.Unlock()
	watch.keeps = true
}

// isKeptAlive reports whether a job has a watcher that keeps it from being cancelled.
func (w *watches) isKeptAlive(id fsm.JobID) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for watch := range w.jobs[id] {
		if watch.keeps {
			return true
		}
	}
	return false
}

// setWaiting records whether a watcher's job waits, so that the watcher is woken by events in the
// pool.
func (w *watches) setWaiting(watch *jobWatch, pool string, waiting bool) {
	if !waiting {
		pool = ""
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if watch.pool == pool {
		return
	}
	if watch.pool != "" {
		removeFromSet(w.waiting, watch.pool, watch)
	}
	watch.pool = pool
	if pool != "" {
		addToSet(w.waiting, pool, watch)
		syncs.Wake(w.some)
	}
}

func (w *watches) watchFinished(id auth.Identity) *finishedWatch {
	watch := &finishedWatch{id: id, wake: make(chan struct{}, 1)}
	w.mu.Lock()
	defer w.mu.Unlock()
	addToSet(w.settled, id.Client, watch)
	return watch
}

func (w *watches) forgetFinished(watch *finishedWatch) {
	w.mu.Lock()
	defer w.mu.Unlock()
	removeFromSet(w.settled, watch.id.Client, watch)
}

// dispatchEvents passes events on to the watchers.
func (w *watches) dispatchEvents(events []fsm.Event) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.jobs) == 0 && len(w.settled) == 0 {
		return
	}
	for i := range events {
		w.dispatchEvent(&events[i])
	}
}

func (w *watches) dispatchEvent(e *fsm.Event) {
	for watch := range w.jobs[e.Job] {
		syncs.Wake(watch.wake)
	}
	if len(w.waiting[e.Pool]) > 0 {
		w.dirty[e.Pool] = true
	}
	if e.Kind != fsm.JobSettled || len(w.settled) == 0 {
		return
	}
	for watch := range w.settled[e.Client] {
		watch.addEvent(e)
	}
	if e.Client != "" {
		for watch := range w.settled[""] {
			watch.addEvent(e)
		}
	}
}

// handleLostEvents handles missed events: every watcher of a job reads the state again, and the readers of
// WatchSettled get an error.
func (w *watches) handleLostEvents() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, watchers := range w.jobs {
		for watch := range watchers {
			syncs.Wake(watch.wake)
		}
	}
	for _, watchers := range w.settled {
		for watch := range watchers {
			watch.markMissed()
		}
	}
}

// wakeWaitingWatchers wakes the watchers of waiting jobs in pools where something has happened, and now and
// then all of them. It returns false if there are none.
func (w *watches) wakeWaitingWatchers() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ticks++
	w.at = time.Now()
	for pool, watchers := range w.waiting {
		if !w.dirty[pool] && w.ticks%fullRefresh != 0 {
			continue
		}
		for watch := range watchers {
			syncs.Wake(watch.wake)
		}
	}
	clear(w.dirty)
	return len(w.waiting) > 0
}

// lastRefresh returns when the watchers of waiting jobs were last woken. They share the planner's
// explanations, which must be no older than this time.
func (w *watches) lastRefresh() time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.at
}

func (w *finishedWatch) addEvent(e *fsm.Event) {
	if !w.id.InPool(e.Pool) {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.next == nil {
		w.next = &pb.SettledJobs{}
	}
	if len(w.next.Jobs) >= maxFinishedBacklog {
		w.lost = true
	} else {
		w.next.Jobs = append(w.next.Jobs, uint64(e.Job))
		w.next.Outcomes = append(w.next.Outcomes, e.Outcome)
	}
	syncs.Wake(w.wake)
}

func (w *finishedWatch) markMissed() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lost = true
	syncs.Wake(w.wake)
}

// takeFinished returns the jobs that have finished since the last call.
func (w *finishedWatch) takeFinished() (*pb.SettledJobs, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.lost {
		return nil, &fsm.Refusal{
			Kind:    fsm.Full,
			Message: "too many jobs finished at once, so this stream has missed some: list the jobs, then watch again",
		}
	}
	batch := w.next
	w.next = nil
	if batch == nil {
		batch = &pb.SettledJobs{}
	}
	return batch, nil
}

func addToSet[K comparable, W comparable](m map[K]map[W]struct{}, k K, w W) {
	if m[k] == nil {
		m[k] = map[W]struct{}{}
	}
	m[k][w] = struct{}{}
}

func removeFromSet[K comparable, W comparable](m map[K]map[W]struct{}, k K, w W) {
	delete(m[k], w)
	if len(m[k]) == 0 {
		delete(m, k)
	}
}
