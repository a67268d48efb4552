package lead

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
)

// flushTime is how long an ending session tries to send waiting messages.
const flushTime = 250 * time.Millisecond

// ErrInterrupted ends a session although nothing is wrong with the worker, which may
// connect again at once.
var ErrInterrupted = errors.New("connect again")

// session is one worker's control stream.
type session struct {
	term     *term
	pool     *pool
	member   *member
	name     string
	id       string
	key      fsm.Digest
	boot     string
	update   updates
	kinds    []string         // of the jobs that it takes
	features jobkind.Features // of jobs, that the worker supports
	revision *pb.Revision     // of its program
	slots    uint32
	told     atomic.Bool // to update
	by       Caller
	out      *outbox

	ctx     context.Context // ends with the session; its cause says why
	end     context.CancelCauseFunc
	flushed chan struct{} // closed when the sender has ended

	silent  atomic.Bool // it missed heartbeats
	sending atomic.Int64
	probed  probe
	pages   pages

	// Guarded by the term's lock.
	status  *pb.WorkerStatus
	disk    *pb.Disk    // from its last heartbeat
	through fsm.LeaseID // every lease of this worker up to here has been dealt with
}

// start starts the session's goroutines. The term's lock is held.
func (s *session) start(stream SessionStream) {
	s.term.parts.Go(func() { s.end(s.receive(stream)) })
	s.term.parts.Go(func() {
		defer close(s.flushed)
		s.end(s.send(stream))
	})
}

// wait returns when the session has ended, with the reason.
func (s *session) wait() error {
	<-s.ctx.Done()
	timer := time.NewTimer(flushTime)
	defer timer.Stop()
	select {
	case <-s.flushed:
	case <-timer.C: // the return ends the stream, and the sender with it
	}
	if err := context.Cause(s.ctx); !errors.Is(err, io.EOF) {
		return err
	}
	return nil
}

// send sends waiting messages until the session ends, and then the remaining ones.
func (s *session) send(stream SessionStream) error {
	for {
		select {
		case <-s.out.wake:
		case <-s.ctx.Done():
			return s.drain(stream)
		}
		if err := s.drain(stream); err != nil {
			return err
		}
	}
}

func (s *session) drain(stream SessionStream) error {
	defer s.sending.Store(0)
	for m := s.out.take(); m != nil; m = s.out.take() {
		s.sending.Store(int64(s.term.elapsed()) + 1)
		if err := stream.Send(m); err != nil {
			return fmt.Errorf("send to the worker: %w", err)
		}
	}
	return nil
}

// stuck reports whether one message has taken longer than limit to send.
func (s *session) stuck(now, limit time.Duration) bool {
	since := time.Duration(s.sending.Load())
	return since != 0 && now-since > limit
}

// receive handles the worker's messages until its stream ends.
func (s *session) receive(stream SessionStream) error {
	for {
		m, err := stream.Recv()
		if err != nil {
			return err
		}
		s.member.hear(s.term.elapsed())
		if s.silent.Load() {
			s.term.heardAgain(s)
		}
		if err := s.handle(m); err != nil {
			return err
		}
	}
}

func (s *session) handle(m *pb.WorkerMessage) error {
	if m.Hello != nil {
		return &fsm.Refusal{Kind: fsm.Invalid, Message: "the worker said hello twice in one session"}
	}
	if h := m.Heartbeat; h != nil {
		if err := s.out.heartbeat(s.term.heartbeat(s, h)); err != nil {
			return err
		}
	}
	if m.ProbeReply != nil {
		s.probed.answer(m.ProbeReply.Nonce)
	}
	if len(m.Started) > 0 {
		s.term.started(s, m.Started)
	}
	for _, p := range m.Pages {
		s.pages.answer(p)
	}
	if m.Status != nil {
		s.term.setStatus(s, m.Status)
	}
	if len(m.Pruned) > 0 {
		s.pruned(m.Pruned)
	}
	for _, f := range m.Finished {
		s.finish(f)
	}
	return nil
}

// sendGrant sends a new lease to the worker. Leases are sent in the order of their numbers.
func (s *session) sendGrant(g *pb.Grant) {
	if fsm.LeaseID(g.Lease) <= s.through {
		return // the welcome has dealt with it
	}
	s.through = fsm.LeaseID(g.Lease)
	s.check(s.out.grant(g))
}

func (s *session) sendStop(stop *pb.Stop) { s.check(s.out.stop(stop)) }

// check ends the session when its outbox is full.
func (s *session) check(err error) {
	if err != nil {
		s.end(err)
	}
}

// inactive returns why the worker gets no jobs, or "" if it does. The term's lock is held.
func (s *session) inactive() string {
	switch {
	case s.silent.Load():
		return "is silent: it has missed heartbeats"
	case s.pool.pause != nil:
		return "waits: its pool " + s.pool.pause.Words()
	case s.member.pause != nil:
		return s.member.pause.Words()
	case s.status == nil:
		return "has not reported yet that it is ready"
	case s.status.Draining:
		return "is draining"
	case !s.status.Ready && s.status.Why != "":
		return "is not ready: " + s.status.Why
	case !s.status.Ready:
		return "is not ready"
	}
	return ""
}

// maxJobs is how many jobs the worker takes at a time; nil: as many as its slots allow. The term's
// lock is held.
func (s *session) maxJobs() *uint32 {
	if s.status == nil {
		return nil
	}
	return s.status.MaxJobs
}

// setStatus records whether a worker is ready; its slots count at once.
func (t *term) setStatus(s *session, status *pb.WorkerStatus) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s.status = status
	t.applyStatus(s)
}

// heartbeat compares the leases that a worker names with those that it was granted, and returns the answer.
func (t *term) heartbeat(s *session, h *pb.Heartbeat) *pb.HeartbeatAck {
	t.mu.Lock()
	defer t.mu.Unlock()
	s.disk = h.Disk
	if s.member.session == s {
		s.member.claim(h.Running, t.elapsed())
	}
	return &pb.HeartbeatAck{Seq: h.Seq, ReconnectWindowMs: t.crowd.window.Milliseconds(), Addresses: t.nodes}
}

// started records which leases a worker has begun to run.
func (t *term) started(s *session, leases []uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, id := range leases {
		t.began(s.member, id)
	}
}

// heardAgain ends a worker's silence.
func (t *term) heardAgain(s *session) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s.silent.Store(false)
	t.applyStatus(s)
}

func (t *term) applyStatus(s *session) {
	if s.member.session != s {
		return
	}
	inactive := s.inactive()
	if inactive != "" { // before a higher limit could get it a job
		s.pool.plan.SetInactive(s.name, inactive)
	}
	s.pool.plan.SetMaxJobs(s.name, s.maxJobs())
	s.pool.plan.SetInactive(s.name, inactive)
	t.notes.poke() // the loop proposes what was planned
}
