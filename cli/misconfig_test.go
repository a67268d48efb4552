package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/workerd/session/sessiontest"
)

// What only the operator can mend ends a worker with the exit code of a wrong
// configuration, so that its service manager does not start it again and again. What may
// come back by itself does not.
func TestExitCodesOfWorkersThatCannotStart(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only a worker that is root has another job user")
	}
	base := t.TempDir()
	open, closed := filepath.Join(base, "open"), filepath.Join(base, "closed")
	for dir, mode := range map[string]os.FileMode{base: 0o755, filepath.Dir(base): 0o755, open: 0o755, closed: 0o700} {
		if err := os.MkdirAll(dir, mode); err != nil {
			t.Fatal(err)
		}
		if err := os.Chmod(dir, mode); err != nil {
			t.Fatal(err)
		}
	}
	program := filepath.Join(closed, "deploy")
	if err := os.WriteFile(program, []byte("#!/bin/sh\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	connect := sessiontest.Start(t, 1).Save(t, base)
	for name, c := range map[string]struct {
		args string
		code int
		says []string
	}{
		"a work directory out of reach":     {"--allow-command --work-dir " + closed + "/work", exitUsage, []string{closed, "nobody", "--work-dir", "chmod o+x"}},
		"a variable that cannot be passed":  {"--allow-command --work-dir " + open + "/work --pass-env A-B", exitUsage, []string{"A-B"}},
		"a program out of reach":            {"--custom deploy=" + program + " --work-dir " + open + "/work", exitUsage, []string{closed, "nobody"}},
		"a program that is not there (yet)": {"--custom deploy=/not/there/yet --work-dir " + open + "/work", exitInternal, []string{"no such file"}},
		"a state directory for others":      {"--allow-command --state-dir " + open, exitUsage, []string{"chmod 700"}},
	} {
		t.Run(name, func(t *testing.T) {
			args := []string{"worker", "--connect", connect, "--state-dir", filepath.Join(t.TempDir(), "state"), "--job-user", "nobody", "--pool", "p", "--metrics-listen", ""}
			code, _, said := run(t, append(args, strings.Fields(c.args)...)...)
			if code != c.code {
				t.Errorf("exit code %d, want %d: %s", code, c.code, said)
			}
			for _, word := range c.says {
				if !strings.Contains(said, word) {
					t.Errorf("%q does not say %q", said, word)
				}
			}
		})
	}
}
