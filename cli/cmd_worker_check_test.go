//go:build linux

package cli

import (
	"bytes"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/machine"
)

func TestMachineReport(t *testing.T) {
	r := &machine.Report{
		Parts:   []machine.Part{{Name: "git", OK: true, Says: "git version 2.39"}, {Name: "runc", Says: "not found", Fix: "install runc"}},
		Kinds:   []machine.Kind{{Name: "command"}, {Name: "sandbox", Missing: []string{"runc"}}},
		Working: jobkind.PrivateNetwork,
	}
	var out bytes.Buffer
	if err := printMachineReport(&out, r); cmdenv.ExitCode(err) != 1 {
		t.Errorf("%v, want exit code 1", err)
	}
	want := "git        ok       git version 2.39\nrunc       missing  not found\n           to fix:  install runc\n\n" +
		"command    jobs can run\ncontainer  jobs cannot run; missing: runc\n\nPrivate networks (--network private) work.\n" +
		"\n--teams would work here.\n"
	if out.String() != want {
		t.Errorf("it says\n%s", out.String())
	}
}

func TestMachineReportRefusesUnknownKinds(t *testing.T) {
	c := newWorkerCheck(&cmdenv.Env{})
	if err := c.RunE(c, []string{"command", "nosuch"}); cmdenv.ExitCode(err) != cmdenv.ExitUsage {
		t.Errorf("got %v", err)
	}
}

func TestMachineReportWithoutCgroups(t *testing.T) {
	r := &machine.Report{Parts: []machine.Part{{Name: "root", OK: true}, {Name: "cgroups"}}, Kinds: []machine.Kind{{Name: "command"}},
		Missing: executor.Missing{jobkind.Limits: "missing: cgroups"}}
	var out bytes.Buffer
	if err := printMachineReport(&out, r); err != nil || !strings.Contains(out.String(), "no jobs with --cpu, --memory or --pids; missing: cgroups\n") {
		t.Errorf("%v, and it says\n%s", err, out.String())
	}
}

func TestMachineReportOnTeams(t *testing.T) {
	for want, gaps := range map[string]machine.TeamsGaps{
		"--teams would not work here: a; b.":                  {All: []string{"a", "b"}, Containers: []string{"c"}},
		"--teams would work here only without containers: c.": {Containers: []string{"c"}},
	} {
		var out bytes.Buffer
		if err := printMachineReport(&out, &machine.Report{Teams: gaps}); err != nil || !strings.Contains(out.String(), want) {
			t.Errorf("got %v and %q, want %q", err, out.String(), want)
		}
	}
}

func TestMachineReportKnowsBothNamesOfContainerJobs(t *testing.T) {
	c := newWorkerCheck(&cmdenv.Env{})
	err := c.RunE(c, []string{"container", "sandbox", "nosuch"})
	if err == nil || !strings.Contains(err.Error(), `"nosuch"`) || strings.Contains(err.Error(), "sandbox") {
		t.Errorf("got %v", err)
	}
}

func TestWorkerCheckLooksAtTheJobUser(t *testing.T) {
	testenv.Slow(t, "makes namespaces or mounts")
	testenv.NeedRoot(t)
	for user, want := range map[string]string{"root": "jobs may not run as root", "nosuchuser": `look up job user "nosuchuser"`} {
		_, out, _ := run(t, "worker", "check", "command", "--state-dir", t.TempDir(), "--job-user", user)
		out = strings.Join(strings.Fields(out), " ")
		if !strings.Contains(out, "--teams would not work here") || !strings.Contains(out, want) {
			t.Errorf("--job-user %s: %s", user, out)
		}
	}
}
