package api

import (
	"context"
	"errors"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/protocol/gatewayjob"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/scheduler/internal/auth"
	"github.com/weirbuild/weir/scheduler/internal/leader"
)

// A job with cancel_on_disconnect is cancelled once no client has watched it for a grace period. Only the
// leader keeps track of that, in memory. The period begins at the submit, when a watch ends, and when a new
// leader takes over. cancelAbandonedJobs is the loop that cancels the jobs.

const (
	// defaultDisconnectGrace is how long a job keeps running after its client has disconnected,
	// unless the client asked for a different time.
	defaultDisconnectGrace = 10 * time.Second
	// maxDisconnectGrace is the longest grace period that a client can ask for.
	maxDisconnectGrace = 5 * time.Minute
	// reconnectTimeout is how long clients have to reconnect to a new leader: a client may learn
	// only from its keepalive that the old one is gone.
	reconnectTimeout = 30 * time.Second
	// absenceCheckInterval is how often the jobs of disconnected clients are checked.
	absenceCheckInterval = time.Second
)

// absences holds the jobs that will be cancelled unless their clients reconnect, and how long
// each client has been away.
type absences struct {
	now func() time.Time

	mu    sync.Mutex
	since map[fsm.JobID]time.Time // defaultDisconnectGrace before the job's deadline; shifted for any other grace period
	some  chan struct{}           // wakes cancelAbandonedJobs when a client is away
}

func newAbsences(now func() time.Time) *absences {
	if now == nil {
		now = time.Now
	}
	return &absences{now: now, since: map[fsm.JobID]time.Time{}, some: make(chan struct{}, 1)}
}

// markAway records that a job's client has disconnected, or has not connected yet.
func (a *absences) markAway(id fsm.JobID) { a.markAwayFor(id, defaultDisconnectGrace) }

// markAwayFor is like markAway, with a grace period other than defaultDisconnectGrace.
func (a *absences) markAwayFor(id fsm.JobID, away time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.since[id] = a.now().Add(away - defaultDisconnectGrace)
	syncs.Wake(a.some)
}

// disconnectGraceOf is how long the client of a watch may be away before its job is cancelled.
func disconnectGraceOf(req *pb.WatchRequest) time.Duration {
	if req.AwayMs == 0 {
		return defaultDisconnectGrace
	}
	return min(time.Duration(req.AwayMs)*time.Millisecond, maxDisconnectGrace)
}

// markAllAway is called at the start of a term. It marks the clients of ids as disconnected, and
// gives them and all clients that were already away at least reconnectTimeout to connect.
func (a *absences) markAllAway(ids []fsm.JobID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	from := a.now().Add(reconnectTimeout - defaultDisconnectGrace)
	for id, since := range a.since {
		if since.Before(from) { // a client may have asked for more time
			a.since[id] = from
		}
	}
	for _, id := range ids {
		if _, isAway := a.since[id]; !isAway {
			a.since[id] = from
		}
	}
	syncs.Wake(a.some)
}

// collectExpired forgets the jobs whose clients are back, as reported by kept. It returns the jobs
// whose grace period is over, and whether any client is still away.
func (a *absences) collectExpired(kept func(fsm.JobID) bool) (over []fsm.JobID, left bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for id, since := range a.since {
		switch {
		case kept(id):
			delete(a.since, id)
		case a.now().Sub(since) >= defaultDisconnectGrace:
			over = append(over, id)
		}
	}
	return over, len(a.since) > 0
}

func (a *absences) forgetJob(id fsm.JobID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.since, id)
}

// cancelAbandonedJobs cancels jobs whose clients have disconnected and not returned, for as long
// as this node leads. A new leader does not know which clients were connected, so it first gives them
// time to reconnect. The state records which jobs need a connected client.
func (s *jobService) cancelAbandonedJobs(leadership context.Context) error {
	s.claims.forgetAll()
	defer s.claims.forgetAll()
	if retry.Sleep(leadership, absenceCheckInterval) != nil { // let the workers reconnect first
		return nil
	}
	bound := clientBound(s.Store.Copy(nil))
	s.absences.markAllAway(bound)
	for _, id := range bound {
		s.markGatewayAway(id)
	}
	for {
		select {
		case <-s.absences.some:
		case <-leadership.Done():
			return nil
		}
		for left := true; left; {
			if retry.Sleep(leadership, absenceCheckInterval) != nil {
				return nil
			}
			var over []fsm.JobID
			over, left = s.absences.collectExpired(s.watches.isKeptAlive)
			for _, id := range over {
				s.cancelAbandonedJob(leadership, id)
			}
		}
	}
}

// cancelAbandonedJob cancels a job whose client is gone. If that fails, it is tried again.
func (s *jobService) cancelAbandonedJob(leadership context.Context, id fsm.JobID) {
	if s.watches.isKeptAlive(id) { // the client came back meanwhile
		return
	}
	if job, refusal := s.localJob(uint64(id)); refusal == nil && job.State != pb.JobState_JOB_STATE_SETTLED {
		if spec := new(pb.JobSpec); job.Lease != 0 && proto.Unmarshal(job.Spec, spec) == nil && spec.Streams {
			return // the worker ends a job with streams, since only it knows whether the job is suspended
		}
		_, err := s.Store.Propose(leadership, &pb.Command{Op: &pb.Command_CancelJob{CancelJob: &pb.CancelJob{
			Job: uint64(id), Reason: gatewayjob.AbandonedReason,
		}}})
		if _, refused := errors.AsType[*fsm.Refusal](err); err != nil && !refused {
			return
		}
	}
	s.absences.forgetJob(id)
}

// clientBound returns the unfinished jobs that have cancel_on_disconnect set.
func clientBound(st *fsm.State) (ids []fsm.JobID) {
	add := func(j *fsm.Job) {
		if leader.EndsWithClient(j.Spec) {
			ids = append(ids, j.ID)
		}
	}
	for p := range st.Pools() {
		for j := range st.Queue(p.Name) {
			add(j)
		}
		for j := range st.InBackoff(p.Name) {
			add(j)
		}
	}
	for j := range st.Leases("") {
		add(j)
	}
	return ids
}

// checkMayCancelOnDisconnect checks that a caller may watch a job with cancel_on_disconnect, which needs the right to
// cancel jobs.
func checkMayCancelOnDisconnect(id auth.Identity) error {
	if may, ok := auth.Allowed(pb.JobService_Cancel_FullMethodName); ok && may&id.Kind != 0 {
		return nil
	}
	return &fsm.Refusal{
		Kind:    reason.Denied,
		Message: "cancel_on_disconnect needs the right to cancel jobs: use a submit, operator or admin capability (weir cap create)",
	}
}

// hasClientLeft reports whether the client ended the stream, not this node.
func hasClientLeft(stream context.Context) bool {
	cause := context.Cause(stream)
	return errors.Is(cause, context.Canceled) || errors.Is(cause, context.DeadlineExceeded)
}
