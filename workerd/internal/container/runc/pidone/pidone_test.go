//go:build linux

package pidone

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
)

// The tests of package runc cover the behaviour that is specific to process 1.
func TestProgram(t *testing.T) {
	if !Available() {
		t.Skip("there is no program for this architecture")
	}
	dir := t.TempDir()
	text := filepath.Join(dir, "text")
	if err := os.WriteFile(text, []byte("text\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		paths       []string
		script, out string
		code        int
		failed      string
		errno       syscall.Errno
	}{
		"exit code":     {paths: []string{"/nosuch", "/etc/passwd", "/bin/sh"}, script: `echo $0 $A; exit 3`, out: "name b\n", code: 3},
		"signal":        {paths: []string{"/bin/sh"}, script: `kill -TERM $$`, code: 143},
		"passed on":     {paths: []string{"/bin/sh"}, script: `trap 'exit 5' USR1; kill -USR1 $PPID; while :; do :; done`, code: 5},
		"no report":     {paths: []string{"/bin/sh"}, script: `[ -e /dev/fd/3 ]`, code: 1},
		"missing":       {paths: []string{"/nosuch", "/etc/passwd/sh"}, code: 127, errno: syscall.ENOENT},
		"not allowed":   {paths: []string{"/nosuch", "/etc/passwd", "/other"}, code: 127, failed: "/etc/passwd", errno: syscall.EACCES},
		"not a program": {paths: []string{text, "/bin/sh"}, code: 127, failed: text, errno: syscall.ENOEXEC},
	} {
		program := filepath.Join(dir, name)
		read, write, err := os.Pipe()
		if err == nil {
			err = os.WriteFile(program, Program(c.paths, false), 0o755)
		}
		if err != nil {
			t.Fatal(err)
		}
		cmd := exec.Command(program, "name", "-c", c.script)
		cmd.Env, cmd.ExtraFiles = []string{"A=b"}, []*os.File{write}
		out, err := cmd.CombinedOutput()
		write.Close()
		report, _ := io.ReadAll(read)
		read.Close()
		failed, errno := ReadFailure(c.paths, report)
		if string(out) != c.out || cmd.ProcessState.ExitCode() != c.code || failed != c.failed || errno != c.errno {
			t.Errorf("%s: %v, output %q, %q failed with %d", name, err, out, failed, errno)
		}
	}
}
