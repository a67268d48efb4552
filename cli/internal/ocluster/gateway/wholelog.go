package gateway

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/spool"
)

// OCluster's services take their results from the log, so a build succeeds only with its whole log.

const (
	// A log may stall for the pool's lease time plus logReconnectTime, and for at least minLogStall.
	logReconnectTime = 5 * time.Second
	minLogStall      = 15 * time.Second
	// readerHeadStart is how long a result waits for the client's own reader to reach the end of the log.
	// That usually saves a second stream.
	readerHeadStart = 250 * time.Millisecond
)

// incompleteLogError says why an attempt's log ends early.
type incompleteLogError struct{ why string }

func (e *incompleteLogError) Error() string { return "the build's log is incomplete: " + e.why }

func isIncomplete(err error) bool {
	_, ok := errors.AsType[*incompleteLogError](err)
	return ok
}

// logVerdict says whether the log of a successful build is whole. The first finding counts.
type logVerdict struct {
	once  sync.Once
	known chan struct{}
	err   error // valid once known is closed
}

// decide records a finding, and returns the one that counts.
func (v *logVerdict) decide(err error) error {
	v.once.Do(func() {
		v.err = err
		close(v.known)
	})
	return v.err
}

// hasSucceededIn reports whether a job has succeeded, and in this attempt.
func hasSucceededIn(j *pb.Job, attempt uint32) bool {
	return j.GetOutcome().GetKind() == pb.OutcomeKind_OUTCOME_SUCCEEDED && latestAttempt(j) == attempt
}

// mayHaveResult reports whether the client gets, or may yet get, the build's own result from an attempt.
// The result of a lost attempt can still arrive until the next attempt starts.
func mayHaveResult(j *pb.Job, attempt uint32) bool {
	if latestAttempt(j) != attempt {
		return false
	}
	hasFailed := j.Attempts[len(j.Attempts)-1].Outcome.GetKind() == pb.OutcomeKind_OUTCOME_FAILED
	return !isFinished(j) || hasSucceededIn(j, attempt) || hasFailed
}

// awaitAttemptEnd waits until the job has finished, or has a later attempt.
func (b *build) awaitAttemptEnd(ctx context.Context, attempt uint32) (*pb.Job, error) {
	return b.waitUntil(ctx, func(j *pb.Job) bool { return latestAttempt(j) > attempt })
}

// followLog passes an attempt's log to each, from an offset to its end. If a part is missing, it returns
// an *incompleteLogError. The nodes give up on a silent worker within seconds, so it asks them again.
func (b *build) followLog(ctx context.Context, attempt uint32, offset int64, each func([]byte) error) error {
	var tail []byte
	var lease uint64
	progressAt := time.Now()
	for {
		var end *pb.LogData
		req := &pb.ReadLogRequest{Job: b.id, Attempt: attempt, Offset: offset, Follow: true}
		err := b.account.client.Tail(ctx, req, func(d *pb.LogData) error {
			lease = cmp.Or(lease, d.Lease)
			if d.Lease != 0 && d.Lease != lease {
				return &incompleteLogError{"the cluster was restored, and has started the attempt again"}
			}
			end = d
			if len(d.Data) == 0 {
				return nil
			}
			offset = d.Offset + int64(len(d.Data))
			tail = keepTail(append(tail, keepTail(d.Data)...))
			defer func() { progressAt = time.Now() }() // each waits for a slow client
			return each(d.Data)
		})
		if err != nil {
			return err
		}
		finding := judgeLog(end, tail)
		if end.GetIncompleteWhy() == "" {
			return finding
		}
		j, err := b.awaitAttemptEnd(ctx, attempt)
		if err != nil {
			return err
		}
		stalledFor := min(time.Since(progressAt), b.sinceLastChange()) // a build may be quiet before it ends
		if !mayHaveResult(j, attempt) || stalledFor > max(b.leaseTTL()+logReconnectTime, minLogStall) {
			return finding
		}
		if err := retry.Sleep(ctx, time.Second); err != nil {
			return err
		}
	}
}

func keepTail(log []byte) []byte { return log[max(0, len(log)-spool.LossNoticeWindow):] }

// judgeLog returns nil if a log is whole, and otherwise an *incompleteLogError. end is the last message of a
// read, and tail has the last bytes. These count only if the cluster has no record, as after a restart of the worker.
func judgeLog(end *pb.LogData, tail []byte) error {
	why := ""
	switch loss := end.GetLoss(); {
	case end.GetIncompleteWhy() != "":
		why = end.IncompleteWhy
	case loss == pb.LogLoss_LOG_LOSS_UNSPECIFIED:
		why = spool.FindLossNotice(tail)
	case loss != pb.LogLoss_LOG_LOSS_NONE:
		why = spool.DescribeLoss(loss)
	}
	if why == "" {
		return nil
	}
	return &incompleteLogError{why}
}

// awaitWholeLog returns nil once a majority of the nodes has the whole log of a successful attempt.
func (b *build) awaitWholeLog(ctx context.Context, attempt uint32) error {
	if b.hasLogReader.Load() {
		select {
		case <-b.verdict.known:
			return b.verdict.err
		case <-time.After(readerHeadStart):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	switch err := b.followLog(ctx, attempt, -spool.LossNoticeWindow, func([]byte) error { return nil }); {
	case client.Refused(err):
		return b.verdict.decide(&incompleteLogError{client.Message(err)})
	case err == nil, isIncomplete(err):
		return b.verdict.decide(err)
	default:
		return err
	}
}
