package spool

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/weirbuild/weir/workerd/diskspace"
)

const (
	// tailRoom is how much every growing log may write beyond the spool's limit, for the
	// line that says it was cut off and for its last line. The space is reserved on disk.
	tailRoom = 4 << 10
	// maxLastWords is how much of the last write is kept.
	maxLastWords = 2 << 10
)

// cut is the state of a log that was cut off. A line in the log says so, and later writes
// are dropped, except for the last one: it says how the job ended.
type cut struct {
	why  error
	owed []byte // not written yet
	last []byte // the last write since
}

// isFull tells a lack of space from a broken disk.
func isFull(err error) bool { return errors.Is(err, ErrFull) || diskspace.IsFull(err) }

// cutOff writes the line that says why the log ends; mu is held.
func (l *Log) cutOff(why error) error {
	said := "the worker's disk is full"
	if errors.Is(why, ErrFull) {
		said = "the worker's log spool is full"
	}
	l.cut = &cut{why: why, owed: fmt.Appendf(nil, "\n[weir: the rest of this job's output was dropped: %s]\n", said)}
	if err := l.settle(); !isFull(err) {
		return err
	}
	return nil // finish tries again
}

// keep remembers the latest write to a log that was cut off; mu is held.
func (c *cut) keep(p []byte) {
	if p = bytes.TrimLeft(p, "\n"); len(p) > 0 {
		c.last = append(c.last[:0], p[:min(len(p), maxLastWords)]...)
	}
}

// lastWords writes the last line of a log that was cut off; mu is held.
func (l *Log) lastWords() error {
	if l.cut == nil {
		return nil
	}
	l.cut.owed, l.cut.last = append(l.cut.owed, l.cut.last...), nil
	return l.settle()
}

// settle writes what is still owed into the reserved space; mu is held.
func (l *Log) settle() error {
	n, err := l.add(l.cut.owed, true)
	l.spool.reserveTail(int64(n))
	l.cut.owed = l.cut.owed[n:]
	return err
}

// Cut returns why the log was cut off, or nil if it is complete.
func (l *Log) Cut() error {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if l.cut == nil {
		return nil
	}
	return l.cut.why
}
