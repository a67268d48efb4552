//go:build linux

package cli

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/cmdline"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/pb"
)

func TestSynonymsNameRealCommands(t *testing.T) {
	for typed, want := range map[string]string{
		"job list -n 3": "jobs -n 3", "jobs ls": "jobs", "jobs show 3": "job show 3", "job 3": "job show 3", "jobs stop 3": "job cancel 3",
		"cancel 1 2": "job cancel 1 2", "--connect ls workers": "worker list --connect ls", "workers show p w": "worker show p w",
		"pools add p": "pool create p", "client create c": "client add c", "worker rm p w": "worker forget p w", "nodes": "raft list",
		"version": "--version", "job --connect list show 1": "job --connect list show 1", "pool create ls": "pool create ls",
		"submit --pool p ls": "submit --pool p ls", "run -- list": "run -- list", "help jobs": "help jobs", "worker --name ls": "worker --name ls",
	} {
		got, err := cmdline.ResolveSynonyms(Commands(), strings.Fields(typed))
		if err != nil || strings.Join(got, " ") != want {
			t.Errorf("weir %s: %q, %v; want %s", typed, got, err, want)
		}
	}
	for typed, meant := range cmdline.SynonymousCommands {
		if c, rest, _ := Commands().Find(strings.Fields(typed)); len(rest) == 0 {
			t.Errorf("the synonym %q hides %s", typed, c.CommandPath())
		}
		if err := checkCommandExists(meant); err != nil {
			t.Errorf("%s: %v", meant, err)
		}
	}
}

func TestMistakesGetAdvice(t *testing.T) {
	t.Setenv(cmdenv.CapabilityEnv, "")
	for line, says := range map[string]string{
		"submt --pool p -- make": "Did you mean `weir submit`?",
		"stauts":                 "Did you mean `weir status`?",
		"job cancle 1":           "Did you mean `weir job cancel`?",
		"job lsit":               "Did you mean `weir jobs`?",
		"evict p w":              "Did you mean `weir worker evict`?",
		"jobs --stat failed":     "Did you mean --state?",
		"jobs --branch main":     "Did you mean --ref?",
		"jobs --hint h":          "Did you mean --cache-hint?",
		"jobs -pool p":           "Did you mean --pool?",
		"worker show w1":         `NAME is missing ("w1" was taken as POOL)`,
		"worker drain w1":        `"w1" was taken as the pool`,
		"worker forget w1":       `"w1" was taken as the pool`,
		"job show 1 2":           `unexpected argument "2"`,
		"submit --pool p --link javascript:x true": "not an http or https URL",
	} {
		if code, _, said := run(t, strings.Fields(line)...); code != cmdenv.ExitUsage || !strings.Contains(said, says) {
			t.Errorf("weir %.60s: exit code %d, said %q; want %q", line, code, said, says)
		}
	}
}

func TestEarlyChecksKeepTheExitCodesOfTheCluster(t *testing.T) {
	t.Setenv(cmdenv.CapabilityEnv, "")
	code, _, said := run(t, "submit", "--pool", "p", "--repo", "https://x/y", "--commit", "main", "true")
	if code != cmdenv.ExitRefused || !strings.Contains(said, "give its full hash") {
		t.Errorf("a branch as --commit: exit code %d, said %q", code, said)
	}
	_, _, withoutReason := run(t, "job", "cancel", "1")
	_, _, said = run(t, "job", "cancel", "1", "--reason", strings.Repeat("x", 5000))
	if want := "weir: warning: --reason is 5000 bytes long; only the first 1024 are kept\n" + withoutReason; said != want {
		t.Errorf("a long reason: said %q, want %q", said, want)
	}
}

func TestEveryMissingArgumentIsNamed(t *testing.T) {
	cmdline.VisitCommands(Commands(), func(c *cobra.Command) {
		if c.Args == nil {
			return
		}
		required := cmdline.RequiredArguments(c)
		for n := range 4 {
			err := c.ValidateArgs(make([]string, n))
			if n < len(required) && (err == nil || !strings.Contains(err.Error(), " missing") || !strings.Contains(err.Error(), required[n])) {
				t.Errorf("%s with %d arguments: %v", c.CommandPath(), n, err)
			}
			if err != nil && strings.Contains(err.Error(), "arg(s)") {
				t.Errorf("%s only counts its %d arguments: %v", c.CommandPath(), n, err)
			}
		}
	})
}

func TestHelpBeginsWithWhatPeopleNeed(t *testing.T) {
	cmdline.VisitCommands(Commands(), func(c *cobra.Command) {
		var help strings.Builder
		printHelp(&help, c, 80)
		before, after, _ := strings.Cut(help.String(), "Exit codes:")
		if strings.Contains(after, "Examples:") || !strings.Contains(before, "Usage:") {
			t.Errorf("%s: the exit codes come too early", c.CommandPath())
		}
		if _, commands, _ := strings.Cut(before, "make test\n\n"); !c.HasParent() {
			if lines := strings.Split(commands, "\n"); !strings.HasPrefix(lines[1], "  exec ") || !strings.HasPrefix(lines[2], "  run ") {
				t.Errorf("the first commands are %q", lines[:3])
			}
		}
	})
}

func TestEveryPrintedStateIsAccepted(t *testing.T) {
	states := append([]string{ui.State(&pb.Job{State: pb.JobState_JOB_STATE_RUNNING, CancelRequested: true})}, jobStateNames...)
	states = append(states, ui.StateOrWait(&pb.Job{State: pb.JobState_JOB_STATE_BACKOFF, AwaitsArtifacts: true}))
	for state := range len(pb.JobState_name) - 1 {
		for kind := range len(pb.OutcomeKind_name) - 1 {
			states = append(states, ui.State(&pb.Job{State: pb.JobState(state + 1), Outcome: &pb.Outcome{Kind: pb.OutcomeKind(kind + 1)}}))
		}
	}
	for _, state := range states {
		req := &pb.ListJobsRequest{}
		if err := selectState(req, state); err != nil || (len(req.States)+len(req.Outcomes) == 0 && !req.Unrunnable) {
			t.Errorf("--state %q: %v, %v", state, req, err)
		}
	}
}

func TestEmptyConcurrencyGetsAWarning(t *testing.T) {
	t.Setenv(cmdenv.CapabilityEnv, "")
	_, _, without := run(t, "submit", "--pool", "p", "true")
	_, _, said := run(t, "submit", "--pool", "p", "--concurrency", "", "true")
	if warning, rest, _ := strings.Cut(said, "\n"); !strings.HasPrefix(warning, "weir: warning: --concurrency is empty") || rest != without {
		t.Errorf("said %q, want a warning before %q", said, without)
	}
}
