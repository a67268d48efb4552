package buildlog

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/logpack"
	"github.com/weirbuild/weir/proto/logtime"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
)

const (
	readBytes = 256 << 10 // most log bytes in one message to a reader
	// followWait is how long a read with Follow waits for a leader, or for a holder of the log,
	// without getting a byte. The read then fails, so that the caller can ask another node.
	followWait = 5 * time.Second
	// readWait is like followWait, for a read without Follow. It is shorter because the caller must
	// learn within 5 s, from any node, why there is no answer.
	readWait   = 2500 * time.Millisecond
	retryDelay = 100 * time.Millisecond // between two tries
)

// Read sends an attempt's log from the request's offset. It reads from this node's store if the
// node has all of a complete log or is the leader, and otherwise from another node. With Follow it
// waits for more until the log is complete, or until nobody can send the rest. The last message has
// Complete or IncompleteWhy set. If Read ends without such a message, or with an error, the caller
// should resume at the same offset, on any node.
func (s *Service) Read(ctx context.Context, req *pb.ReadLogRequest, send func(*pb.LogData) error) error {
	if req.Local {
		return s.readStored(ctx, req, send)
	}
	wake, leave := s.hub.addReader(req.Job)
	defer leave()
	r := &reader{
		Service: s, job: fsm.JobID(req.Job), attempt: fsm.AttemptNo(req.Attempt), offset: req.Offset,
		follow: req.Follow, stale: req.Stale, passedOn: req.PassedOn, acceptsPacked: req.Packed, wantsTimes: req.Times,
		to: send, wake: wake,
	}
	for {
		if done, err := r.readNextSource(ctx); done || err != nil {
			return err
		}
	}
}

// readStored sends what this node stores, for another node to copy.
func (s *Service) readStored(ctx context.Context, req *pb.ReadLogRequest, send func(*pb.LogData) error) error {
	r := &reader{
		Service:       s,
		job:           fsm.JobID(req.Job),
		attempt:       fsm.AttemptNo(req.Attempt),
		offset:        max(req.Offset, 0),
		acceptsPacked: req.Packed,
		to:            send,
	}
	info, ok := s.Disk.Stat(r.logKey())
	if !ok || info.Expired {
		return &fsm.Refusal{Kind: fsm.NotFound, Message: fmt.Sprintf("node %s has no part of the %s", s.nodeName(s.Self), logName(r.logKey()))}
	}
	return r.sendStored(ctx, info.Size)
}

// reader holds the state of one call of Read.
type reader struct {
	*Service
	job           fsm.JobID
	attempt       fsm.AttemptNo // 0: not chosen yet
	lease         uint64        // the attempt's lease
	offset        int64         // offset of the next byte; negative: from the end
	follow        bool
	stale         bool // this node may serve a running attempt's log from its own copy
	passedOn      bool // another node has forwarded the call, so it is not forwarded again
	acceptsPacked bool // the client accepts compressed data
	wantsTimes    bool
	marks         logtime.Marks // times of the next bytes to send; nil unless wantsTimes

	// recent returns the packed piece at an offset from memory, and its unpacked size. It may be nil.
	recent        func(offset int64) (packed []byte, n int64)
	to            func(*pb.LogData) error
	wake          chan struct{} // signalled when the job changes in the state
	lastSentAt    time.Time     // when the last byte was sent
	unservedSince time.Time     // when the current wait for a source began; zero while a node serves the log
	noted         bool          // the reader has been told about the pause
	endSeenAt     time.Time     // when the reader saw that the attempt had ended; zero until then
}

func (r *reader) logKey() store.Key { return keyOf(r.job, r.attempt) }

func (r *reader) sendMessage(d *pb.LogData) error {
	d.Lease = r.lease
	return r.to(d)
}

// readNextSource reads as far as the current source goes. done means that the reader has had the last
// message.
func (r *reader) readNextSource(ctx context.Context) (done bool, err error) {
	j, err := r.findJob()
	if err != nil && r.currentTerm() == nil { // a follower may not know yet a job that was just submitted
		r.catchUp(ctx)
		j, err = r.findJob()
	}
	if err != nil {
		return true, err
	}
	a, ok := j.Attempt(r.attempt)
	if !ok {
		return r.noAttempt(ctx, j)
	}
	r.attempt = a.No
	r.lease = uint64(a.Lease)
	switch {
	case a.Log.GetExpired():
		return true, r.expiredError()
	case a.Log != nil:
		return r.readComplete(ctx, a.Log)
	}
	if t := r.currentTerm(); t != nil {
		return r.readLive(ctx, t, j.Pool, a)
	}
	r.marks = nil
	if r.stale && a.Outcome == nil && !r.needsLeaderForTimes() {
		// Once the attempt has ended, only the leader knows whether the rest of the log will come.
		return r.readOwnCopy(ctx)
	}
	return r.readFromLeader(ctx)
}

func (r *reader) findJob() (j *fsm.Job, err error) {
	r.Store.View(func(st *fsm.State) { j, err = st.Job(r.job) })
	return j, err
}

// catchUp waits briefly for this node to catch up with its leader.
func (r *reader) catchUp(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, readWait)
	defer cancel()
	_ = r.Store.Node().CatchUp(ctx) // without a leader, use the local state as it is
}

// expiredError returns the error for a log that no node has any more.
func (r *reader) expiredError() error {
	why := "the %s has expired: it was removed to stay within --log-budget, or lost with the nodes that had it"
	if r.predatesRestore() {
		why = "log not restored: the %s is from before the cluster was restored from a snapshot or recovered, and no node has it"
	}
	return &fsm.Refusal{Kind: fsm.Expired, Message: fmt.Sprintf(why, logName(r.logKey()))}
}

// predatesRestore reports whether the attempt is from before the state was restored from a backup.
func (r *reader) predatesRestore() (before bool) {
	r.Store.View(func(st *fsm.State) {
		if j, err := st.Job(r.job); err == nil {
			a, ok := j.Attempt(r.attempt)
			before = ok && st.BeforeRestore(a.Lease)
		}
	})
	return before
}

// noAttempt answers for a job that lacks the requested attempt.
func (r *reader) noAttempt(ctx context.Context, j *fsm.Job) (done bool, err error) {
	last := j.Last()
	switch {
	case last != nil && r.attempt < last.No:
		return true, &fsm.Refusal{
			Kind:    fsm.Expired,
			Message: fmt.Sprintf("attempt %d of job %d was removed: only the newest %d are kept", r.attempt, j.ID, fsm.MaxAttempts),
		}
	case r.passedOn: // The forwarding node knows the attempt, so this node's state is behind.
		return true, unavailableError("node %s does not know attempt %d of job %d yet", r.nodeName(r.Self), r.attempt, j.ID)
	case last != nil && (!r.follow || !j.Waiting()):
		return true, &fsm.Refusal{
			Kind:    fsm.NotFound,
			Message: fmt.Sprintf("job %d has no attempt %d; the newest is %d", j.ID, r.attempt, last.No),
		}
	case j.State == pb.JobState_JOB_STATE_SETTLED:
		return true, r.sendIncomplete("job %d never ran, so it has no log", j.ID)
	case !r.follow:
		return true, r.sendIncomplete("job %d has not started, so it has no log yet: it waits in pool %s", j.ID, j.Pool)
	}
	if err := r.sendNote("job %d waits in pool %s: `weir job explain %d` says why", j.ID, j.Pool, j.ID); err != nil {
		return true, err
	}
	select {
	case <-ctx.Done():
		return true, context.Cause(ctx)
	case <-r.wake:
		return false, nil
	}
}

// readComplete reads a complete log, from this node or from another node.
func (r *reader) readComplete(ctx context.Context, log *pb.LogInfo) (done bool, err error) {
	if err := r.resolveOffset(log.Bytes, true); err != nil {
		return true, err
	}
	if r.hasWholeLog(r.logKey(), log) {
		r.useTimes(log.Times)
		err := r.sendStored(ctx, log.Bytes)
		if err == nil {
			return true, r.sendMessage(&pb.LogData{
				Attempt:  uint32(r.attempt),
				Offset:   r.offset,
				Complete: true,
				Loss:     log.Loss,
				Times:    r.marks.Encode(),
			})
		}
		if !isLogMissing(err) {
			return true, err
		}
		r.Logger.Warn("cannot read a stored log", "job", r.job, "attempt", r.attempt, "error", err)
	}
	if r.passedOn {
		return true, unavailableError("node %s has no full copy of the %s", r.nodeName(r.Self), logName(r.logKey()))
	}
	return r.readFromHolders(ctx, log)
}

// resolveOffset converts an offset from the end into one from the beginning.
func (r *reader) resolveOffset(size int64, final bool) error {
	if r.offset < 0 {
		r.offset = max(0, size+r.offset)
	}
	if final && r.offset > size {
		return &fsm.Refusal{
			Kind:    fsm.Invalid,
			Message: fmt.Sprintf("offset %d is beyond the end: the %s has %d bytes", r.offset, logName(r.logKey()), size),
		}
	}
	return nil
}

// sendStored sends what this node's store has, up to end.
func (r *reader) sendStored(ctx context.Context, end int64) error {
	for r.offset < end {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if packed, n := r.asPacked(end); packed != nil {
			if err := r.sendBytes(nil, packed, n); err != nil {
				return err
			}
			continue
		}
		buf := make([]byte, min(end-r.offset, readBytes))
		n, err := r.Disk.ReadAt(r.logKey(), buf, r.offset)
		if n > 0 {
			if err := r.sendPlain(buf[:n]); err != nil {
				return err
			}
			continue
		}
		if err == nil || errors.Is(err, io.EOF) {
			err = store.ErrNotFound // the log was dropped during the read
		}
		return fmt.Errorf("read the %s: %w", logName(r.logKey()), err)
	}
	return nil
}

// asPacked returns the packed piece at the reader's offset, from memory or from the store. It
// returns nil if there is none, or if the reader does not accept packed data.
func (r *reader) asPacked(end int64) (packed []byte, n int64) {
	if !r.acceptsPacked {
		return nil, 0
	}
	if r.recent != nil {
		packed, n = r.recent(r.offset)
	}
	if packed == nil {
		packed, n, _ = r.Disk.PackedAt(r.logKey(), r.offset) // ReadAt reports any error
	}
	if r.offset+n > end {
		return nil, 0
	}
	return packed, n
}

func (r *reader) sendPlain(data []byte) error {
	if r.acceptsPacked {
		if packed := logpack.Pack(data); packed != nil {
			return r.sendBytes(nil, packed, int64(len(data)))
		}
	}
	return r.sendBytes(data, nil, int64(len(data)))
}

// sendBytes sends n bytes of the log, plain or packed.
func (r *reader) sendBytes(data, packed []byte, n int64) error {
	err := r.sendMessage(&pb.LogData{
		Attempt: uint32(r.attempt),
		Offset:  r.offset,
		Data:    data,
		Packed:  packed,
		Times:   r.marks.Covering(r.offset, n).Encode(),
	})
	r.offset += n
	r.lastSentAt = time.Now()
	r.unservedSince = time.Time{}
	r.noted = false
	r.metrics.out.Add(float64(n))
	return err
}

func (r *reader) sendIncomplete(format string, args ...any) error {
	return r.sendMessage(&pb.LogData{Attempt: uint32(r.attempt), Offset: max(r.offset, 0), IncompleteWhy: fmt.Sprintf(format, args...)})
}

// sendNote tells the reader once why the log pauses.
func (r *reader) sendNote(format string, args ...any) error {
	if r.noted || !r.follow {
		return nil
	}
	r.noted = true
	return r.sendMessage(&pb.LogData{Attempt: uint32(r.attempt), Offset: max(r.offset, 0), Note: fmt.Sprintf(format, args...)})
}

// waitToRetry pauses before another try. It returns cause instead if no node has served the log for
// too long.
func (r *reader) waitToRetry(ctx context.Context, cause error) error {
	if r.unservedSince.IsZero() {
		r.unservedSince = time.Now()
	}
	if waited := time.Since(r.unservedSince); waited > followWait || (!r.follow && waited > readWait) {
		return cause
	}
	if time.Since(r.unservedSince) > time.Second {
		note := "waiting for the rest of the log: " + cause.Error()
		if _, hasLeader := r.Leader(); !hasLeader || errors.Is(cause, raftnode.ErrNotLeader) {
			note = "waiting for the cluster's leader, to read the rest of the log"
		}
		if err := r.sendNote("%s", note); err != nil {
			return err
		}
	}
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-r.wake:
	case <-time.After(retryDelay):
	}
	return nil
}

// readFromLeader reads an incomplete log from the leader.
func (r *reader) readFromLeader(ctx context.Context) (done bool, err error) {
	if r.passedOn {
		return true, raftnode.ErrNotLeader
	}
	leader, ok := r.Leader()
	if !ok || leader.ID == r.Self {
		return false, r.waitToRetry(ctx, fmt.Errorf("%w, and it knows no leader to ask for the %s", raftnode.ErrNotLeader, logName(r.logKey())))
	}
	led, stop := r.WhileLed(ctx, leader.ID)
	done, err = r.proxyFrom(led, leader.ID, false)
	if cause := context.Cause(led); !done && errors.Is(cause, raftnode.ErrNotLeader) {
		err = cause
	}
	stop()
	if done || ctx.Err() != nil {
		return true, err
	}
	// The leader's error is not wrapped: its code would reach the client, for which "not found" is final.
	return false, r.waitToRetry(ctx,
		fmt.Errorf("%w: the leader, node %s, does not send the %s: %s", raftnode.ErrNotLeader,
			leader.Name, logName(r.logKey()), client.Brief(err)))
}
