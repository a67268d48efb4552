package buildlog

import (
	"context"
	"fmt"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/protocol/timelimit"
	"github.com/weirbuild/weir/proto/pb"
)

const (
	// pauseNoticeDelay is how long a worker must be silent before readers are told of a pause.
	pauseNoticeDelay = 2 * time.Second
	pollInterval     = time.Second
	// A reader stops waiting for an incomplete log when the attempt is over and the worker has been
	// silent for one of these timeouts.
	lostWorkerTimeout  = 5 * time.Second  // if the attempt ended because the worker was lost
	endedWorkerTimeout = 10 * time.Second // if the worker reported the end, and may be restarting
)

// readLive reads an incomplete log on the leader.
func (r *reader) readLive(ctx context.Context, t *term, pool string, a *fsm.Attempt) (done bool, err error) {
	f, err := r.awaitPlacement(ctx, t, a)
	if err != nil {
		return true, err
	}
	grew, cancel := r.Disk.Watch(r.logKey())
	defer cancel()
	tick := time.Tick(pollInterval)
	r.unservedSince = time.Time{}
	r.recent = func(offset int64) ([]byte, int64) { return t.cachedPiece(r.logKey(), offset) }
	defer func() { r.recent = nil }()
	for {
		size := r.statLog(r.logKey()).Size
		r.useLiveTimes(t, f)
		if err := r.resolveOffset(size, false); err != nil {
			return true, err
		}
		if err := r.sendStored(ctx, size); err != nil && !isLogMissing(err) {
			return true, err
		}
		now, ok := r.incompleteAttempt()
		if !ok || r.currentTerm() != t {
			return false, nil
		}
		if done, err := r.explainPause(t, pool, now); done || err != nil {
			return true, err
		}
		select {
		case <-ctx.Done():
			return true, context.Cause(ctx)
		case <-t.ctx.Done():
			return false, r.waitToRetry(ctx, unavailableError("node %s is no longer the leader", r.nodeName(r.Self)))
		case <-grew:
		case <-r.wake:
		case <-tick:
		}
	}
}

// awaitPlacement waits briefly until this node has as much of the log as any other node. After the
// timeout, the reader starts with the bytes that are here.
func (r *reader) awaitPlacement(ctx context.Context, t *term, a *fsm.Attempt) (*flow, error) {
	t.mu.Lock()
	f := t.openFlow(r.logKey(), uint64(a.Lease), a.Started > t.began, r.statLog(r.logKey()).Size)
	t.mu.Unlock()
	select {
	case <-f.placed:
	case <-time.After(timelimit.LogPlace.At(r.RoundTrip)):
	case <-t.ctx.Done():
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	return f, nil
}

// incompleteAttempt returns the current attempt, and false if its log is complete or the attempt is gone.
func (r *reader) incompleteAttempt() (*fsm.Attempt, bool) {
	j, err := r.findJob()
	if err != nil {
		return nil, false
	}
	a, ok := j.Attempt(r.attempt)
	return a, ok && a.Log == nil
}

// explainPause tells a reader that has caught up with this node why there are no more bytes. done
// means that the reader will not wait for the rest.
func (r *reader) explainPause(t *term, pool string, a *fsm.Attempt) (done bool, err error) {
	live := r.workerLiveness(t, pool, a.Worker)
	if t.ctx.Err() != nil {
		return false, nil // a node that no longer leads knows nothing about workers
	}
	over := a.Outcome != nil
	if why := r.lossReason(pool, a); over && why != "" {
		return true, r.sendIncomplete("attempt %d has ended, and the rest of its log is lost: %s", a.No, why)
	}
	if over && r.shouldGiveUp(a, live) {
		return true, r.sendIncomplete("attempt %d has ended; worker %s of pool %s holds the rest; %s%s",
			a.No, a.Worker, pool, live, r.suggestRemedy(pool, a, live))
	}
	if !r.follow {
		state := "is still running"
		if over {
			state = "is over"
		}
		return true, r.sendIncomplete("attempt %d %s; worker %s of pool %s holds the rest; %s", a.No, state, a.Worker, pool, live)
	}
	if !live.Connected && live.Ago > pauseNoticeDelay && time.Since(r.lastSentAt) > pauseNoticeDelay {
		return false, r.sendNote("waiting for the rest of the log: worker %s of pool %s holds the rest; %s", a.Worker, pool, live)
	}
	if trouble := r.Trouble(); trouble != "" && time.Since(r.lastSentAt) > pauseNoticeDelay {
		return false, r.sendNote("waiting for the rest of the log: node %s cannot store it: %s", r.nodeName(r.Self), trouble)
	}
	return false, nil
}

// lossReason returns why the rest of an attempt's log will never arrive, or "" if its worker may
// still send it.
func (r *reader) lossReason(pool string, a *fsm.Attempt) (why string) {
	r.Store.View(func(st *fsm.State) {
		switch w, ok := st.Worker(pool, a.Worker); {
		case !ok:
			why = fmt.Sprintf("worker %s of pool %s was forgotten", a.Worker, pool)
		case !a.HeldBy(w.Name, w.Key[:]):
			why = fmt.Sprintf("worker %s of pool %s is now another machine, or has lost its state directory", a.Worker, pool)
		}
	})
	return why
}

// shouldGiveUp reports whether the rest of a log is unlikely to come soon: its worker is disconnected,
// or is connected but sends nothing.
func (r *reader) shouldGiveUp(a *fsm.Attempt, live Liveness) bool {
	if r.endSeenAt.IsZero() {
		r.endSeenAt = time.Now()
	}
	if !live.Connected {
		return live.Ago > silenceTimeout(a.Outcome)
	}
	return time.Since(r.endSeenAt) > r.intervals.offer && time.Since(r.lastSentAt) > r.intervals.offer
}

// suggestRemedy says what an operator can do to get the rest of a log.
func (r *reader) suggestRemedy(pool string, a *fsm.Attempt, live Liveness) string {
	trouble := r.Trouble()
	switch {
	case live.Connected && trouble != "":
		return fmt.Sprintf("; node %s cannot store it: %s", r.nodeName(r.Self), trouble)
	case live.Connected: // the fault may be the worker's, or that of the nodes that must take a copy
		return ", but the nodes have not stored it: see 'weir status' for full disks, and then the worker's own log"
	case a.Outcome.GetKind() != pb.OutcomeKind_OUTCOME_WORKER_REVOKED:
		return ""
	}
	return fmt.Sprintf("; its capability was revoked: "+
		"start it with another one, or run 'weir worker forget %s %s' if it will not come back", pool, a.Worker)
}

func silenceTimeout(o *pb.Outcome) time.Duration {
	switch o.GetKind() {
	case pb.OutcomeKind_OUTCOME_WORKER_LOST, pb.OutcomeKind_OUTCOME_WORKER_REVOKED, pb.OutcomeKind_OUTCOME_EVICTED:
		return lostWorkerTimeout
	}
	return endedWorkerTimeout
}

// workerLiveness returns what is known of a worker. If it was not heard in this term, it has been
// silent at least since the term began.
func (r *reader) workerLiveness(t *term, pool, worker string) Liveness {
	live := r.Heard(pool, worker)
	if !live.Known {
		live.Ago = time.Since(t.since)
	}
	return live
}

// String describes when the worker was last heard.
func (l Liveness) String() string {
	ago := l.Ago.Round(time.Second)
	if l.Connected {
		return "it is connected"
	}
	if !l.Known {
		return fmt.Sprintf("it has not been heard in the %v since this node became the leader", ago)
	}
	return fmt.Sprintf("it was last heard from %v ago", ago)
}

// CountStoredBytes returns how much of an attempt's log this node has.
func (s *Service) CountStoredBytes(job fsm.JobID, attempt fsm.AttemptNo) int64 {
	return s.statLog(keyOf(job, attempt)).Size
}
