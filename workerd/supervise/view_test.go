//go:build linux

package supervise

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestViewEndsWithItsCommand(t *testing.T) {
	eachMode(t, func(t *testing.T, r *Runner) {
		dir, hidden := t.TempDir(), t.TempDir()
		source, target := filepath.Join(hidden, "file"), filepath.Join(dir, "file")
		for file, text := range map[string]string{source: "own\n", target: "host\n"} {
			if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		look := func(v View) ([]string, error) {
			c := shellCommand("", "cat "+target+"; readlink /proc/self/ns/ipc /proc/self/ns/net; test -w "+target+" && echo writable || echo read-only")
			c.View, c.Hide = v, []string{hidden}
			var out bytes.Buffer
			_, err := r.Run(t.Context(), c, &out)
			return strings.Fields(out.String()), err
		}
		view := View{PrivateIPC: true, Mounts: []Mount{{Source: source, Target: target, ReadOnly: true}}}
		if r.Mode == Namespace {
			view.Network = holdNetworkNamespace(t)
		}
		before, _ := look(View{})
		own, err := look(view)
		if !r.Mode.HasNamespaces() {
			if err == nil {
				t.Error("a mode without namespaces ignored the view")
			}
			return
		}
		if err != nil || len(own) != 4 || own[0] != "own" || own[1] == before[1] || own[3] != "read-only" {
			t.Fatalf("in the view: %q, %v; without it: %q", own, err, before)
		}
		if want, _ := os.Readlink(view.Network); view.Network != "" && own[2] != want {
			t.Errorf("its network is %s, want %s", own[2], want)
		}
		if after, err := look(View{}); err != nil || fmt.Sprint(after) != fmt.Sprint(before) {
			t.Errorf("after the view: %q, %v; before it: %q", after, err, before)
		}
	})
}

// holdNetworkNamespace returns the path of a new network namespace.
func holdNetworkNamespace(t *testing.T) string {
	t.Helper()
	cmd := exec.Command("sleep", "1000")
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	if err := cmd.Start(); err != nil {
		testenv.Missing(t, "network namespaces: "+err.Error())
	}
	t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	return fmt.Sprintf("/proc/%d/ns/net", cmd.Process.Pid)
}
