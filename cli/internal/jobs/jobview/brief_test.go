package jobview

import (
	"bytes"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

func TestBriefLeavesOutOnlyTheWorkersRoutineLines(t *testing.T) {
	const (
		opening = "Building on w1\nUnpacked the uploaded directory: 3 files, 96 B\n"
		closing = "Stored the artifacts: 1 file, 2 B\nTime: waiting 1s, running 2s\nJob succeeded\n"
	)
	for _, c := range []struct {
		parts []string
		want  string
	}{
		{[]string{opening + "PASS\n" + closing}, "PASS\n"},
		{[]string{opening, "no new", "line", "\n" + closing}, "no newline\n"},
		{[]string{"Building on w1\nWarning: old\nCache a: not used: why\nCache b: kept on this worker\nok\n"}, "Warning: old\nCache a: not used: why\nok\n"},
		{[]string{opening + "Running prepare: npm ci\nadded 1\n", "\nRunning the command\nok\n" + closing}, "added 1\nok\n"},
		{[]string{opening + "ok\nRunning the command\n" + opening + closing, closing}, "ok\nRunning the command\n" + opening + closing},
		{[]string{opening + "Job succeeded\n", "more\n" + closing}, "Job succeeded\nmore\n"},
		{[]string{opening + "said: ", "Job succeeded\n"}, "said: Job succeeded\n"},
		{[]string{opening + "Time: waiting 1s\nJob failed: why\n"}, "Time: waiting 1s\nJob failed: why\n"},
		{[]string{opening + "(from alpine)\n"}, "(from alpine)\n"},
	} {
		var b Brief
		var got []byte
		for _, part := range c.parts {
			shown, _ := b.filterLog([]byte(part))
			got = append(got, shown...)
		}
		if string(got) != c.want {
			t.Errorf("%q is shown as %q, want %q", c.parts, got, c.want)
		}
	}
}

func TestBriefNamesAJobOnceUnlessItFails(t *testing.T) {
	const introduction = "weir: job 7 is waiting: all slots are taken; https://example.org/job/7\n"
	for kind, want := range map[pb.OutcomeKind][]string{
		pb.OutcomeKind_OUTCOME_SUCCEEDED: {"weir: job 7 succeeded"},
		pb.OutcomeKind_OUTCOME_FAILED:    {"Time: waiting 1s", "weir: job 7 failed", "weir: artifacts: "},
	} {
		var out bytes.Buffer
		p := &ProgressPrinter{
			Env: &cmdenv.Env{Stdout: &out, Stderr: &out}, Reported: map[string]bool{}, brief: &Brief{Page: "https://example.org/job/7"},
		}
		queued, attempts := &pb.Job{Id: 7, State: pb.JobState_JOB_STATE_QUEUED}, []*pb.Attempt{{Number: 1, Worker: "w1"}}
		testenv.Must(t, p.Event(&pb.JobEvent{Job: queued}))
		testenv.Must(t, p.Event(&pb.JobEvent{Job: queued, Why: "all slots are taken"}))
		testenv.Must(t, p.Event(&pb.JobEvent{Job: &pb.Job{Id: 7, State: pb.JobState_JOB_STATE_RUNNING, Attempts: attempts}}))
		testenv.Must(t, p.Log(&pb.LogData{Data: []byte("Building on w1\nTime: waiting 1s\n")}))
		p.printOutcome(&pb.Job{Id: 7, Attempts: attempts, Outcome: &pb.Outcome{Kind: kind}, Artifacts: &pb.Artifacts{Bundle: "b"}})
		rest, isIntroduced := strings.CutPrefix(out.String(), introduction)
		lines := strings.Split(strings.TrimSuffix(rest, "\n"), "\n")
		if !isIntroduced || len(lines) != len(want) {
			t.Fatalf("%v: %s", kind, &out)
		}
		for i, line := range lines {
			if !strings.HasPrefix(line, want[i]) {
				t.Errorf("%v: %q, want %q", kind, line, want[i])
			}
		}
	}
}
