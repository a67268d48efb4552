package session

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/reason"
)

// RefusedError means that the cluster will never accept this worker as it is: its capability is
// unknown, revoked, or for another pool or cluster, or its release is too old. Reason is a constant
// from package reason.
type RefusedError struct {
	Reason string
	Err    error
}

func (e *RefusedError) Error() string {
	return fmt.Sprintf("the cluster refuses this worker: %v", e.Err)
}

func (e *RefusedError) Unwrap() error { return e.Err }

// errorClass determines how to retry after an error.
type errorClass int

const (
	classTransient  errorClass = iota // retry soon, on any node
	classPersistent                   // retry slowly: only time or an operator can help
	classFatal                        // give up if this repeats
)

func classifyError(err error) errorClass {
	switch client.Reason(err) {
	case reason.Unauthenticated, reason.Denied, reason.Invalid, reason.WrongCluster, reason.Upgrade:
		return classFatal
	case reason.Conflict, reason.Refused, reason.NotFound, reason.Expired, reason.TooOld, reason.Fenced:
		return classPersistent
	case reason.NoLeader, reason.Empty, reason.UnknownOutcome, reason.Busy, reason.Full, reason.Interrupted:
		return classTransient
	}
	switch status.Code(err) {
	case codes.Unauthenticated, codes.PermissionDenied:
		return classFatal
	case codes.InvalidArgument, codes.Unimplemented, codes.FailedPrecondition, codes.AlreadyExists, codes.NotFound:
		return classPersistent
	}
	return classTransient
}

// errorText returns an error as one line for the operator.
func errorText(err error) string {
	message := err.Error()
	d, isDialError := errors.AsType[*dialError](err)
	if s := mtls.Explain(err); s != "" && isDialError {
		message = d.addr + ": " + s
	} else if s, ok := status.FromError(err); ok {
		message = s.Message()
	}
	return strings.ReplaceAll(strings.TrimSpace(message), "\n", "; ")
}

// fatalRefusals counts consecutive refusals of class classFatal. The worker does not give up at the
// first, because that may come from a node that is still catching up.
type fatalRefusals struct {
	first   time.Time
	answers int
}

const (
	minFatalRefusals = 3
	minFatalDuration = 5 * time.Second
	fatalBackoff     = 2 * time.Second
)

func (f *fatalRefusals) reset() { *f = fatalRefusals{} }

// recordAndCheckLimit counts a fatal refusal and reports whether it is time to give up.
func (f *fatalRefusals) recordAndCheckLimit(now time.Time) bool {
	if f.answers == 0 {
		f.first = now
	}
	f.answers++
	return f.answers >= minFatalRefusals && now.Sub(f.first) >= minFatalDuration
}

// refusalBackoff returns the pause after the nth consecutive refusal. The first pauses are short,
// because the leases of running jobs must be renewed before they expire.
func refusalBackoff(n int) time.Duration {
	if n <= fastRetries {
		return jitter(maxBackoff)
	}
	return jitter(refusedBackoff)
}

const fastRetries = 5

// logLimiter limits how often the same message is logged.
type logLimiter struct {
	last map[string]time.Time
}

const (
	logRepeatInterval  = 30 * time.Second
	maxLimitedMessages = 256
)

func (l *logLimiter) allowMessage(news string, now time.Time) bool {
	if last, ok := l.last[news]; ok && now.Sub(last) < logRepeatInterval {
		return false
	}
	if l.last == nil || len(l.last) >= maxLimitedMessages {
		l.last = map[string]time.Time{}
	}
	l.last[news] = now
	return true
}
