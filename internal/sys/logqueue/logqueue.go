// Package logqueue keeps a daemon running while nothing reads its log. Daemons log while they hold
// locks, so a write that waits for a full pipe would stop all their work.
package logqueue

import (
	"bytes"
	"io"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
)

const (
	// MaxBytes is how far the reader may fall behind before lines are dropped.
	MaxBytes = 8 << 20

	flushTimeout = 2 * time.Second
)

// DroppedLines counts for the whole process, which has one standard error.
var DroppedLines = prometheus.NewCounter(prometheus.CounterOpts{
	Name: "weir_stderr_dropped_lines_total",
	Help: "Lines of the process's own log that were dropped because their reader was too far behind, or had ended.",
})

// Queue is a writer that never waits. Each write is one line, which is passed on or dropped as a whole.
type Queue struct {
	out     io.Writer
	notices hclog.Logger // writes directly to out

	mu      sync.Mutex
	lines   []queuedLine  // the first one is being written
	bytes   int           // the size of lines
	drained chan struct{} // closed when all lines are written; nil while the queue is idle
}

type queuedLine struct {
	text         []byte
	droppedAfter int // how many lines are missing between this one and the next
}

// New returns a queue in front of out. It reports dropped lines with a logger from newLogger, so that
// the report has the format of the other lines.
func New(out io.Writer, newLogger func(io.Writer) hclog.Logger) *Queue {
	return &Queue{out: out, notices: newLogger(out)}
}

// Write queues a line, or drops it if the queue is full. It never fails.
func (q *Queue) Write(line []byte) (int, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.bytes >= MaxBytes {
		q.lines[len(q.lines)-1].droppedAfter++
		DroppedLines.Inc()
		return len(line), nil
	}
	q.lines = append(q.lines, queuedLine{text: bytes.Clone(line)})
	q.bytes += len(line)
	if q.drained == nil {
		q.drained = make(chan struct{})
		go q.writeLines() // Flush waits for it, but cannot interrupt a write to a full pipe.
	}
	return len(line), nil
}

// Flush waits until all lines are written, for two seconds at most. Call it before the process ends.
func (q *Queue) Flush() {
	q.mu.Lock()
	drained := q.drained
	q.mu.Unlock()
	if drained == nil {
		return
	}
	select {
	case <-drained:
	case <-time.After(flushTimeout):
	}
}

func (q *Queue) writeLines() {
	for {
		text, ok := q.peekOrBecomeIdle()
		if !ok {
			return
		}
		if _, err := q.out.Write(text); err != nil {
			DroppedLines.Inc() // there is no other place to report a broken log
		}
		dropped := q.removeFirstLine().droppedAfter
		if dropped > 0 {
			q.notices.Error("dropped lines of this log, because its reader was 8 MiB behind; check what reads standard error", "lines", dropped)
		}
	}
}

func (q *Queue) peekOrBecomeIdle() (text []byte, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.lines) > 0 {
		return q.lines[0].text, true
	}
	close(q.drained)
	q.lines = nil
	q.drained = nil
	return nil, false
}

func (q *Queue) removeFirstLine() queuedLine {
	q.mu.Lock()
	defer q.mu.Unlock()
	first := q.lines[0]
	q.lines[0] = queuedLine{} // frees the text
	q.lines = q.lines[1:]
	q.bytes -= len(first.text)
	return first
}
