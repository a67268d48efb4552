package logview

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/weirbuild/weir/proto/logtime"
	"github.com/weirbuild/weir/proto/pb"
)

// Log is the log of one attempt. It is safe for concurrent use.
type Log struct {
	owner  *Logs
	key    key
	ctx    context.Context // ends when the log is dropped
	cancel context.CancelFunc

	viewers   int            // guarded by owner.mu, like idleTimer
	idleTimer *time.Timer    // runs retireIfIdle after the last viewer has left
	search    *failureSearch // also guarded by owner.mu

	mu       sync.Mutex
	index    index
	last     []byte // the last, partial block; append-only
	indexed  bool   // the first pass has reached the end of the log
	complete bool
	why      string // why the log is incomplete, or the cluster's note about a delay
	err      error
	changed  chan struct{} // closed at the next change

	sharedMu sync.Mutex
	shared   sharedRender // the last result of RenderShared
}

// State is a snapshot of a log's progress.
type State struct {
	Lines    int  // including a partial last line
	Open     bool // the last line is partial
	Bytes    int64
	Indexed  bool // everything the cluster had when the log was opened is indexed
	Complete bool // nothing will be added
	Why      string
	Err      error           // why the log cannot be read
	LastAt   int64           // when the last byte was written, in milliseconds since the epoch; 0 if unknown
	Changed  <-chan struct{} // closed at the next change
}

// State returns the log's current state.
func (lg *Log) State() State {
	lg.mu.Lock()
	defer lg.mu.Unlock()
	return State{
		Lines:    lg.index.lineCount(),
		Open:     lg.index.open,
		Bytes:    lg.index.size,
		Indexed:  lg.indexed,
		Complete: lg.complete,
		Why:      lg.why,
		Err:      lg.err,
		LastAt:   lg.index.timeAt(lg.index.size),
		Changed:  lg.changed,
	}
}

// Steps returns the steps that begin at or after a line.
func (lg *Log) Steps(from int) (steps []Step) {
	lg.mu.Lock()
	defer lg.mu.Unlock()
	for _, s := range lg.index.sections.steps {
		if s.Line >= from {
			s.At = lg.index.timeAt(s.offset)
			steps = append(steps, s)
		}
	}
	return steps
}

// FirstRedrawn returns a line number such that no earlier line has been overwritten since the log
// had the given size. ok is false if no line has been overwritten since then.
func (lg *Log) FirstRedrawn(size int64) (line int, ok bool) {
	lg.mu.Lock()
	defer lg.mu.Unlock()
	return lg.index.screen.FirstRedrawn(size)
}

// WaitIndexed waits until everything the cluster had when the log was opened is indexed, or ctx ends.
func (lg *Log) WaitIndexed(ctx context.Context) State {
	for {
		s := lg.State()
		if s.Indexed || s.Err != nil {
			return s
		}
		select {
		case <-s.Changed:
		case <-ctx.Done():
			return s
		}
	}
}

// followSource reads the existing log, then follows it as it grows.
func (lg *Log) followSource(ctx context.Context) {
	req := &pb.ReadLogRequest{Job: lg.key.job, Attempt: lg.key.attempt, Times: true}
	complete := false
	err := lg.key.source.Tail(ctx, req, func(d *pb.LogData) error {
		complete = d.Complete
		lg.appendData(d)
		return nil
	})
	lg.updateAndNotify(func() {
		lg.indexed = err == nil
		lg.why = "" // a running job's log is expected to be incomplete
		lg.setComplete(complete)
	})
	if err == nil && !complete {
		req.Offset = lg.State().Bytes
		req.Follow = true
		err = lg.key.source.Tail(ctx, req, func(d *pb.LogData) error {
			lg.appendData(d)
			return nil
		})
		lg.updateAndNotify(func() { lg.setComplete(err == nil) })
	}
	if err != nil {
		lg.updateAndNotify(func() { lg.err = fmt.Errorf("read the log: %w", err) })
	}
}

// setComplete records whether the log is complete. If so, its last block moves to the cache.
func (lg *Log) setComplete(complete bool) {
	lg.complete = complete
	if complete && len(lg.last) > 0 {
		lg.owner.cache.put(blockKey{lg, lg.index.size / blockSize}, lg.last)
		lg.last = nil
	}
}

func (lg *Log) updateAndNotify(f func()) {
	lg.mu.Lock()
	defer lg.mu.Unlock()
	f()
	close(lg.changed)
	lg.changed = make(chan struct{})
}

// appendData indexes and caches newly received data.
func (lg *Log) appendData(d *pb.LogData) {
	lg.updateAndNotify(func() {
		lg.why = d.Note
		if d.IncompleteWhy != "" {
			lg.why = d.IncompleteWhy
		}
		if marks, err := logtime.Decode(d.Times); err == nil {
			lg.index.marks = lg.index.marks.Merge(marks)
		}
		if len(d.Data) == 0 {
			return
		}
		lg.index.addBytes(d.Data)
		for data := d.Data; len(data) > 0; {
			n := min(len(data), blockSize-len(lg.last))
			lg.last = append(lg.last, data[:n]...)
			data = data[n:]
			if len(lg.last) == blockSize {
				lg.owner.cache.put(blockKey{lg, (lg.index.size-int64(len(data)))/blockSize - 1}, lg.last)
				lg.last = nil
			}
		}
	})
}

// errStop ends a Tail call once enough has been read.
var errStop = errors.New("stop reading")

// readBlock returns the bytes from offset to the end of its block. On a cache miss it fetches up to ahead
// blocks from the cluster.
func (lg *Log) readBlock(ctx context.Context, offset int64, ahead int) ([]byte, error) {
	at := blockKey{lg, offset / blockSize}
	lg.mu.Lock()
	last := lg.last
	size := lg.index.size
	lg.mu.Unlock()
	if offset >= size {
		return nil, nil
	}
	if at.block == size/blockSize && last != nil {
		return last[offset%blockSize:], nil
	}
	data := lg.owner.cache.get(at)
	if data == nil {
		name := fmt.Sprintf("%p %d", lg, at.block)
		got := lg.owner.fetching.DoChan(name, func() (any, error) {
			return lg.fetchBlocks(at.block, min(int64(ahead), (size-1)/blockSize-at.block+1))
		})
		select {
		case r := <-got:
			if r.Err != nil {
				return nil, r.Err
			}
			data = r.Val.([]byte)
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
	if offset%blockSize >= int64(len(data)) {
		return nil, fmt.Errorf("the log has shrunk: it now ends at byte %d", at.block*blockSize+int64(len(data)))
	}
	return data[offset%blockSize:], nil
}

// fetchBlocks reads blocks from the cluster, caches them and returns the first.
func (lg *Log) fetchBlocks(first, count int64) ([]byte, error) {
	ctx, cancel := context.WithTimeout(lg.owner.ctx, fetchTimeout)
	defer cancel()
	var found, last []byte
	n := first
	keep := func() {
		if n == first {
			found = last
		}
		lg.owner.cache.put(blockKey{lg, n}, last)
		n++
		last = nil
	}
	request := &pb.ReadLogRequest{Job: lg.key.job, Attempt: lg.key.attempt, Offset: first * blockSize}
	err := lg.key.source.Tail(ctx, request, func(d *pb.LogData) error {
		for data := d.Data; len(data) > 0; {
			part := min(len(data), blockSize-len(last))
			last = append(last, data[:part]...)
			data = data[part:]
			if len(last) == blockSize {
				keep()
				if n == first+count {
					return errStop
				}
			}
		}
		return nil
	})
	if err != nil && !errors.Is(err, errStop) {
		return nil, fmt.Errorf("read the log: %w", err)
	}
	if len(last) > 0 && n == first { // the end of a complete log
		found = last
		lg.owner.cache.put(blockKey{lg, n}, last)
	}
	return found, nil
}

// RenderShared calls render to encode the lines starting at from, and returns the data and the next line to
// send. It caches the last result, so viewers at the same position share one rendering.
func (lg *Log) RenderShared(from int, now State, render func() ([]byte, int, error)) (data []byte, next int, err error) {
	lg.sharedMu.Lock()
	defer lg.sharedMu.Unlock()
	s := lg.shared
	isSameState := s.size == now.Bytes && s.complete == now.Complete && s.why == now.Why
	if s.data != nil && s.from == from && isSameState {
		return s.data, s.next, nil
	}
	if data, next, err = render(); err == nil {
		lg.shared = sharedRender{from, next, now.Bytes, now.Complete, now.Why, data}
	}
	return data, next, err
}

type sharedRender struct {
	from, next int
	size       int64
	complete   bool
	why        string
	data       []byte
}
