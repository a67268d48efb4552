//go:build linux

package processtest

import (
	"debug/elf"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/testenv"
)

// The binary needs no other files: no library, user, time zone, CA certificate, /dev, /proc or /tmp. A
// feature that does need one names it in its error.
func TestBinaryRunsInEmptyRoot(t *testing.T) {
	testenv.NeedRoot(t)
	t.Parallel()
	if file, err := elf.Open(weirtest.Program(t)); err != nil {
		t.Fatal(err)
	} else if libraries, err := file.ImportedLibraries(); err != nil || len(libraries) > 0 {
		testenv.Missing(t, fmt.Sprintf("this test needs a static program: set CGO_ENABLED=0 (libraries %v, %v)", libraries, err))
	}
	root := weirtest.PublicDir(t)
	testenv.Must(t, weirtest.CopyProgram(weirtest.Program(t), filepath.Join(root, "weir")))
	ports, err := local.FreePorts("127.0.0.1", 2)
	testenv.Must(t, err)
	weir := func(args ...string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), "/weir", args...)
		cmd.Dir, cmd.Env, cmd.SysProcAttr = "/", []string{"WEIR_CAPABILITY=/admin.cap"}, &syscall.SysProcAttr{Chroot: root}
		return cmd
	}
	run := func(code int, want string, args ...string) {
		t.Helper()
		cmd := weir(args...)
		cmd.Stdin = strings.NewReader("((from debian) (run (shell true)))")
		out, err := cmd.CombinedOutput()
		if cmd.ProcessState == nil || cmd.ProcessState.ExitCode() != code || !strings.Contains(string(out), want) {
			t.Fatalf("weir %s: %v, want code %d and %q:\n%s", strings.Join(args, " "), err, code, want, out)
		}
	}
	run(0, "weir ", "--version")
	run(0, "Manage a cluster:", "--help")
	run(0, "", "obuilder", "check", "-")
	run(7, "is /proc mounted?", "dev")
	run(0, "", "tls", "ca", "create", "--dir", "/tls")
	run(0, "", "tls", "cert", "create", "--dir", "/tls", "--name", "n1", "--host", "127.0.0.1")
	var log strings.Builder
	node := weir("server", "--name", "n1", "--data-dir", "/data", "--tls-dir", "/tls/n1", "--listen", ports[0], "--advertise", ports[0],
		"--http-listen", ports[1], "--bootstrap-expect", "1", "--profile", "local")
	node.Stdout, node.Stderr = &log, &log
	testenv.Must(t, node.Start())
	// Stop the node with defer, not with t.Cleanup: the test's context ends before the cleanup
	// runs, and would kill the node.
	defer func() {
		if err := node.Process.Signal(syscall.SIGTERM); err != nil {
			t.Error(err)
		}
		if err := node.Wait(); err != nil || t.Failed() {
			t.Errorf("the node: %v\n%s", err, log.String())
		}
	}()
	run(0, "admin.cap", "admin", "init", "--tls-dir", "/tls/n1", "--node", ports[0], "--file", "/admin.cap", "--wait", testTimeout.String())
	testenv.WaitUntil(t, "weir status to show a ready leader", func() bool {
		out, err := weir("status").Output()
		return err == nil && strings.Contains(string(out), "leader")
	})
	run(0, "", "pool", "create", "linux", "--worker-cap", "/worker.cap")
}
