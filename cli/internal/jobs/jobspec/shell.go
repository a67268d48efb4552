package jobspec

import (
	"cmp"
	"fmt"
	"time"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
)

// uploadRetention is how long the cluster keeps an upload after its last job has finished.
const uploadRetention = 24 * time.Hour

// CommandOf returns the command of a job on the host or with --image; nil for other kinds.
func CommandOf(s *pb.JobSpec) *pb.CommandJob {
	return cmp.Or(s.GetCommand(), s.GetSandbox().GetCommand())
}

// hasFailedItself reports whether a job has finished because its build failed or took too long.
func hasFailedItself(j *pb.Job) bool {
	kind := j.Outcome.GetKind()
	return len(j.Attempts) > 0 && (kind == pb.OutcomeKind_OUTCOME_FAILED || kind == pb.OutcomeKind_OUTCOME_TIMED_OUT)
}

// hasFailedBeforeCommand reports whether a job failed while setting up its source, image or
// services. A shell for the job would fail in the same way.
func hasFailedBeforeCommand(j *pb.Job) bool {
	if jobkind.HasPrepareFailed(j.Outcome) { // a shell skips the failed prepare step
		return false
	}
	if j.Outcome.GetKind() != pb.OutcomeKind_OUTCOME_FAILED {
		return false
	}
	hasCommandFailed := j.Outcome.ExitCode != 0 || j.Outcome.Signal != ""
	return !hasCommandFailed && !j.Spec.RequireArtifacts
}

// KeptUntil returns when the directory of a job that failed with --keep-failed expires; zero if it has none.
func KeptUntil(j *pb.Job) time.Time {
	if !hasFailedItself(j) || j.Spec.GetKeepFailedMs() == 0 {
		return time.Time{}
	}
	return time.UnixMilli(j.SettledMs + j.Spec.KeepFailedMs)
}

// IsShared reports whether the caller sees a job only because its client shares it.
func IsShared(j *pb.Job) bool { return j.GetShared() != pb.JobAccess_JOB_ACCESS_UNSPECIFIED }

// ShellOffer is a suggested command that opens a shell in a job. It is shown to the job's client
// and to clients with which the job is shared.
type ShellOffer struct{ Command, What string }

// OfferShell returns the shell command to suggest for a running or failed job, or nil if the
// command would not work.
func OfferShell(j *pb.Job, now time.Time, readPool func() (*pb.Pool, error)) *ShellOffer {
	offer := &ShellOffer{Command: fmt.Sprint("weir shell ", j.Id)}
	switch left := KeptUntil(j).Sub(now); {
	case CommandOf(j.Spec) == nil:
		return nil
	case j.State == pb.JobState_JOB_STATE_RUNNING && jobkind.TakesGuests(j.Spec) && !IsShared(j):
		offer.What = "a shell in the running job"
	case !hasFailedItself(j), hasFailedBeforeCommand(j), j.Spec.Reopens != 0:
		return nil
	case j.Spec.Upload != "" && now.Sub(time.UnixMilli(j.SettledMs)) > uploadRetention:
		return nil
	case left > 0 && j.Shared == pb.JobAccess_JOB_ACCESS_KEPT_DIRECTORIES && j.Spec.Sealed == nil:
		offer.What = fmt.Sprintf("a shell in a copy of its directory (%s left)", ui.Short(left))
	case left > 0 && !IsShared(j):
		offer.What = fmt.Sprintf("a shell in its directory (%s left)", ui.Short(left))
	default:
		offer.What = "a shell with its source and settings"
	}
	if pool, err := readPool(); err != nil || pool.Effective.GetTerminals() != pb.Switch_SWITCH_ON {
		return nil
	}
	return offer
}
