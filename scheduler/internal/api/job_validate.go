package api

import (
	"fmt"
	"slices"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/git/gitaddress"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/scheduler/kinds"
)

// Limits of a job's spec. The replicated state limits names, labels, hints and the
// total size; package kinds limits the fields of each kind of job.
const (
	MaxTimeLimit = 30 * 24 * time.Hour
	MaxLogLimit  = 16 << 30
)

// validateSpec refuses a job that could never run, before it costs a commit.
func validateSpec(s *pb.JobSpec) error {
	if s == nil {
		return invalidError("the job has no spec")
	}
	for _, check := range []func(*pb.JobSpec) error{checkKind, checkGit, checkNeeds, checkBounds, checkKept, checkSealed} {
		if err := check(s); err != nil {
			return err
		}
	}
	return nil
}

// checkKind validates the fields that are specific to the job's kind.
func checkKind(s *pb.JobSpec) error {
	if err := kinds.Check(s); err != nil {
		return invalidError("%v", err)
	}
	return nil
}

// checkGit validates the job's git source. It also converts the commits to lower case, the only
// form that all workers accept.
func checkGit(s *pb.JobSpec) error {
	if s.Git == nil {
		return nil
	}
	if _, err := gitaddress.Parse(s.Git.Url); err != nil {
		return invalidError("%v", err)
	}
	commits, err := gitaddress.ParseCommits(s.Git.Commits)
	if err != nil {
		return invalidError("%v", err)
	}
	if s.Sealed != nil && !slices.Equal(commits, s.Git.Commits) {
		return invalidError("a job with secrets needs its commit hashes in lower case: " +
			"the secrets are sealed to the job's spec, so the node cannot change it")
	}
	if id := s.Git.CredentialsSecret; id != "" && !slices.Contains(s.Sealed.GetIds(), id) {
		return invalidError("the job's git credentials are to be in the secret %.70q, which it does not have", id)
	}
	s.Git.Commits = commits
	return nil
}

func checkBounds(s *pb.JobSpec) error {
	if s.TimeLimitMs < 0 || s.TimeLimitMs > MaxTimeLimit.Milliseconds() {
		return invalidError("the time limit is %v, want 0 (the pool's) to %v (30 days)",
			time.Duration(s.TimeLimitMs)*time.Millisecond, MaxTimeLimit)
	}
	if s.WaitLimitMs < 0 || s.WaitLimitMs > MaxTimeLimit.Milliseconds() {
		return invalidError("the wait limit is %v, want 0 (the pool's) to %v (30 days)",
			time.Duration(s.WaitLimitMs)*time.Millisecond, MaxTimeLimit)
	}
	if s.LogLimitBytes < 0 || s.LogLimitBytes > MaxLogLimit {
		return invalidError("the log limit is %d bytes, want 0 (the pool's) to %d", s.LogLimitBytes, int64(MaxLogLimit))
	}
	return nil
}

func invalidError(format string, args ...any) error {
	return &fsm.Refusal{Kind: reason.Invalid, Message: fmt.Sprintf(format, args...)}
}

func quote(text string) string { return kinds.Quote(text) }

func checkNeeds(s *pb.JobSpec) error {
	if s.Slots > fsm.MaxSlots {
		return invalidError("the job asks for %d slots, at most %d are allowed", s.Slots, fsm.MaxSlots)
	}
	if err := fsm.ValidateHint(s.CacheHint); err != nil {
		return invalidError("%v", err)
	}
	if err := fsm.ValidateConcurrency(s.Concurrency.GetKey(), s.Concurrency.GetMost()); err != nil {
		return invalidError("%v", err)
	}
	if s.Concurrency != nil && s.Concurrency.Key == "" {
		return invalidError("the job has a concurrency limit without a key")
	}
	if s.Priority > fsm.MaxPriority {
		return invalidError("priority %d is out of range: 0 to %d", s.Priority, fsm.MaxPriority)
	}
	if err := fsm.ValidateRetryExits(s.RetryExitCodes); err != nil {
		return invalidError("%v", err)
	}
	if s.AtMostOnce && len(s.RetryExitCodes) > 0 {
		return invalidError("a job with --at-most-once is never repeated: leave out --retry-exit-codes")
	}
	if err := fsm.ValidateLabels(s.Labels); err != nil {
		return invalidError("%v", err)
	}
	return nil
}
