package jobdirtest

import (
	"context"
	"errors"
	"io"

	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
)

// Answer is how a request to a git server ends.
type Answer int

// The answers.
const (
	Served      Answer = iota
	Unavailable        // the attempt waits, and its job may move
	NoAccess           // this worker lacks the server's host key
)

// Fetch repeats a request as the worker does for a git server, so that the job waits, moves or fails by
// the real rules. Pass its error to executor.BlameJob.
func Fetch(ctx context.Context, out io.Writer, request func() Answer) error {
	const service = "git server git.example.org"
	return outage.Waiter{Subject: "https://git.example.org/app"}.Do(ctx, out, func(context.Context) error {
		switch request() {
		case Unavailable:
			return &outage.Error{Service: service, Err: errors.New("connection refused")}
		case NoAccess:
			refusal := jobfault.Failed("the host key of %s is not known", service)
			return &outage.Error{Service: service, Err: refusal, Trouble: outage.NoAccess, Final: refusal}
		}
		return nil
	})
}
