package api

import (
	"context"
	"errors"
	"sync"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/scheduler/internal/auth"
)

const (
	// keptFor is how long a job goes on after its client has disconnected, unless the client
	// asked for another time.
	keptFor = 10 * time.Second
	// keptMost is the longest time that a client can ask for.
	keptMost = 5 * time.Minute
	// returnFor is how long clients have to reconnect to a new leader: a client may learn
	// only from its keepalive that the old one is gone.
	returnFor = 30 * time.Second
	// lookEvery is how often the jobs of disconnected clients are checked.
	lookEvery = time.Second
)

// absences holds the jobs that are cancelled unless their clients come back, and since when
// each client is away.
type absences struct {
	now func() time.Time

	mu    sync.Mutex
	since map[fsm.JobID]time.Time
	some  chan struct{} // wakes Lead when a client is away
}

func newAbsences(now func() time.Time) *absences {
	if now == nil {
		now = time.Now
	}
	return &absences{now: now, since: map[fsm.JobID]time.Time{}, some: make(chan struct{}, 1)}
}

// begin records that a job's client has disconnected, or has not connected yet.
func (a *absences) begin(id fsm.JobID) { a.beginFor(id, keptFor) }

// beginFor is begin for a client that may be away for another time than keptFor.
func (a *absences) beginFor(id fsm.JobID, away time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.since[id] = a.now().Add(away - keptFor)
	poke(a.some)
}

// mayBeAway is how long the client of a watch may be away before its job is cancelled.
func mayBeAway(req *pb.WatchRequest) time.Duration {
	if req.AwayMs == 0 {
		return keptFor
	}
	return min(time.Duration(req.AwayMs)*time.Millisecond, keptMost)
}

// beginAll records at the beginning of a term that no client has connected yet, neither for
// these jobs nor for those of an earlier term.
func (a *absences) beginAll(ids []fsm.JobID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	from := a.now().Add(returnFor - keptFor)
	for id := range a.since {
		a.since[id] = from
	}
	for _, id := range ids {
		a.since[id] = from
	}
	poke(a.some)
}

// look removes the jobs whose clients are back, and returns those that must be cancelled now.
func (a *absences) look(kept func(fsm.JobID) bool) (over []fsm.JobID, left bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for id, since := range a.since {
		switch {
		case kept(id):
			delete(a.since, id)
		case a.now().Sub(since) >= keptFor:
			over = append(over, id)
		}
	}
	return over, len(a.since) > 0
}

func (a *absences) end(id fsm.JobID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.since, id)
}

// Lead cancels jobs whose clients have disconnected for good, for as long as this node
// leads. A new leader does not know which clients were connected, so it first gives them
// time to come back. The state says which jobs need a connected client.
func (s *Server) Lead(leadership context.Context) error {
	if retry.Sleep(leadership, lookEvery) != nil { // let the workers reconnect first
		return nil
	}
	s.absences.beginAll(clientBound(s.Store.Copy(nil)))
	for {
		select {
		case <-s.absences.some:
		case <-leadership.Done():
			return nil
		}
		for left := true; left; {
			if retry.Sleep(leadership, lookEvery) != nil {
				return nil
			}
			var over []fsm.JobID
			over, left = s.absences.look(s.watches.kept)
			for _, id := range over {
				s.abandon(leadership, id)
			}
		}
	}
}

// abandon cancels a job whose client is gone. If that fails, it is tried again.
func (s *Server) abandon(leadership context.Context, id fsm.JobID) {
	if s.watches.kept(id) { // the client came back meanwhile
		return
	}
	if job, refusal := s.localJob(uint64(id)); refusal == nil && job.State != pb.JobState_JOB_STATE_SETTLED {
		_, err := s.Store.Propose(leadership, &pb.Command{Op: &pb.Command_CancelJob{CancelJob: &pb.CancelJob{
			Job: uint64(id), Reason: "its client disconnected and did not come back",
		}}})
		if _, refused := errors.AsType[*fsm.Refusal](err); err != nil && !refused {
			return
		}
	}
	s.absences.end(id)
}

// clientBound returns the unfinished jobs that were submitted to end with their clients.
func clientBound(st *fsm.State) (ids []fsm.JobID) {
	add := func(j *fsm.Job) {
		if endsWithClient(j.Spec) {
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

// cancelOnDisconnect is the number of that field of a JobSpec.
var cancelOnDisconnect = (&pb.JobSpec{}).ProtoReflect().Descriptor().Fields().ByName("cancel_on_disconnect").Number()

// endsWithClient reads one field of a marshalled JobSpec without decoding the rest, since there
// may be a million jobs.
func endsWithClient(spec []byte) bool {
	for len(spec) > 0 {
		number, kind, n := protowire.ConsumeTag(spec)
		if n < 0 {
			return false
		}
		spec = spec[n:]
		if number == cancelOnDisconnect && kind == protowire.VarintType {
			set, _ := protowire.ConsumeVarint(spec)
			return set != 0
		}
		if n = protowire.ConsumeFieldValue(number, kind, spec); n < 0 {
			return false
		}
		spec = spec[n:]
	}
	return false
}

// mayKeep refuses a caller that may not cancel the job that it watches.
func mayKeep(id auth.Identity) error {
	if may, ok := auth.Allowed(pb.JobService_Cancel_FullMethodName); ok && may&id.Kind != 0 {
		return nil
	}
	return &fsm.Refusal{Kind: reason.Denied, Message: "cancel_on_disconnect needs the right to cancel jobs: use a submit, operator or admin capability (weir cap create)"}
}

// left reports whether the client ended the stream, not this node.
func left(stream context.Context) bool {
	cause := context.Cause(stream)
	return errors.Is(cause, context.Canceled) || errors.Is(cause, context.DeadlineExceeded)
}
