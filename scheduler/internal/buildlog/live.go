package buildlog

import (
	"context"
	"fmt"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

const (
	placeWait  = 2 * time.Second // for bytes that other nodes have
	quiet      = 2 * time.Second // of a worker, before its readers hear of a pause
	lookAround = time.Second
	// A reader stops waiting for an unsealed log when the attempt is over and the
	// worker has been silent for this long.
	lostFor    = 5 * time.Second  // the attempt ended because the worker was lost
	unsealedAt = 10 * time.Second // the worker had reported the end, and may be starting again
)

// live reads an unsealed log on the leader.
func (r *reader) live(ctx context.Context, t *term, pool string, a *fsm.Attempt) (done bool, err error) {
	if err := r.placed(ctx, t, a); err != nil {
		return true, err
	}
	grew, cancel := r.Disk.Watch(r.key())
	defer cancel()
	ticker := time.NewTicker(lookAround)
	defer ticker.Stop()
	r.trouble = time.Time{}
	r.recent = func(offset int64) ([]byte, int64) { return t.packed(r.key(), offset) }
	defer func() { r.recent = nil }()
	for {
		size := r.stat(r.key()).Size
		if err := r.begin(size, false); err != nil {
			return true, err
		}
		if err := r.stored(ctx, size); err != nil && !missing(err) {
			return true, err
		}
		now, ok := r.unsealed()
		if !ok || r.current() != t {
			return false, nil
		}
		if done, err := r.wait(t, pool, now); done || err != nil {
			return true, err
		}
		select {
		case <-ctx.Done():
			return true, context.Cause(ctx)
		case <-t.ctx.Done():
			return false, r.retry(ctx, unavailable("node %s is no longer the leader", r.nodeName(r.Self)))
		case <-grew:
		case <-r.wake:
		case <-ticker.C:
		}
	}
}

// placed waits a short time until this node has what other nodes have of the log. What is here
// can be read meanwhile.
func (r *reader) placed(ctx context.Context, t *term, a *fsm.Attempt) error {
	t.mu.Lock()
	f := t.open(r.key(), uint64(a.Lease), a.Started > t.began, r.stat(r.key()).Size)
	t.mu.Unlock()
	timer := time.NewTimer(placeWait)
	defer timer.Stop()
	select {
	case <-f.placed:
	case <-timer.C:
	case <-t.ctx.Done():
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	return nil
}

// unsealed returns the current attempt, and false if its log is sealed or the attempt is gone.
func (r *reader) unsealed() (*fsm.Attempt, bool) {
	j, err := r.find()
	if err != nil {
		return nil, false
	}
	a, ok := j.Attempt(r.attempt)
	return a, ok && a.Log == nil
}

// wait tells a reader that has everything stored here why there is no more. done means that the
// reader will not wait for the rest.
func (r *reader) wait(t *term, pool string, a *fsm.Attempt) (done bool, err error) {
	live := r.liveness(t, pool, a.Worker)
	if t.ctx.Err() != nil {
		return false, nil // a node that no longer leads knows nothing about workers
	}
	over := a.Outcome != nil
	if why := r.lost(pool, a); over && why != "" {
		return true, r.incomplete("attempt %d is over, and the rest of its log is lost: %s", a.No, why)
	}
	if over && r.givenUp(a, live) {
		return true, r.incomplete("attempt %d is over; worker %s of pool %s holds the rest; %s%s", a.No, a.Worker, pool, live, r.remedy(pool, a, live))
	}
	if !r.follow {
		state := "is still running"
		if over {
			state = "is over"
		}
		return true, r.incomplete("attempt %d %s; worker %s of pool %s holds the rest; %s", a.No, state, a.Worker, pool, live)
	}
	if !live.Connected && live.Ago > quiet && time.Since(r.moved) > quiet {
		return false, r.note("waiting for the rest of the log: worker %s of pool %s holds the rest; %s", a.Worker, pool, live)
	}
	if trouble := r.Trouble(); trouble != "" && time.Since(r.moved) > quiet {
		return false, r.note("waiting for the rest of the log: node %s cannot store it: %s", r.nodeName(r.Self), trouble)
	}
	return false, nil
}

// lost returns why nobody will ever send the rest of an attempt's log, or "" while its worker
// still may.
func (r *reader) lost(pool string, a *fsm.Attempt) (why string) {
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

// givenUp reports that the rest of a log will not come soon: its worker is away, or is
// connected but sends nothing.
func (r *reader) givenUp(a *fsm.Attempt, live Liveness) bool {
	if r.over.IsZero() {
		r.over = time.Now()
	}
	if !live.Connected {
		return live.Ago > tolerated(a.Outcome)
	}
	return time.Since(r.over) > r.every.offer && time.Since(r.moved) > r.every.offer
}

// remedy says what an operator can do to get the rest of a log.
func (r *reader) remedy(pool string, a *fsm.Attempt, live Liveness) string {
	trouble := r.Trouble()
	switch {
	case live.Connected && trouble != "":
		return fmt.Sprintf("; node %s cannot store it: %s", r.nodeName(r.Self), trouble)
	case live.Connected:
		return " but does not send it: see the worker's own log"
	case a.Outcome.GetKind() != pb.OutcomeKind_OUTCOME_WORKER_REVOKED:
		return ""
	}
	return fmt.Sprintf("; its capability was revoked: start it with another one, or run 'weir worker forget %s %s' if it is gone for good", pool, a.Worker)
}

func tolerated(o *pb.Outcome) time.Duration {
	switch o.GetKind() {
	case pb.OutcomeKind_OUTCOME_WORKER_LOST, pb.OutcomeKind_OUTCOME_WORKER_REVOKED, pb.OutcomeKind_OUTCOME_EVICTED:
		return lostFor
	}
	return unsealedAt
}

// liveness returns what is known of a worker. If it was not heard in this term, it has been
// silent at least since the term began.
func (r *reader) liveness(t *term, pool, worker string) Liveness {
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
