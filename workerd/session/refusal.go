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

// RefusedError means that the cluster will never accept this worker as it is: its
// capability is unknown, revoked, or for another pool or cluster, or its release is too
// old. Reason is one of package reason's.
type RefusedError struct {
	Reason string
	Err    error
}

func (e *RefusedError) Error() string {
	return fmt.Sprintf("the cluster refuses this worker: %v", e.Err)
}

func (e *RefusedError) Unwrap() error { return e.Err }

// verdict says what an error means for the next attempt to connect.
type verdict int

const (
	passing verdict = iota // retry soon, on any node
	lasting                // retry slowly: only time or an operator can help
	final                  // give up if this repeats
)

func judge(err error) verdict {
	switch client.Reason(err) {
	case reason.Unauthenticated, reason.Denied, reason.Invalid, reason.WrongCluster, reason.Upgrade:
		return final
	case reason.Conflict, reason.Refused, reason.NotFound, reason.Expired, reason.TooOld, reason.Fenced:
		return lasting
	case reason.NoLeader, reason.Empty, reason.UnknownOutcome, reason.Busy, reason.Full, reason.Interrupted:
		return passing
	}
	switch status.Code(err) {
	case codes.Unauthenticated, codes.PermissionDenied:
		return final
	case codes.InvalidArgument, codes.Unimplemented, codes.FailedPrecondition, codes.AlreadyExists, codes.NotFound:
		return lasting
	}
	return passing
}

// text returns an error as one line for the operator.
func text(err error) string {
	said := err.Error()
	var d *dialError
	if s := mtls.Explain(err); s != "" && errors.As(err, &d) {
		said = d.addr + ": " + s
	} else if s, ok := status.FromError(err); ok {
		said = s.Message()
	}
	return strings.ReplaceAll(strings.TrimSpace(said), "\n", "; ")
}

// finalAnswers counts refusals in a row. A single one may come from a node that is still
// catching up.
type finalAnswers struct {
	first   time.Time
	answers int
}

const (
	minFinalAnswers = 3
	finalAnswersFor = 5 * time.Second
	finalPause      = 2 * time.Second
)

func (h *finalAnswers) reset() { *h = finalAnswers{} }

// enough counts one more such answer, and reports whether it is time to give up.
func (h *finalAnswers) enough(now time.Time) bool {
	if h.answers == 0 {
		h.first = now
	}
	h.answers++
	return h.answers >= minFinalAnswers && now.Sub(h.first) >= finalAnswersFor
}

// pauseRefused returns the pause after the nth refusal in a row. The first ones are
// short, because the leases of running jobs need renewal.
func pauseRefused(n int) time.Duration {
	if n <= soonRetries {
		return jitter(slowest)
	}
	return jitter(slowPause)
}

const soonRetries = 5

// pacer limits how often the same message is logged.
type pacer struct {
	last map[string]time.Time
}

const (
	repeatNews = 30 * time.Second
	maxNews    = 256
)

func (p *pacer) fresh(news string, now time.Time) bool {
	if last, ok := p.last[news]; ok && now.Sub(last) < repeatNews {
		return false
	}
	if p.last == nil || len(p.last) >= maxNews {
		p.last = map[string]time.Time{}
	}
	p.last[news] = now
	return true
}
