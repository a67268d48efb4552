//go:build unix

package attach

import (
	"cmp"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
)

func TestSharingNeedsTheSameSettings(t *testing.T) {
	secrets := map[string][]byte{"key": nil}
	sealed := &pb.SealedSecrets{Ids: []string{"key"}}
	limits := &pb.Limits{Pids: 9}
	for _, c := range []struct {
		why    string
		isOwn  bool
		change func(command *Job, running *pb.JobSpec)
	}{
		{"", false, func(*Job, *pb.JobSpec) {}},
		{"it has --fresh", true, func(j *Job, _ *pb.JobSpec) { j.Request.Spec.Workspace.Fresh = true }},
		{"it has --pull", true, func(j *Job, _ *pb.JobSpec) { j.Request.Spec.Pull = true }},
		{"that job has --no-write", false, func(_ *Job, running *pb.JobSpec) { running.Workspace.WriteBack = false }},
		{"their limits differ", false, func(_ *Job, running *pb.JobSpec) { running.Limits = limits }},
		{"their limits differ", true, func(j *Job, running *pb.JobSpec) {
			j.Request.Spec.Limits = limits
			running.Workspace.WriteBack = false
		}},
		{"their secrets", true, func(j *Job, _ *pb.JobSpec) { j.Secrets = secrets }},
		{"their secrets", false, func(_ *Job, running *pb.JobSpec) { running.Sealed = sealed }},
		{"without --allow-shell", true, func(j *Job, running *pb.JobSpec) { j.Secrets, running.Sealed = secrets, sealed }},
		{"up to date", false, func(_ *Job, running *pb.JobSpec) { running.Workspace.Rules = nil }},
	} {
		newSpec := func() *pb.JobSpec {
			return &pb.JobSpec{Streams: true, Workspace: &pb.Workspace{WriteBack: true, Rules: &pb.SharingRules{}}}
		}
		command, running := &Job{Request: &pb.SubmitRequest{Spec: newSpec()}}, newSpec()
		c.change(command, running)
		got := cmp.Or(command.checkSettings(&pb.Job{Spec: running}), &refusal{})
		if !strings.Contains(got.why, c.why) || (got.why == "") != (c.why == "") || got.isOwn != c.isOwn {
			t.Errorf("the refusal is %+v, want %q and %v", got, c.why, c.isOwn)
		}
	}
}

func TestSharingGivesOneLineForARefusalAndNoneForSuccess(t *testing.T) {
	s := &sharing{search: &search{}, join: liveMark{job: 7}}
	if s.readNotice(jobkind.DescribeSharing(7)) || !s.isGranted {
		t.Error("the worker's consent is shown, or not noted")
	}
	refusal := jobkind.DescribeNotSharing(7, "that job has ended")
	if !s.readNotice(refusal) || s.isGranted {
		t.Error("the refusal is not shown, or not noted")
	}
	if s.readNotice(refusal) || s.readNotice(jobkind.SecondWorkspaceNotice) || !s.readNotice("warning: something else") {
		t.Error("the refusal is repeated, or hides other notices")
	}
}

func TestWorkspaceIsOfferedUntilItsLastCommandEnds(t *testing.T) {
	marks := jobMarks{dir: t.TempDir(), prefix: "tree-"}
	first, second := liveMark{first: 1, job: 1}, liveMark{first: 1, job: 2}
	endFirst, endSecond := marks.markLive(t.Context(), first), marks.markLive(t.Context(), second)
	testenv.Must(t, os.WriteFile(marks.journalFile(1), nil, 0o600))
	expectOffers := func(want ...liveMark) {
		t.Helper()
		got := marks.sweepLiveMarks(t.Context())
		if _, err := os.Stat(marks.journalFile(1)); !slices.Equal(got, want) || (err == nil) != (len(want) > 0) {
			t.Errorf("the offers are %v, want %v; the journal gives %v", got, want, err)
		}
	}
	expectOffers(first, second)
	if other := (jobMarks{dir: marks.dir, prefix: "other-"}).sweepLiveMarks(t.Context()); len(other) > 0 {
		t.Errorf("another tree is offered %v", other)
	}
	endFirst()
	expectOffers(second)
	endSecond()
	expectOffers()
}
