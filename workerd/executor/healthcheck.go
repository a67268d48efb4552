package executor

import (
	"context"
	"errors"
	"io"
	"math"

	"github.com/weirbuild/weir/proto/pb"
)

// Checked is an executor with a health check.
type Checked interface {
	Executor
	// Healthcheck builds something trivial, without any repository or registry. An
	// error says what is broken. Only one runs at a time.
	Healthcheck(ctx context.Context) error
}

// HealthcheckLease is the lease number that health checks use. No real job has this number.
const HealthcheckLease = math.MaxUint64

// Healthcheck runs a trivial job. Any outcome other than success is an error.
func Healthcheck(ctx context.Context, spec *pb.JobSpec, run func(context.Context, Task, io.Writer) (*pb.Outcome, error)) error {
	o, err := run(ctx, Task{Lease: HealthcheckLease, Job: "healthcheck", Attempt: 1, Spec: spec}, io.Discard)
	if err == nil && o.GetKind() != pb.OutcomeKind_OUTCOME_SUCCEEDED {
		err = errors.New(o.GetMessage())
	}
	return err
}
