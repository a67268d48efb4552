package gateway

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/weirbuild/weir/cli/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// chunk is how much of a log one answer holds at most, in bytes.
const chunk = 64 << 10

// buildLog is a job's log as one text: that of each attempt, with a line between them. It
// keeps where they begin, and no log.
type buildLog struct {
	build *build

	mu     sync.Mutex
	pieces []piece
	reader *reader // at the place where the client will probably go on; nil: none
}

// piece is a part of the whole: an attempt's log, or a line of ours.
type piece struct {
	from    int64
	end     int64 // -1: not known yet
	text    string
	attempt uint32
}

func newLog(b *build) *buildLog { return &buildLog{build: b} }

// read returns what follows start, waiting for it if need be. Nothing means that the log ends
// there. A negative start counts from the end.
func (l *buildLog) read(ctx context.Context, start int64) (data []byte, next int64, err error) {
	if start < 0 {
		if start, err = l.fromEnd(ctx, start); err != nil {
			return nil, 0, err
		}
	}
	for {
		p, err := l.pieceAt(ctx, start)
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

// pieceAt finds the piece that holds an offset. It waits for the next attempt where the last
// one has ended. nil: the job is over, and so is its log.
func (l *buildLog) pieceAt(ctx context.Context, offset int64) (*piece, error) {
	for {
		l.mu.Lock()
		i := slices.IndexFunc(l.pieces, func(p piece) bool { return offset >= p.from && (p.end < 0 || offset < p.end) })
		var found *piece
		last := uint32(0)
		if i >= 0 {
			found = new(l.pieces[i])
		}
		if n := len(l.pieces); n > 0 {
			last = l.pieces[n-1].attempt
		}
		l.mu.Unlock()
		if found != nil {
			return found, nil
		}
		j, err := l.build.await(ctx, func(j *pb.Job) bool { return latest(j) > last })
		if err != nil {
			return nil, err
		}
		if latest(j) <= last {
			return nil, nil
		}
		l.extend(j, last)
	}
}

func latest(j *pb.Job) uint32 {
	if len(j.Attempts) == 0 {
		return 0
	}
	return j.Attempts[len(j.Attempts)-1].Number
}

// extend adds the attempt after last.
func (l *buildLog) extend(j *pb.Job, last uint32) {
	l.mu.Lock()
	defer l.mu.Unlock()
	at := int64(0)
	if n := len(l.pieces); n > 0 {
		if l.pieces[n-1].attempt != last { // another reader was faster
			return
		}
		at = l.pieces[n-1].end
	}
	for i, a := range j.Attempts {
		if a.Number <= last {
			continue
		}
		if i > 0 && at > 0 {
			was := j.Attempts[i-1]
			text := fmt.Sprintf("\n[attempt %d on %s ended: %s%s; attempt %d runs on %s]\n", was.Number, was.Worker, ui.Outcome(was.Outcome), ui.Why(was.Outcome), a.Number, a.Worker)
			l.pieces = append(l.pieces, piece{from: at, end: at + int64(len(text)), text: text})
			at += int64(len(text))
		}
		l.pieces = append(l.pieces, piece{from: at, end: -1, attempt: a.Number})
		return
	}
}

// end notes where an attempt's log ends. What comes later, from a worker that was lost, is
// left out.
func (l *buildLog) end(attempt uint32, at int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	i := slices.IndexFunc(l.pieces, func(p piece) bool { return p.attempt == attempt })
	if l.pieces[i].end < 0 {
		l.pieces[i].end = at
	}
}

// fromEnd turns an offset from the end, as it is now, into one from the beginning.
func (l *buildLog) fromEnd(ctx context.Context, back int64) (int64, error) {
	for at := int64(0); ; {
		j, _, err := l.build.now()
		if err != nil {
			return 0, err
		}
		if j == nil || latest(j) == 0 {
			return 0, nil
		}
		p, err := l.pieceAt(ctx, at)
		switch {
		case err != nil:
			return 0, err
		case p == nil:
			return max(0, at+back), nil
		case p.end >= 0:
			at = p.end
			continue
		}
		size, err := l.size(ctx, p.attempt)
		if err != nil || p.attempt == latest(j) {
			return max(0, p.from+size+back), err
		}
		l.end(p.attempt, p.from+size)
	}
}

// size is how long an attempt's log is now.
func (l *buildLog) size(ctx context.Context, attempt uint32) (int64, error) {
	size, err := l.build.logSize(ctx, attempt)
	if !l.build.maySend(attempt, size > 0) {
		return 0, nil
	}
	return size, err
}

// logSize is how much of an attempt's log the cluster has now.
func (b *build) logSize(ctx context.Context, attempt uint32) (size int64, err error) {
	err = b.account.client.Tail(ctx, &pb.ReadLogRequest{Job: b.id, Attempt: attempt, Offset: -1}, func(d *pb.LogData) error {
		size = d.Offset + int64(len(d.Data))
		return nil
	})
	return size, err
}

// readAttempt reads on in an attempt's log. Nothing means that the caller must look for the
// piece again.
func (l *buildLog) readAttempt(ctx context.Context, p *piece, offset int64) ([]byte, error) {
	r := l.take(p.attempt, offset-p.from)
	data, over, err := r.next(ctx)
	if !l.build.maySend(p.attempt, len(data) > 0) {
		r.close()
		l.end(p.attempt, p.from)
		return nil, err
	}
	if p.end >= 0 {
		data = data[:min(int64(len(data)), p.end-offset)]
	}
	if err != nil || over {
		r.close()
	} else {
		l.putBack(r)
	}
	if over && err == nil {
		err = l.findEnd(ctx, p, r)
	}
	return data, err
}

// findEnd asks where a log ends once a reader gets no more of it. The reader may have begun
// beyond the end, or have given up on a cluster that was slow.
func (l *buildLog) findEnd(ctx context.Context, p *piece, r *reader) error {
	size, err := l.size(ctx, p.attempt)
	switch {
	case err != nil && !client.Refused(err):
		return err
	case size > r.offset: // there is more
	case p.end >= 0:
		return fmt.Errorf("the cluster no longer has the log of attempt %d of job %d", p.attempt, l.build.id)
	case err != nil || r.offset > r.first:
		l.end(p.attempt, p.from+r.offset)
	default:
		l.end(p.attempt, p.from+size)
	}
	return nil
}

func (l *buildLog) take(attempt uint32, offset int64) *reader {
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

func (l *buildLog) putBack(r *reader) {
	l.mu.Lock()
	r, l.reader = l.reader, r
	l.mu.Unlock()
	r.close()
}

// close ends the reading.
func (l *buildLog) close() { l.putBack(nil) }

// reader reads an attempt's log from an offset on.
type reader struct {
	build   *build
	attempt uint32
	first   int64 // the offset at which it began
	offset  int64
	rest    []byte
	data    chan []byte
	failed  error // once data is closed
	stop    context.CancelFunc
}

func newReader(b *build, attempt uint32, offset int64) *reader {
	ctx, stop := context.WithCancel(b.account.gateway.ctx)
	r := &reader{build: b, attempt: attempt, first: offset, offset: offset, data: make(chan []byte, 2), stop: stop}
	b.account.gateway.work.Go(func() {
		defer close(r.data)
		r.failed = b.account.client.Tail(ctx, &pb.ReadLogRequest{Job: b.id, Attempt: attempt, Offset: offset, Follow: true}, func(d *pb.LogData) error {
			if len(d.Data) == 0 {
				return nil
			}
			select {
			case r.data <- slices.Clone(d.Data):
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

// next returns what comes next. The log is over at its end, and where a lost worker has
// the rest.
func (r *reader) next(ctx context.Context) (data []byte, over bool, err error) {
	for len(r.rest) == 0 {
		j, news, _ := r.build.now()
		if !r.build.maySend(r.attempt, false) {
			return nil, true, nil
		}
		select {
		case more, ok := <-r.data:
			if !ok && client.Refused(r.failed) {
				return nil, true, nil // it has expired, or was never there
			}
			if !ok {
				return nil, r.failed == nil, r.failed
			}
			r.rest = more
		case <-news:
		case <-after(silence(j, r.attempt)):
			return nil, true, nil
		case <-ctx.Done():
			return nil, false, context.Cause(ctx)
		}
	}
	n := min(len(r.rest), chunk)
	data, r.rest = r.rest[:n], r.rest[n:]
	r.offset += int64(n)
	return data, false, nil
}

// silence is how long nothing may come of an attempt's log. 0: as long as it likes.
func silence(j *pb.Job, attempt uint32) time.Duration {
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

func after(d time.Duration) <-chan time.Time {
	if d == 0 {
		return nil
	}
	return time.After(d)
}
