package gateway

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// outputState tracks whether the client gets an attempt's log. OCluster's services extract their
// results from a log by markers, so with FailLostBuilds the log contains the output of only one
// attempt.
type outputState uint8

const (
	outputUnsent   outputState = iota
	outputSent                 // the client may have received some of the output
	outputWithheld             // the attempt was lost; the client gets none of its output, even if some arrives late
)

// errBuildLost ends the watch of a job that the gateway has failed.
var errBuildLost = errors.New("the build lost its worker")

// applyJobEvent records the job's new state. With FailLostBuilds, it fails the job when an attempt
// with output of the build is lost, and cancels it in the cluster.
func (b *build) applyJobEvent(ctx context.Context, j *pb.Job) error {
	if b.account.gateway.FailLostBuilds {
		for i, a := range j.GetAttempts() {
			if a.Outcome == nil || (isFinished(j) && i == len(j.Attempts)-1) {
				break
			}
			switch withheld, err := b.withholdOutput(ctx, a.Number); {
			case err != nil:
				return err
			case !withheld && mayHaveBuildOutput(a):
				return b.failAfter(ctx, j, i)
			}
		}
	}
	b.setState(j, nil)
	return nil
}

// mayHaveBuildOutput reports whether the log of an ended attempt may have more than its worker's own lines, such as
// those about a fetch. Even a cached step counts as the command's start.
func mayHaveBuildOutput(a *pb.Attempt) bool {
	return a.Outcome.Command != pb.CommandState_COMMAND_STATE_NOT_STARTED
}

// withholdOutput omits a lost attempt from the client's log. It reports whether that was possible: the
// attempt must have sent no output, or ended before the client was told of the start.
func (b *build) withholdOutput(ctx context.Context, attempt uint32) (bool, error) {
	size := int64(0)
	if b.wasAnnounced() && b.maySend(attempt, false) {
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

// maySend reports whether the client may get an attempt's output. If hasOutput is true, the caller
// is about to send some, and maySend marks the output as sent.
func (b *build) maySend(attempt uint32, hasOutput bool) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	// The result of a lost attempt may still arrive, and count.
	if b.output[attempt] == outputWithheld && !(isFinished(b.job) && mayHaveResult(b.job, attempt)) {
		return false
	}
	if hasOutput {
		b.output[attempt] = outputSent
	}
	return true
}

// failAfter cancels the job and presents it to the client as having failed in the attempt at index.
func (b *build) failAfter(ctx context.Context, j *pb.Job, index int) error {
	lost := j.Attempts[index]
	why := fmt.Sprintf("the build on worker %s was interrupted: %s%s", lost.Worker, ui.Outcome(lost.Outcome), ui.Why(lost.Outcome))
	if err := b.cancelJob(ctx, "attempt lost after it had sent output (the gateway has --fail-lost-builds)"); err != nil && !client.Refused(err) {
		return err
	}
	j = proto.CloneOf(j)
	j.Attempts = j.Attempts[:index+1]
	j.State = pb.JobState_JOB_STATE_SETTLED
	j.Outcome = &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_FAILED, Message: why}
	b.setState(j, nil)
	return errBuildLost
}
