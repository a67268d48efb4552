//go:build linux

package processtest

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/testenv"
)

// TestDemo: weir dev needs no root, no network and no compiler, and its output fits on one screen. It leaves
// no process or file behind, even if it is stopped in the middle of its build.
func TestDemo(t *testing.T) {
	testenv.NeedRoot(t)
	t.Parallel()
	checks := []string{"job 2 succeeded after 1 attempt(s)", "identical to the worker's own", "downloaded intact"}
	for name, c := range map[string]struct {
		before string // shell commands to run before weir dev
		stop   bool
		says   []string // texts that the output must contain, in this order
	}{
		"with a compiler": {
			before: "bin=$bin:/usr/bin",
			says:   append([]string{"-o check\n", "ok  division\n", "killing the leader", "Job succeeded"}, checks...),
		},
		"without a compiler, in a shallow clone": {before: `
			git init --quiet all
			cd all
			echo module github.com/weirbuild/weir >go.mod
			git add .
			git commit --quiet -m one
			git commit --quiet -m two --allow-empty
			git clone --quiet --depth 1 "file://$PWD" ../clone
			cd ../clone`,
			says: append([]string{" calc.h\n", "killing the leader", "Job succeeded"}, checks...)},
		"stopped": {before: `
			rm $bin/sha256sum
			printf '#!/bin/sh\nexec sleep 1000\n' >$bin/sha256sum
			chmod 755 $bin/sha256sum`,
			stop: true, says: []string{"weir: terminated signal received\ncode 5\n"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			said := runDemo(t, c.before, c.stop)
			rest := said
			for _, want := range append(c.says, "that is all\n") {
				_, after, isFound := strings.Cut(rest, want)
				if !isFound {
					t.Fatalf("it does not say %q, or not in this order:\n%s", want, said)
				}
				rest = after
			}
			if strings.Contains(said, " is left: ") {
				t.Errorf("it has not cleaned up:\n%s", said)
			}
			checkFitsScreen(t, said[:strings.LastIndex(said, "\ncode ")])
		})
	}
}

func checkFitsScreen(t *testing.T, said string) {
	t.Helper()
	lines := strings.Split(said, "\n")
	// The screen has 40 lines, and the user's command and the next prompt take two of them.
	if len(lines) > 38 {
		t.Errorf("it prints %d lines:\n%s", len(lines), said)
	}
	for _, line := range lines {
		if len(line) > 80 {
			t.Errorf("this line has more than 80 columns: %s", line)
		}
	}
}

// demoScript runs weir dev with only the programs in $bin. The script is process 1 of its PID
// namespace, so it can list every leftover process.
const demoScript = `
set +e
PATH=$bin "$weir" dev & dev=$!
if read -r _; then kill "$dev"; fi
wait "$dev"
echo "code $?"
for p in /proc/[0-9]*; do
	[ "$p" = /proc/1 ] || { read -r name <"$p/comm"; echo "a process is left: $name"; }
done
for file in "$TMPDIR"/*; do
	[ ! -e "$file" ] || echo "a file is left: $file"
done
echo that is all`

// runDemo runs weir dev as an ordinary user, and returns its output and what it left behind.
func runDemo(t *testing.T, before string, stop bool) string {
	t.Helper()
	const daemon = 1 // uid of the user "daemon"
	dir := weirtest.PublicDir(t)
	for _, name := range []string{"bin", "tmp", "home"} {
		path := filepath.Join(dir, name)
		testenv.Must(t, os.Mkdir(path, 0o755))
		testenv.Must(t, os.Chown(path, daemon, daemon))
	}
	for _, name := range []string{"sh", "git", "sha256sum", "sleep", "true"} {
		program, err := exec.LookPath(name)
		if err == nil {
			err = os.Symlink(program, filepath.Join(dir, "bin", name))
		}
		testenv.Must(t, err)
	}
	user := fmt.Sprint(daemon)
	testenv.Need(t, "cc", "gcc")
	testenv.Need(t, "ip", "iproute2")
	cmd := exec.Command("unshare", "--mount", "--pid", "--net", "--fork", "--kill-child", "--mount-proc",
		"sh", "-ec", `ip link set lo up; exec "$@"`, "sh",
		testenv.Need(t, "setpriv", "util-linux"), "--reuid", user, "--regid", user, "--clear-groups",
		"/bin/sh", "-c", "set -e; exec 2>&1\n"+before+demoScript)
	cmd.Dir = filepath.Join(dir, "home")
	cmd.Env = []string{"weir=" + weirtest.Program(t), "bin=" + filepath.Join(dir, "bin"), "PATH=" + os.Getenv("PATH"),
		"HOME=" + cmd.Dir, "TMPDIR=" + filepath.Join(dir, "tmp"),
		"GIT_AUTHOR_NAME=a", "GIT_AUTHOR_EMAIL=a@b", "GIT_COMMITTER_NAME=a", "GIT_COMMITTER_EMAIL=a@b"}
	return runUntilExit(t, cmd, stop)
}

// runUntilExit runs a command until it exits. If stop is set, it asks the command to stop once the
// demo's build is running.
func runUntilExit(t *testing.T, cmd *exec.Cmd, stop bool) string {
	t.Helper()
	input, err := cmd.StdinPipe()
	testenv.Must(t, err)
	output, err := cmd.StdoutPipe()
	testenv.Must(t, err)
	testenv.Must(t, cmd.Start())
	if !stop {
		input.Close()
	}
	var said strings.Builder
	for lines := bufio.NewScanner(output); lines.Scan(); {
		fmt.Fprintln(&said, lines.Text())
		if stop && strings.Contains(lines.Text(), "job 2 is running on ") {
			fmt.Fprintln(input)
		}
	}
	if err := cmd.Wait(); err != nil {
		t.Errorf("%v\n%s", err, said.String())
	}
	return said.String()
}
