package leader

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/state"
)

// term holds the leader's state from winning an election until losing leadership.
type term struct {
	*Leader
	leadership context.Context
	number     uint64
	startedAt  time.Time
	ready      chan struct{} // closed when loadState has finished
	idleChecks atomic.Int64  // checks of watchEventLoop since the event loop's last round

	events     *state.Subscription
	results    resultQueue
	reports    reporter
	goroutines sync.WaitGroup // goroutines of sessions, leadership transfers and lease expiries

	mu                sync.Mutex
	pools             map[string]*pool
	registering       map[workerName]chan struct{} // names with a registration in progress
	reconnects        reconnectPacer
	nodeAddresses     []string           // the members' addresses, as of the last upkeep
	nextUpkeep        time.Duration      // measured from the start of the term
	due               int64              // cluster time at which the next back-off or wait limit ends; 0: none
	ticking           bool               // a Tick is in flight
	transferring      bool               // leadership is being transferred
	excluded          []exclusion        // workers whose grant was refused
	failedRevocations []fsm.LeaseID      // leases of revoked workers, for retryRevocations
	unrecordedBegun   []fsm.LeaseID      // begun leases that NoteBegun has yet to record
	withheld          map[fsm.JobID]bool // queued jobs kept out of the plans until their files or their gateways are back
	// heldKeys maps ended leases that still hold their concurrency key to when the key is freed.
	heldKeys map[fsm.LeaseID]time.Duration
	// artifactWaits maps the leases for whose artifacts jobs wait to the end of each wait, unless bytes arrive.
	artifactWaits map[fsm.LeaseID]time.Duration

	sessionNo uint64
}

func newTerm(l *Leader, leadership context.Context) *term {
	return &term{
		Leader: l, leadership: leadership, number: l.store.Node().Status().Term, startedAt: time.Now(),
		ready: make(chan struct{}), results: newResultQueue(), reports: newReporter(),
		pools: map[string]*pool{}, registering: map[workerName]chan struct{}{}, heldKeys: map[fsm.LeaseID]time.Duration{},
		withheld: map[fsm.JobID]bool{}, artifactWaits: map[fsm.LeaseID]time.Duration{},
	}
}

// elapsed is the monotonic time since the term began.
func (t *term) elapsed() time.Duration { return time.Since(t.startedAt) }

// run does the term's work and returns when all of it has ended.
func (t *term) run() error {
	t.events = t.store.Subscribe(
		fsm.JobQueued, fsm.JobBackoff, fsm.LeaseGranted, fsm.CancelRequested, fsm.AttemptEnded, fsm.JobSettled,
		fsm.WorkerRegistered, fsm.WorkerForgotten, fsm.WorkerPaused, fsm.PoolChanged, fsm.PoolDeleted, fsm.CapabilityRevoked,
		fsm.JobMoved, fsm.ConcurrencyFreed, fsm.ClientChanged, fsm.HintsForgotten)
	defer t.events.Close()
	t.loadState()
	close(t.ready)
	defer t.startWatchdog()()
	t.log.Info("leading", "term", t.number, "took", t.elapsed().Round(time.Millisecond))
	g, ctx := errgroup.WithContext(t.leadership)
	g.Go(func() error { return t.runEventLoop(ctx) })
	g.Go(func() error { return t.runRetention(ctx) })
	g.Go(func() error { return t.runReporter(ctx) })
	err := g.Wait()
	t.redirectWorkers()
	t.endSessions(func(*session) bool { return true }, errLeadershipLost)
	t.goroutines.Wait()
	return err
}

var errLeadershipLost = errors.Join(raftnode.ErrNotLeader, errors.New("it lost the leadership"))

// loadState rebuilds the leader's in-memory data from the replicated state.
func (t *term) loadState() {
	s := t.store.Copy(t.events.Reset)
	t.mu.Lock()
	defer t.mu.Unlock()
	for p := range s.Pools() {
		t.loadPool(s, p)
	}
	t.loadHeldKeys(s)
	t.loadArtifactWaits(s)
	t.due = s.Due()
}

// reloadState loads the state again after events were lost. Some grants and stops may not have been
// sent, so every worker has to connect again.
func (t *term) reloadState() {
	t.log.Warn("events were lost: asking every worker to connect again, and planning again")
	t.endSessions(func(*session) bool { return true }, fmt.Errorf("the leader has lost track of what it sent: %w", ErrInterrupted))
	t.loadState()
}

// endSessions ends the sessions that match.
func (t *term) endSessions(match func(*session) bool, cause error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range t.pools {
		for _, m := range p.heartbeats.workers {
			if m.session != nil && match(m.session) {
				m.session.end(cause)
			}
		}
	}
}

// proposeAndForget proposes a command without waiting for it. A failure is only logged.
func (t *term) proposeAndForget(what string, c *pb.Command) {
	t.store.ProposeAsync(c, func(_ fsm.Result, err error) {
		if err != nil && t.leadership.Err() == nil {
			t.log.Debug("proposal failed", "what", what, "error", err)
		}
	})
}
