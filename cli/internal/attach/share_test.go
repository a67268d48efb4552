//go:build unix

package attach

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
)

func TestSharingNeedsTheSameSettings(t *testing.T) {
	for want, change := range map[string]func(command *Job, running *pb.JobSpec){
		"":                        func(*Job, *pb.JobSpec) {},
		"it has --fresh":          func(j *Job, _ *pb.JobSpec) { j.Request.Spec.Workspace.Fresh = true },
		"it has --pull":           func(j *Job, _ *pb.JobSpec) { j.Request.Spec.Pull = true },
		"that job has --no-write": func(_ *Job, running *pb.JobSpec) { running.Workspace.WriteBack = false },
		"their limits differ":     func(_ *Job, running *pb.JobSpec) { running.Limits = &pb.Limits{Pids: 9} },
		"their secrets":           func(j *Job, _ *pb.JobSpec) { j.Secrets = map[string][]byte{"key": nil} },
		"without --allow-shell": func(j *Job, running *pb.JobSpec) {
			j.Secrets, running.Sealed = map[string][]byte{"key": nil}, &pb.SealedSecrets{Ids: []string{"key"}}
		},
	} {
		newSpec := func() *pb.JobSpec { return &pb.JobSpec{Workspace: &pb.Workspace{WriteBack: true}} }
		command, running := &Job{Request: &pb.SubmitRequest{Spec: newSpec()}}, newSpec()
		change(command, running)
		if got := command.whyNotShared(running); !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("the reason is %q, want %q", got, want)
		}
	}
}

func TestSharingGivesOneLineForARefusalAndNoneForSuccess(t *testing.T) {
	s := &sharing{liveMark: liveMark{job: 7}}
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
