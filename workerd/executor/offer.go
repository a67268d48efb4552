package executor

import (
	"context"
	"errors"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/internal/protocol/logtext"
	"github.com/weirbuild/weir/proto/longoutput"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/repeat"
	"github.com/weirbuild/weir/workerd/internal/attempt/verdict"
	"github.com/weirbuild/weir/workerd/internal/jobfiles"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/transfer"
)

// Packed artifacts outlast their attempt, together with the outcome that it has once they are stored. The
// worker offers them to the cluster if it loses the lease or restarts before the cluster has the result.

// LateArtifactsLine tells the reader of a log why the job's result may differ from the log's last line.
const LateArtifactsLine = logtext.ArtifactsNotStoredYet + "the worker stores them if this attempt's result still counts"

// keepOffer keeps the packed artifacts for a build of which f is known so far. A later call replaces the outcome.
func (c *collection) keepOffer(files *jobfiles.Attempt, f verdict.Facts) {
	exit := verdict.JudgeBuild(f).Outcome
	hasExited := exit.GetKind() == pb.OutcomeKind_OUTCOME_SUCCEEDED || exit.GetKind() == pb.OutcomeKind_OUTCOME_FAILED
	// Long output becomes a part of the log, and only if the attempt is not interrupted.
	hasShortResult := hasExited && len(exit.Output) <= longoutput.MaxInlineBytes
	needsFiles := c.job.StoresFiles || repeat.NeedsChanges(exit, c.job.IsAtMostOnce)
	c.hasOffer = c.artifacts != nil && hasShortResult && needsFiles
	if old, _ := files.Offer(); !c.hasOffer || (old != nil && proto.Equal(old.Exit, exit)) {
		return
	}
	f.Files = c.describeFiles()
	f.Files.IsStored = true // as they will be after a successful upload
	f.Files.Err = c.artifacts.Refusal
	result, err := verdict.Judge(f)
	c.hasOffer = err == nil
	if c.hasOffer {
		// After an error, only a restart loses the artifacts.
		_ = c.artifacts.KeepOffer(exit, result, c.job.IsDeployment)
	}
}

// releaseArtifacts closes the packed artifacts, and removes them unless the worker may still have to offer them.
func (c *collection) releaseArtifacts(ctx context.Context, files *jobfiles.Attempt) {
	if c.artifacts != nil {
		c.artifacts.Close()
	}
	hasLostLease := IsFenced(ctx) || errors.Is(c.err, transfer.ErrLeaseEnded)
	isShuttingDown := ctx.Err() != nil && !errors.Is(context.Cause(ctx), ErrCancelled)
	switch {
	case c.hasOffer && c.isStored: // the lease may still end before the result arrives
	case c.hasOffer && hasLostLease:
		files.MarkOfferLate()
		c.writeLine(LateArtifactsLine)
	case c.hasOffer && isShuttingDown: // the next start offers them, unless the cluster has the result by then
	default:
		files.DropOffer()
	}
}

// isInterruption reports whether an executor's error only says that the attempt was stopped.
func isInterruption(ctx context.Context, err error) bool {
	_, isFault := errors.AsType[*verdict.FaultError](err)
	return ctx.Err() != nil && errors.Is(err, context.Cause(ctx)) && !isFault
}
