// Package sidelog lets processes that run beside a job, such as its services, report in the job's
// log without breaking its lines.
package sidelog

import (
	"bytes"
	"io"
	"strings"
	"sync"
)

// Log is a job's log to which other goroutines can add notes.
type Log struct {
	mu      sync.Mutex
	to      io.Writer
	inLine  bool   // the last line is not complete
	pending []byte // notes that wait for the end of that line
}

// New returns a log that writes to a writer, one Write at a time.
func New(to io.Writer) *Log { return &Log{to: to} }

func (l *Log) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	n, err := l.to.Write(p)
	if n > 0 {
		l.inLine = p[n-1] != '\n'
	}
	l.writePending()
	return n, err
}

// Note adds lines to the log as soon as the job's current line is complete. A note in the middle of
// a line could split a secret, which would then not be masked.
func (l *Log) Note(text string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.pending = append(l.pending, strings.TrimSuffix(text, "\n")+"\n"...)
	l.writePending()
}

// Flush writes the notes that still wait. Call it after the job's last output.
func (l *Log) Flush() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.inLine && len(l.pending) > 0 {
		l.pending = append([]byte("\n"), l.pending...)
		l.inLine = false
	}
	l.writePending()
}

// Close flushes the log and drops all later notes. Use it instead of Flush if the job's network or
// services may outlast the job.
func (l *Log) Close() {
	l.Flush()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.to = io.Discard
}

func (l *Log) writePending() {
	if !l.inLine && len(l.pending) > 0 {
		_, _ = l.to.Write(l.pending) // the job's own writes report a broken log
		l.pending = nil
	}
}

// maxTail is the most bytes that a Tail keeps.
const maxTail = 16 << 10

// Tail keeps the last lines of a process's output.
type Tail struct {
	lines int
	mu    sync.Mutex
	text  []byte
}

// NewTail returns a Tail that keeps a number of lines.
func NewTail(lines int) *Tail { return &Tail{lines: lines} }

func (t *Tail) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.text = append(t.text, p...)
	if excess := len(t.text) - maxTail; excess > 0 {
		// Cut at the start of a line if possible. A partial line could begin with part of a secret,
		// which would not be masked.
		_, rest, _ := bytes.Cut(t.text[excess-1:], []byte("\n"))
		t.text = t.text[excess:]
		if len(rest) > 0 {
			t.text = rest
		}
	}
	return len(p), nil
}

// String returns the kept lines, without a final newline.
func (t *Tail) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	lines := strings.Split(string(bytes.TrimRight(t.text, "\n")), "\n")
	return strings.Join(lines[max(0, len(lines)-t.lines):], "\n")
}
