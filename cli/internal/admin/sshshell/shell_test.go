//go:build linux

package sshshell

import (
	"bufio"
	"context"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

// startLocalShell returns a Shell whose sh runs here, without ssh.
func startLocalShell(t *testing.T) *Shell {
	s := &Shell{marker: "marker", ssh: exec.Command("sh")}
	s.ctx, s.kill = context.WithCancelCause(t.Context())
	out, err := s.ssh.StdoutPipe()
	testenv.Must(t, err)
	s.out = bufio.NewReader(out)
	s.in, err = s.ssh.StdinPipe()
	testenv.Must(t, err)
	testenv.Must(t, s.ssh.Start())
	t.Cleanup(s.endSSH)
	return s
}

func TestLockEndsWithItsShell(t *testing.T) {
	file, first, second := filepath.Join(t.TempDir(), "lock"), startLocalShell(t), startLocalShell(t)
	checkHolder := func(s *Shell, want string) {
		t.Helper()
		if holder, err := s.TryLock(file); holder != want || err != nil {
			t.Fatalf("the holder is %q, want %q: %v", holder, want, err)
		}
	}
	if _, err := first.TryLock(filepath.Join(file, "missing")); err == nil {
		t.Error("it has locked a file in a missing directory")
	}
	checkHolder(first, "")
	checkHolder(second, strconv.Itoa(first.ssh.Process.Pid))
	first.endSSH()
	checkHolder(second, "")
}
