package gateway

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// OCluster's clients read one log for each job, by offset, but weir has one log for each attempt. This file
// joins those logs into one text. Only the last segment of that text can grow. Once the end of a segment is
// recorded, it never moves, so an offset always means the same byte.
//
// With FailLostBuilds, the log of a lost attempt may be withheld: the client gets none of it, and its segment
// is empty.

// maxChunkBytes is the most log data in one response.
const maxChunkBytes = 64 << 10

// buildLog presents a job's log as one text: the logs of its attempts, with a separator line between
// them. It stores only their offsets, not their content.
type buildLog struct {
	build *build

	mu       sync.Mutex
	segments []logSegment
	reader   *reader // positioned where the client will probably read next; may be nil
}

// logSegment is a part of a buildLog: an attempt's log or a separator line.
type logSegment struct {
	from    int64
	end     int64  // -1: not known yet
	text    string // the separator line; empty for an attempt's log
	attempt uint32 // 0 for a separator line
}

func newLog(b *build) *buildLog { return &buildLog{build: b} }

// read returns the data at offset start, waiting for it if necessary. Empty data means the end of the
// log. A negative start counts from the end.
func (l *buildLog) read(ctx context.Context, start int64) (data []byte, next int64, err error) {
	if start < 0 {
		if start, err = l.resolveNegativeOffset(ctx, start); err != nil {
			return nil, 0, err
		}
	}
	for {
		p, err := l.segmentAt(ctx, start)
		if err != nil || p == nil {
			return nil, start, err
		}
		if p.text != "" {
			return []byte(p.text[start-p.from:]), p.end, nil
		}
		data, err := l.readAttempt(ctx, p, start)
		if err != nil {
			return nil, 0, err
		}
		if len(data) > 0 {
			return data, start + int64(len(data)), nil
		}
	}
}

// segmentAt returns the segment that contains an offset. If the offset is past the last attempt, it
// waits for the next attempt, or returns nil if the job has finished.
func (l *buildLog) segmentAt(ctx context.Context, offset int64) (*logSegment, error) {
	for {
		l.mu.Lock()
		i := slices.IndexFunc(l.segments, func(p logSegment) bool { return offset >= p.from && (p.end < 0 || offset < p.end) })
		var found *logSegment
		last := uint32(0)
		if i >= 0 {
			found = new(l.segments[i])
		}
		if n := len(l.segments); n > 0 {
			last = l.segments[n-1].attempt
		}
		l.mu.Unlock()
		if found != nil {
			return found, nil
		}
		j, err := l.build.waitUntil(ctx, func(j *pb.Job) bool { return latestAttempt(j) > last })
		if err != nil {
			return nil, err
		}
		if latestAttempt(j) <= last {
			return nil, nil
		}
		l.appendNextAttempt(j, last)
	}
}

func latestAttempt(j *pb.Job) uint32 {
	if len(j.Attempts) == 0 {
		return 0
	}
	return j.Attempts[len(j.Attempts)-1].Number
}

// appendNextAttempt adds the attempt after last.
func (l *buildLog) appendNextAttempt(j *pb.Job, last uint32) {
	l.mu.Lock()
	defer l.mu.Unlock()
	at := int64(0)
	if n := len(l.segments); n > 0 {
		if l.segments[n-1].attempt != last { // another reader has already added the attempt
			return
		}
		at = l.segments[n-1].end
	}
	for i, a := range j.Attempts {
		if a.Number <= last {
			continue
		}
		if i > 0 && at > 0 {
			was := j.Attempts[i-1]
			text := fmt.Sprintf("\n[attempt %d on %s ended: %s%s; attempt %d runs on %s]\n", was.Number,
				was.Worker, ui.Outcome(was.Outcome), ui.Why(was.Outcome), a.Number, a.Worker)
			l.segments = append(l.segments, logSegment{from: at, end: at + int64(len(text)), text: text})
			at += int64(len(text))
		}
		l.segments = append(l.segments, logSegment{from: at, end: -1, attempt: a.Number})
		return
	}
}

// setAttemptEnd records where an attempt's log ends. Data that a lost worker sends later is omitted.
func (l *buildLog) setAttemptEnd(attempt uint32, at int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	i := slices.IndexFunc(l.segments, func(p logSegment) bool { return p.attempt == attempt })
	if l.segments[i].end < 0 {
		l.segments[i].end = at
	}
}

// resolveNegativeOffset converts an offset from the log's current end to one from its start.
func (l *buildLog) resolveNegativeOffset(ctx context.Context, back int64) (int64, error) {
	for at := int64(0); ; {
		j, _, err := l.build.currentState()
		if err != nil {
			return 0, err
		}
		if j == nil || latestAttempt(j) == 0 {
			return 0, nil
		}
		p, err := l.segmentAt(ctx, at)
		switch {
		case err != nil:
			return 0, err
		case p == nil:
			return max(0, at+back), nil
		case p.end >= 0:
			at = p.end
			continue
		}
		size, err := l.attemptSize(ctx, p.attempt)
		if err != nil || p.attempt == latestAttempt(j) {
			return max(0, p.from+size+back), err
		}
		l.setAttemptEnd(p.attempt, p.from+size)
	}
}

// attemptSize returns the current size of an attempt's log, or 0 if the log is withheld.
func (l *buildLog) attemptSize(ctx context.Context, attempt uint32) (int64, error) {
	size, err := l.build.logSize(ctx, attempt)
	if !l.build.maySend(attempt, size > 0) {
		return 0, nil
	}
	return size, err
}

// logSize returns how many bytes of an attempt's log the cluster has.
func (b *build) logSize(ctx context.Context, attempt uint32) (size int64, err error) {
	err = b.account.client.Tail(ctx, &pb.ReadLogRequest{Job: b.id, Attempt: attempt, Offset: -1}, func(d *pb.LogData) error {
		size = d.Offset + int64(len(d.Data))
		return nil
	})
	return size, err
}

// readAttempt reads from an attempt's log. If it returns no data, the caller must look up the segment
// again.
func (l *buildLog) readAttempt(ctx context.Context, p *logSegment, offset int64) ([]byte, error) {
	r := l.takeReader(p.attempt, offset-p.from)
	data, over, err := r.nextChunk(ctx)
	if !l.build.maySend(p.attempt, len(data) > 0) {
		r.close()
		return nil, l.skipWithheld(ctx, p)
	}
	if p.end >= 0 {
		data = data[:min(int64(len(data)), p.end-offset)]
	}
	if err != nil || over {
		r.close()
	} else {
		l.cacheReader(r)
	}
	if over && err == nil {
		err = l.endSegment(ctx, p, r)
	}
	return data, err
}

// skipWithheld ends the segment of a withheld attempt, unless its result arrives after all.
func (l *buildLog) skipWithheld(ctx context.Context, p *logSegment) error {
	_, err := l.build.awaitAttemptEnd(ctx, p.attempt)
	if err == nil && !l.build.maySend(p.attempt, false) {
		l.setAttemptEnd(p.attempt, p.from)
	}
	return err
}

// endSegment handles a reader that has run out of data. The log of a successful attempt may end early
// only if the client's result then fails.
func (l *buildLog) endSegment(ctx context.Context, p *logSegment, r *reader) error {
	j, err := l.build.awaitAttemptEnd(ctx, p.attempt)
	if err != nil {
		return err
	}
	isBeyondEnd := client.Reason(r.ended) == reason.Invalid && r.offset == r.first
	switch {
	case !hasSucceededIn(j, p.attempt), isBeyondEnd:
		return l.findEnd(ctx, p, r)
	case r.ended != nil:
		missing := r.ended
		if !isIncomplete(missing) {
			missing = &incompleteLogError{client.Message(missing)}
		}
		if l.build.verdict.decide(missing) == nil || p.end >= 0 { // too late to fail the result, or to move the end
			return missing
		}
	case r.first == 0:
		_ = l.build.verdict.decide(nil) // the result reports an earlier finding
	}
	l.setAttemptEnd(p.attempt, p.from+r.offset)
	return nil
}

// findEnd asks the cluster for a log's size after a reader has run out of data. The reader may have
// started past the end, or timed out on a slow cluster.
func (l *buildLog) findEnd(ctx context.Context, p *logSegment, r *reader) error {
	size, err := l.attemptSize(ctx, p.attempt)
	switch {
	case err != nil && !client.Refused(err):
		return err
	case size > r.offset: // the log has more data
	case p.end >= 0:
		return fmt.Errorf("the cluster no longer has the log of attempt %d of job %d", p.attempt, l.build.id)
	case err != nil || r.offset > r.first:
		l.setAttemptEnd(p.attempt, p.from+r.offset)
	default:
		l.setAttemptEnd(p.attempt, p.from+size)
	}
	return nil
}

func (l *buildLog) takeReader(attempt uint32, offset int64) *reader {
	l.mu.Lock()
	r := l.reader
	l.reader = nil
	l.mu.Unlock()
	if r != nil && r.attempt == attempt && r.offset == offset {
		return r
	}
	r.close()
	return newReader(l.build, attempt, offset)
}

func (l *buildLog) cacheReader(r *reader) {
	l.mu.Lock()
	r, l.reader = l.reader, r
	l.mu.Unlock()
	r.close()
}

// close stops the cached reader.
func (l *buildLog) close() { l.cacheReader(nil) }

// reader streams an attempt's log, starting at an offset.
type reader struct {
	build   *build
	attempt uint32
	first   int64 // the offset at which it began
	offset  int64
	rest    []byte // received data that nextChunk has not returned yet
	data    chan []byte
	failed  error // valid once data is closed
	ended   error // why the log is over for nextChunk; nil: it is whole
	stop    context.CancelFunc
}

func newReader(b *build, attempt uint32, offset int64) *reader {
	ctx, stop := context.WithCancel(b.account.gateway.ctx)
	r := &reader{build: b, attempt: attempt, first: offset, offset: offset, data: make(chan []byte, 2), stop: stop}
	b.account.gateway.work.Go(func() {
		defer close(r.data)
		r.failed = b.followLog(ctx, attempt, offset, func(data []byte) error {
			select {
			case r.data <- slices.Clone(data):
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		})
	})
	return r
}

func (r *reader) close() {
	if r != nil {
		r.stop()
	}
}

// nextChunk returns the next chunk. over is true at the end of the log, and also if the rest is on a
// lost worker.
func (r *reader) nextChunk(ctx context.Context) (data []byte, over bool, err error) {
	for len(r.rest) == 0 {
		j, news, _ := r.build.currentState()
		if !r.build.maySend(r.attempt, false) {
			return nil, false, nil
		}
		select {
		case more, ok := <-r.data:
			if !ok && (client.Refused(r.failed) || isIncomplete(r.failed)) { // refused: the log has expired or never existed
				r.ended = r.failed
				return nil, true, nil
			}
			if !ok {
				return nil, r.failed == nil, r.failed
			}
			r.rest = more
		case <-news:
		case <-optionalTimer(logIdleTimeout(j, r.attempt)):
			r.ended = &incompleteLogError{"its worker is silent"}
			return nil, true, nil
		case <-ctx.Done():
			return nil, false, context.Cause(ctx)
		}
	}
	n := min(len(r.rest), maxChunkBytes)
	data, r.rest = r.rest[:n], r.rest[n:]
	r.offset += int64(n)
	return data, false, nil
}

// logIdleTimeout returns how long to wait for more of an attempt's log; 0 means no limit.
func logIdleTimeout(j *pb.Job, attempt uint32) time.Duration {
	if mayHaveResult(j, attempt) {
		return 0 // followLog decides
	}
	for _, a := range j.GetAttempts() {
		if a.Number != attempt || a.Outcome == nil {
			continue
		}
		switch a.Outcome.Kind {
		case pb.OutcomeKind_OUTCOME_WORKER_LOST, pb.OutcomeKind_OUTCOME_WORKER_REVOKED, pb.OutcomeKind_OUTCOME_EVICTED:
			return 2 * time.Second
		}
		return 15 * time.Second
	}
	return 0
}

func optionalTimer(d time.Duration) <-chan time.Time {
	if d == 0 {
		return nil
	}
	return time.After(d)
}
