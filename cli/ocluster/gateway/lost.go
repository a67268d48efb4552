package gateway

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/cli/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// outputState says what the client gets of an attempt's log. OCluster's services cut their results
// out of a log at markers, so with FailLostBuilds the log has the output of one attempt only.
type outputState uint8

const (
	outputUnsent   outputState = iota
	outputSent                 // the client may have some of it
	outputWithheld             // the attempt was lost; the client gets none of it, even if some arrives late
)

// errBuildLost ends the watch of a job that the gateway has failed.
var errBuildLost = errors.New("the build lost its worker")

// applyJobEvent takes in a change of the job. With FailLostBuilds, it fails the job when an attempt with
// output is lost, and cancels it in the cluster.
func (b *build) applyJobEvent(ctx context.Context, j *pb.Job) error {
	if b.account.gateway.FailLostBuilds {
		for i, a := range j.GetAttempts() {
			if a.Outcome == nil || isFinished(j) && i == len(j.Attempts)-1 {
				break
			}
			switch withheld, err := b.withholdOutput(ctx, a.Number); {
			case err != nil:
				return err
			case !withheld:
				return b.failAfter(ctx, j, i)
			}
		}
	}
	b.setState(j, nil)
	return nil
}

// withholdOutput leaves a lost attempt out of the client's log, and reports whether it could: the
// attempt has sent no output, or ended before this client came.
func (b *build) withholdOutput(ctx context.Context, attempt uint32) (bool, error) {
	size := int64(0)
	if known, _, _ := b.currentState(); known != nil && b.maySend(attempt, false) {
		var err error
		if size, err = b.logSize(ctx, attempt); err != nil && !client.Refused(err) {
			return false, err
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if size > 0 || b.output[attempt] == outputSent {
		return false, nil
	}
	b.output[attempt] = outputWithheld
	return true, nil
}

// maySend reports whether the client may get an attempt's output. If the caller has some, the
// output counts as sent from now on.
func (b *build) maySend(attempt uint32, hasOutput bool) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.output[attempt] == outputWithheld {
		return false
	}
	if hasOutput {
		b.output[attempt] = outputSent
	}
	return true
}

// failAfter shows the client a job that failed with the attempt at this index.
func (b *build) failAfter(ctx context.Context, j *pb.Job, index int) error {
	lost := j.Attempts[index]
	why := fmt.Sprintf("the build on worker %s was interrupted: %s%s", lost.Worker, ui.Outcome(lost.Outcome), ui.Why(lost.Outcome))
	if err := b.cancelJob(ctx, "attempt lost after it had sent output (the gateway has --fail-lost-builds)"); err != nil && !client.Refused(err) {
		return err
	}
	j = proto.CloneOf(j)
	j.Attempts, j.State = j.Attempts[:index+1], pb.JobState_JOB_STATE_SETTLED
	j.Outcome = &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_FAILED, Message: why}
	b.setState(j, nil)
	return errBuildLost
}
