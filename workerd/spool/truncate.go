package spool

import (
	"bytes"
	"errors"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/diskspace"
)

const (
	// tailReserve is how much every growing log may write beyond the spool's limit, for the truncation
	// notice and its last line. The space is reserved on disk.
	tailReserve = 4 << 10
	// maxLastLine is how much of the last write is kept.
	maxLastLine = 2 << 10
)

// truncation is the state of a truncated log. The log gets a notice, and later writes are dropped,
// except for the last one, which says how the job finished.
type truncation struct {
	why       error
	unwritten []byte // the part of the notice and last line that is not written yet
	last      []byte // the latest write after the truncation
}

// truncate writes the truncation notice; mu is held.
func (l *Log) truncate(why error) {
	switch {
	case errors.Is(why, ErrFull):
		l.loss = pb.LogLoss_LOG_LOSS_FULL_SPOOL
	case diskspace.IsFull(why):
		l.loss = pb.LogLoss_LOG_LOSS_FULL_DISK
	default:
		l.loss = pb.LogLoss_LOG_LOSS_BROKEN_DISK
	}
	l.truncation = &truncation{why: why, unwritten: []byte(noticePrefix + DescribeLoss(l.loss) + noticeSuffix)}
	_ = l.writeTail() // finish tries again
}

// saveLastWrite remembers the latest write to a log that was cut off; mu is held.
func (t *truncation) saveLastWrite(p []byte) {
	p = bytes.TrimLeft(p, "\n")
	if len(p) > 0 {
		t.last = append(t.last[:0], p[:min(len(p), maxLastLine)]...)
	}
}

// writeLastLine writes the last line of a log that was cut off; mu is held.
func (l *Log) writeLastLine() error {
	if l.truncation == nil {
		return nil
	}
	l.truncation.unwritten = append(l.truncation.unwritten, l.truncation.last...)
	l.truncation.last = nil
	return l.writeTail()
}

// writeTail writes the unwritten tail into the reserved space, or into memory if the disk is
// broken; mu is held.
func (l *Log) writeTail() error {
	n, err := l.appendBytes(l.truncation.unwritten, true)
	l.spool.reserveTail(int64(n))
	l.truncation.unwritten = l.truncation.unwritten[n:]
	if err == nil || diskspace.IsFull(err) {
		return err
	}
	l.file = &memoryTail{backing: l.file, start: l.size}
	return l.writeTail()
}

// Cut returns why the log was cut off, or nil if it is complete.
func (l *Log) Cut() error {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if l.truncation == nil {
		return nil
	}
	return l.truncation.why
}
