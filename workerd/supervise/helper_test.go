//go:build linux

package supervise

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
)

const markVar = "SUPERVISE_TEST_MARK"

const nobody = 65534

func init() {
	maps.Copy(roles, map[string]func(){
		"worker":   roleWorker,
		"storm":    roleStorm,
		"hop":      roleHop,
		"give-out": roleGiveOut,
		"no-cores": roleNoCores,
	})
}

// usableModes returns the modes that can work for this user.
func usableModes() []Mode {
	if os.Geteuid() == 0 {
		return []Mode{Namespace, Subreaper, ProcessGroup}
	}
	return []Mode{UserNamespace, Subreaper, ProcessGroup}
}

func eachMode(t *testing.T, test func(t *testing.T, r *Runner)) {
	t.Helper()
	for _, m := range usableModes() {
		t.Run(m.String(), func(t *testing.T) {
			if m.HasNamespaces() {
				testenv.Slow(t, "makes namespaces or mounts")
			}
			r := &Runner{Mode: m}
			t.Cleanup(r.Close)
			if err := r.probeMode(t.Context()); err != nil {
				testenv.Missing(t, "a machine on which this mode works: "+err.Error())
			}
			test(t, r)
		})
	}
}

// shellCommand is a command in /bin/sh whose processes carry a mark in their environment.
func shellCommand(mark, script string) Command {
	return Command{Argv: []string{"/bin/sh", "-c", script}, Dir: "/", Env: []string{"PATH=/usr/bin:/bin", markVar + "=" + mark}}
}

// escapeIn adapts a script to a mode. A new session escapes ProcessGroup, but the new process group that
// timeout makes does not.
func escapeIn(m Mode, script string) string {
	if m != ProcessGroup {
		return script
	}
	return strings.NewReplacer("setsid -w", "timeout 2000", "setsid", "timeout 2000").Replace(script)
}

func newMark(t *testing.T) string {
	return fmt.Sprintf("%s-%d-%d", strings.ReplaceAll(t.Name(), " ", "_"), os.Getpid(), time.Now().UnixNano())
}

// markedProcesses lists the processes that carry the mark, zombies aside.
func markedProcesses(mark string) (pids []int) {
	files, _ := filepath.Glob("/proc/[0-9]*/environ")
	for _, file := range files {
		env, err := os.ReadFile(file)
		if err == nil && bytes.Contains(append(env, 0), []byte(markVar+"="+mark+"\x00")) {
			pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(file)))
			pids = append(pids, pid)
		}
	}
	return pids
}

// isRunning reports whether a process is more than a zombie that waits for its parent.
func isRunning(pid int) bool {
	line, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	return err == nil && len(line) > 0
}

// roleCommand starts this test binary again in one of its roles.
func roleCommand(role string, env ...string) *exec.Cmd {
	cmd := exec.Command("/proc/self/exe")
	cmd.Env = append(env, roleVar+"="+role, "PATH=/usr/bin:/bin")
	return cmd
}

// TestAsNobody runs every other test without root, if this is root.
func TestAsNobody(t *testing.T) {
	testenv.Slow(t, "makes namespaces or mounts")
	if os.Geteuid() != 0 {
		t.Skip("this is not root")
	}
	cmd := exec.Command("/proc/self/exe", "-test.v", "-test.timeout=300s")
	cmd.Dir = "/"
	cmd.Env = []string{"PATH=/usr/bin:/bin", "TMPDIR=" + tempDirFor(t, nobody), testenv.FullForm}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	out, err := cmd.CombinedOutput()
	t.Logf("%s", out)
	if err != nil {
		t.Fatal(err)
	}
}

func tempDirFor(t *testing.T, uid int) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "supervise")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	if err := os.Chown(dir, uid, uid); err != nil {
		t.Fatal(err)
	}
	return dir
}

// roleWorker runs evasiveScript until it is killed.
func roleWorker() {
	mode, _ := strconv.Atoi(os.Getenv("MODE"))
	c := shellCommand(os.Getenv("MARK"), escapeIn(Mode(mode), evasiveScript))
	_, err := (&Runner{Mode: Mode(mode)}).Run(context.Background(), c, os.Stdout)
	fmt.Println("run ended:", err)
}

// evasiveScript starts processes that try to escape: they change sessions, lose their parents and
// ignore signals.
const evasiveScript = `trap "" TERM HUP INT
setsid sleep 1000 &
(sleep 1000 &)
(setsid sh -c 'trap "" TERM; (setsid sleep 1000 &) ; sleep 1000 & exec sleep 1000' &)
echo ready
sleep 1000`

// evasiveProcesses is the number of sleeps and shells that evasiveScript leaves running.
const evasiveProcesses = 7
