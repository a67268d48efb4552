package cli

import (
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

func TestWaitingJobPointsToExplain(t *testing.T) {
	for state, points := range map[pb.JobState]bool{pb.JobState_JOB_STATE_QUEUED: true, pb.JobState_JOB_STATE_RUNNING: false} {
		var out strings.Builder
		e, j := &cmdenv.Env{Stale: true}, &pb.Job{Id: 7, State: state}
		err := ui.Text{W: &out}.Print(j, func(table *ui.Table) { showWhyWaiting(t.Context(), e, nil, table, j) })
		if err != nil || strings.Contains(out.String(), "weir job explain 7") != points {
			t.Errorf("%v: %q, %v", state, out.String(), err)
		}
	}
}

func TestEmptyListSaysWhetherAFilterIsTheCause(t *testing.T) {
	for o, want := range map[jobsOptions]string{{limit: 20}: "there are no jobs", {pool: "p"}: "no job matches", {name: "Unit"}: "must be exact"} {
		if have := o.describeEmptyList(); !strings.Contains(have, want) {
			t.Errorf("%+v: have %q, want %q", o, have, want)
		}
	}
}

// weir job show prints every setting that the job was submitted with.
func TestJobShowPrintsWholeSpec(t *testing.T) {
	spec := &pb.JobSpec{
		Kind: &pb.JobSpec_Command{Command: &pb.CommandJob{
			Argv: []string{"make", "all"},
			Env:  []*pb.EnvVar{{Name: "A", Value: "1"}, {Name: "B", Value: "a-token"}},
			Dir:  "sub",
		}},
		Git:       &pb.GitContext{Url: "https://example.org/app.git", Commits: []string{"abc"}, NoHistory: true},
		CacheHint: "hint", Urgent: true, Slots: 8, Priority: 3, TimeLimitMs: 60_000, WaitLimitMs: 90_000, LogLimitBytes: 1 << 20,
		Labels:         []*pb.Label{{Name: "arch", Value: "arm64"}, {Name: "os", Value: "linux"}},
		Sealed:         &pb.SealedSecrets{Ids: []string{"token"}},
		Concurrency:    &pb.Concurrency{Key: "deploy", Most: 2},
		RetryExitCodes: []int32{75, 137},
		Limits:         &pb.Limits{CpuMillis: 1500, MemoryBytes: 2 << 30, Pids: 99},
	}
	showsSpec(t, spec,
		"command make all", "variables A B", "directory sub", "repository https://example.org/app.git",
		"commits abc history not needed", "cache hint hint", "urgent yes",
		"slots 8 of one worker", "labels arch=arm64 os=linux", "priority 3", "at most 2 at once with key deploy", "retried after exit codes 75 137",
		"time limit 1m00s", "wait limit 1m30s", "log limit 1 MiB", "limits 1.5 processors, 2 GiB of memory, 99 processes", "secrets token",
	)
	showsSpec(t, &pb.JobSpec{
		Kind: &pb.JobSpec_Sandbox{Sandbox: &pb.SandboxJob{
			Image:   "debian",
			Network: "host",
			Command: &pb.CommandJob{Argv: []string{"ls"}},
		}},
	},
		"image debian network host command ls")
	showsSpec(t, &pb.JobSpec{Kind: &pb.JobSpec_Docker{Docker: &pb.DockerJob{
		Dockerfile: &pb.DockerJob_Contents{Contents: "FROM x\nRUN y\n"},
		BuildArgs:  []*pb.EnvVar{{Name: "V", Value: "a-token"}, {Name: "W"}},
		Target:     "app",
		Platform:   "linux/arm64",
		Squash:     true,
		IncludeGit: true,
		CacheFrom:  []string{"r/a", "r/b"},
		CacheTo:    "r/c",
		Push:       "r/app:1",
	}}},
		"dockerfile FROM x build args V W built target app, platform linux/arm64, squashed, with .git, cache from r/a r/b, cache to r/c push r/app:1")
}

// showsSpec checks that the printed spec contains all of parts, and no values of environment
// variables.
func showsSpec(t *testing.T, spec *pb.JobSpec, parts ...string) {
	t.Helper()
	var out strings.Builder
	testenv.Must(t, (ui.Text{W: &out}).Print(nil, func(t *ui.Table) { showSpec(t, spec) }))
	shown := strings.Join(strings.Fields(out.String()), " ")
	for _, part := range parts {
		if !strings.Contains(shown, part) {
			t.Errorf("it lacks %q:\n%s", part, out.String())
		}
	}
	if strings.Contains(shown, "a-token") {
		t.Errorf("it shows the value of a variable:\n%s", out.String())
	}
}
