package cli

import (
	"fmt"
	"strings"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/cmdline"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/pb"
)

// jobStateNames are the values of --state that help, errors and completion offer.
var jobStateNames = []string{"queued", "back-off", "running", "cancelling", "finished", "succeeded",
	"failed", "cancelled", "timed-out", "lost", "worker-error", "unrunnable"}

var stateSynonyms = map[string]string{
	"waiting": "queued", "pending": "queued", "backoff": "back off", "canceling": "cancelling", "canceled": "cancelled",
	"settled": "finished", "ended": "finished", "done": "finished", "completed": "finished",
	"success": "succeeded", "successful": "succeeded", "passed": "succeeded", "failure": "failed", "timeout": "timed out",
}

// failureOutcomes are the outcomes of a job other than success and cancellation.
var failureOutcomes = []pb.OutcomeKind{
	pb.OutcomeKind_OUTCOME_FAILED, pb.OutcomeKind_OUTCOME_TIMED_OUT, pb.OutcomeKind_OUTCOME_LOST, pb.OutcomeKind_OUTCOME_WORKER_ERROR,
}

// normalizeState returns the words of a state in lower case, separated by spaces.
func normalizeState(text string) string {
	words := strings.ToLower(strings.NewReplacer("-", " ", "_", " ").Replace(strings.TrimSpace(text)))
	// Also accept the enum names that -o json prints, such as JOB_STATE_RUNNING.
	words = strings.TrimPrefix(strings.TrimPrefix(words, "job state "), "outcome ")
	if meant, ok := stateSynonyms[words]; ok {
		return meant
	}
	return words
}

// selectState sets the filter of req to the state that text names. It accepts every state that weir
// prints. The cluster cannot select some of them, so the caller must also filter with hasNarrowState.
func selectState(req *pb.ListJobsRequest, text string) error {
	switch state := normalizeState(text); state {
	case "", "all":
	case "queued":
		req.States = []pb.JobState{pb.JobState_JOB_STATE_QUEUED, pb.JobState_JOB_STATE_BACKOFF}
	case "back off", "waiting for artifacts":
		req.States = []pb.JobState{pb.JobState_JOB_STATE_BACKOFF}
	case "running", "cancelling":
		req.States = []pb.JobState{pb.JobState_JOB_STATE_RUNNING}
	case "finished":
		req.States = []pb.JobState{pb.JobState_JOB_STATE_SETTLED}
	case "failed":
		req.Outcomes = failureOutcomes
	case "unrunnable":
		req.Unrunnable = true
	default:
		for number := range pb.OutcomeKind_name {
			if kind := pb.OutcomeKind(number); number != 0 && ui.OutcomeKind(kind) == state {
				req.Outcomes = []pb.OutcomeKind{kind}
				return nil
			}
		}
		return unknownStateError(text)
	}
	return nil
}

// hasNarrowState reports whether a job that the filter of selectState has passed is in the state that text names.
func hasNarrowState(j *pb.Job, text string) bool {
	switch normalizeState(text) {
	case "cancelling":
		return j.CancelRequested
	case "waiting for artifacts":
		return j.AwaitsArtifacts
	}
	return true
}

func unknownStateError(text string) error {
	const width = 80 - len("weir: ")
	lines := ui.Wrap(fmt.Sprintf("unknown state %q: use one of %s", text, strings.Join(jobStateNames, ", ")), width)
	if meant := cmdline.FindSimilar(text, jobStateNames); len(meant) > 0 {
		lines = append(lines, "Did you mean "+strings.Join(meant[:min(len(meant), cmdline.MaxSuggestions)], " or ")+"?")
	}
	return cmdenv.UsageError("%s", strings.Join(lines, "\n"))
}
