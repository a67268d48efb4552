//go:build linux

package cli

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/session/sessiontest"
)

// A worker exits with the code for an invalid configuration if only the operator can fix the
// problem, so that its service manager does not restart it in a loop. A problem that may go away by
// itself gives another exit code.
func TestExitCodesOfWorkersThatCannotStart(t *testing.T) {
	testenv.NeedRoot(t)
	base := t.TempDir()
	open, closed := filepath.Join(base, "open"), filepath.Join(base, "closed")
	for dir, mode := range map[string]os.FileMode{base: 0o755, filepath.Dir(base): 0o755, open: 0o755, closed: 0o700} {
		testenv.Must(t, os.MkdirAll(dir, mode))
		testenv.Must(t, os.Chmod(dir, mode))
	}
	program := filepath.Join(closed, "deploy")
	testenv.Must(t, os.WriteFile(program, []byte("#!/bin/sh\n"), 0o755))
	theirs := []string{"disk/docker/volumes/db", "home/git/project.git/HEAD", "diary/journal"}
	for _, file := range theirs {
		file = filepath.Join(base, file)
		testenv.Must(t, errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte("mine"), 0o600)))
		defer func() {
			if text, err := os.ReadFile(file); string(text) != "mine" {
				t.Errorf("a worker changed %s: %q, %v", file, text, err)
			}
		}()
	}
	defer syscall.Umask(syscall.Umask(0o077))
	connect := sessiontest.Start(t, 1).Save(t, base)
	for name, c := range map[string]struct {
		args string
		code int
		says []string
	}{
		"a work directory out of reach": {"--allow-command --work-dir " + closed + "/work",
			cmdenv.ExitUsage, []string{closed, "nobody", "--work-dir", "chmod o+x"}},
		"a variable that cannot be passed": {"--allow-command --work-dir " + open + "/work --pass-env A-B", cmdenv.ExitUsage, []string{"A-B"}},
		"a program out of reach":           {"--custom deploy=" + program + " --work-dir " + open + "/work", cmdenv.ExitUsage, []string{closed, "nobody"}},
		"a program that is not there":      {"--custom deploy=/not/there --work-dir " + open + "/work", cmdenv.ExitUsage, []string{"no such file"}},
		"somebody's disk": {"--allow-command --work-dir " + base + "/disk",
			cmdenv.ExitUsage, []string{"--work-dir", "did not make", "docker"}},
		"somebody's repositories":      {"--allow-command --state-dir " + base + "/home", cmdenv.ExitUsage, []string{"--state-dir", "project.git"}},
		"somebody's journal":           {"--allow-command --state-dir " + base + "/diary", cmdenv.ExitUsage, []string{"--state-dir", "journal"}},
		"a state directory for others": {"--allow-command --state-dir " + open, cmdenv.ExitUsage, []string{"chmod 700"}},
	} {
		t.Run(name, func(t *testing.T) {
			args := []string{"worker", "--connect", connect, "--state-dir", filepath.Join(t.TempDir(), "state"),
				"--job-user", "nobody", "--pool", "p", "--metrics-listen", ""}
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
	if mask := syscall.Umask(0o022); mask != 0o022 {
		t.Errorf("a worker keeps the umask %03o", mask)
	}
}

func TestGitClientsMustBeNames(t *testing.T) {
	if err := checkClientNames("git-credentials-for", []string{"ci", "teama teamb"}); err == nil || !strings.Contains(err.Error(), `"teama teamb"`) {
		t.Errorf("with a blank: %v", err)
	}
	if err := checkClientNames("git-credentials-for", []string{"ci", "team-a.b"}); err != nil {
		t.Error(err)
	}
}
