package spool

import (
	"bytes"
	"fmt"

	"github.com/weirbuild/weir/internal/protocol/logtext"
	"github.com/weirbuild/weir/proto/pb"
)

// A log that has lost a part says so in two ways. The cluster records Log.Loss, and a notice near the
// log's end tells people, and programs that do not get that record.

const (
	noticePrefix = "\n" + logtext.Notice
	noticeSuffix = "]\n"
	// droppedOutput begins the notice of a truncated log.
	droppedOutput = "the rest of this job's output was dropped: "
	lostInCrash   = "the rest of this log was lost when the worker's machine crashed"

	truncationNotice = noticePrefix + droppedOutput
	// DamageNotice ends what is left of a log that lost its end when the machine crashed.
	DamageNotice = noticePrefix + lostInCrash + noticeSuffix
	// LossNoticeWindow is how much of a log's end FindLossNotice needs.
	LossNoticeWindow = tailReserve
)

// DescribeLoss returns the text of a loss's notice.
func DescribeLoss(loss pb.LogLoss) string {
	switch loss {
	case pb.LogLoss_LOG_LOSS_FULL_SPOOL:
		return droppedOutput + "the worker's log spool is full"
	case pb.LogLoss_LOG_LOSS_FULL_DISK:
		return droppedOutput + "the worker's disk is full"
	case pb.LogLoss_LOG_LOSS_BROKEN_DISK:
		return droppedOutput + "the worker cannot write to its disk"
	case pb.LogLoss_LOG_LOSS_CRASH:
		return lostInCrash
	}
	return "its worker has lost a part of it"
}

// FindLossNotice returns the text by which the end of a log says that the spool has lost a part of it,
// or "". A build can print the same text. A log that has reached its size limit has no such notice.
func FindLossNotice(tail []byte) string {
	at := max(bytes.LastIndex(tail, []byte(truncationNotice)), bytes.LastIndex(tail, []byte(DamageNotice)))
	if at < 0 {
		return ""
	}
	text, _, _ := bytes.Cut(tail[at+len(noticePrefix):], []byte(noticeSuffix))
	return string(text)
}

// Loss says whether the log has lost a part. For the log of an earlier process it is unspecified, unless
// this process has found a loss.
func (l *Log) Loss() pb.LogLoss {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.loss
}

// SizeWithNotice is the log's size once a notice that the disk has not taken yet is written.
func (l *Log) SizeWithNotice() int64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if l.truncation == nil {
		return l.size
	}
	return l.size + int64(len(l.truncation.unwritten))
}

// MarkLostEnd records that an unfinished log of an earlier process has lost its end, and appends
// DamageNotice. It does nothing if Open has found that already.
func (l *Log) MarkLostEnd() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.loss == pb.LogLoss_LOG_LOSS_CRASH {
		return nil
	}
	l.loss = pb.LogLoss_LOG_LOSS_CRASH
	if err := l.restoreHash(); err != nil {
		return err
	}
	n, err := l.appendBytes([]byte(DamageNotice), true)
	l.spool.reserveTail(int64(n))
	if err != nil {
		return fmt.Errorf("mark damaged log of lease %d: %w", l.id.Lease, err)
	}
	return nil
}
