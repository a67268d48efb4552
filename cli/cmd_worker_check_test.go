//go:build linux

package cli

import (
	"bytes"
	"strings"
	"testing"

	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/machine"
)

func TestMachineReport(t *testing.T) {
	r := &machine.Report{
		Parts: []machine.Part{{Name: "git", OK: true, Says: "git version 2.39"}, {Name: "runc", Says: "not found", Fix: "install runc"}},
		Kinds: []machine.Kind{{Name: "command"}, {Name: "sandbox", Missing: []string{"runc"}}},
	}
	for _, c := range []struct {
		asked string
		code  int
	}{
		{"", 1}, {"command", 0}, {"sandbox", 1}, {"command sandbox", 1}, {"nosuch", exitUsage},
	} {
		var out bytes.Buffer
		if err := printMachineReport(&out, r, strings.Fields(c.asked)); exitCode(err) != c.code {
			t.Errorf("%q: %v, want exit code %d\n%s", c.asked, err, c.code, out.String())
		}
		want := "git        ok       git version 2.39\nrunc       missing  not found\n           to fix:  install runc\n\n" +
			"command    jobs can run\nsandbox    jobs cannot run; missing: runc\n"
		if c.code != exitUsage && out.String() != want {
			t.Errorf("it says\n%s", out.String())
		}
	}
}

func TestMachineReportWithoutCgroups(t *testing.T) {
	r := &machine.Report{Parts: []machine.Part{{Name: "root", OK: true}, {Name: "cgroups"}}, Kinds: []machine.Kind{{Name: "command"}},
		Missing: executor.Missing{jobkind.Limits: "missing: cgroups"}}
	var out bytes.Buffer
	if err := printMachineReport(&out, r, nil); err != nil || !strings.Contains(out.String(), "no jobs with --cpu, --memory or --pids; missing: cgroups\n") {
		t.Errorf("%v, and it says\n%s", err, out.String())
	}
}
