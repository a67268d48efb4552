package verdict

import (
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/longoutput"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/attempt/mask"
)

// A flaw counts from the moment at which it is known, long before Judge. The journal's exit, the offer of artifacts,
// the caches and prepare must not take the command for a success, so they ask the functions of this file.
// These change none of their arguments, and take the outcomes that the executor has made.

// JudgeEnd returns the end of a build as it counts with the flaws that are known so far.
func JudgeEnd(f Facts) End {
	switch err := f.Flaws.WorkspaceErr; {
	case isRefusal(err):
		o := f.newFailure(err.Error())
		o.Output = f.Build.Outcome.GetOutput()
		return End{Outcome: f.checkOutput(o)}
	case err != nil:
		return End{Err: mask.Error(err, f.Job.Secrets...)}
	default:
		return End{Outcome: JudgeExit(f, f.Build.Outcome), Err: f.Build.Err}
	}
}

// JudgeExit returns the exit of a command as it counts. exit may be nil.
func JudgeExit(f Facts, exit *pb.Outcome) *pb.Outcome {
	return f.checkOutput(f.checkHistory(exit, "the command exited with 0"))
}

// JudgePrepare is JudgeExit for a job's prepare script.
func JudgePrepare(flaws Flaws, exit *pb.Outcome) *pb.Outcome {
	return Facts{Flaws: flaws}.checkHistory(exit, "it exited with 0")
}

func (f Facts) checkHistory(o *pb.Outcome, what string) *pb.Outcome {
	if o.GetKind() != succeeded || !f.Flaws.HasLackedHistory {
		return o
	}
	advice := layers.MissedHistoryAdvice
	if f.Flaws.HasWithheldFiles {
		advice = layers.WithheldAdvice
	}
	failure := f.newFailure(what + ", but " + layers.MissedHistoryWarning + advice)
	failure.Output = o.Output
	return failure
}

// checkOutput fails a job whose output is too long, since a part of it would be useless.
func (f Facts) checkOutput(o *pb.Outcome) *pb.Outcome {
	if o == nil || !f.Flaws.HasTooLongOutput {
		return o
	}
	tooLong := fmt.Sprintf("the job's output is longer than the limit of %d bytes: "+
		"write long text to the log, or store it elsewhere and output its location", longoutput.MaxBytes)
	if o.Kind == succeeded {
		return f.newFailure(tooLong)
	}
	o = proto.CloneOf(o)
	o.Output = ""
	o.Message = strings.TrimPrefix(o.Message+"; "+tooLong, "; ")
	return o
}

// newFailure returns a failure without an exit code, so that --retry-exit-codes ignores it.
func (f Facts) newFailure(message string) *pb.Outcome {
	return &pb.Outcome{Kind: failed, Message: OneLine(mask.String(message, f.Job.Secrets...))}
}
