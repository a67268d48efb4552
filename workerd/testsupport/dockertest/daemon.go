//go:build linux

package dockertest

import (
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
)

// engineTimeout is how long an engine may take to start or stop.
const engineTimeout = time.Minute

// thriftyGo are environment variables that make an engine's Go programs use as little CPU
// time as possible.
var thriftyGo = []string{"GOGC=400", "GOMAXPROCS=1"}

// stopDaemon terminates a daemon, and waits for it to exit.
func stopDaemon(t testing.TB, cmd *exec.Cmd, log func() string) {
	t.Helper()
	_ = cmd.Process.Signal(syscall.SIGTERM) // it may have ended
	ended := make(chan struct{})
	go func() { // ends with the process
		defer close(ended)
		_ = cmd.Wait() // its exit status does not matter
	}()
	select {
	case <-ended:
	case <-time.After(engineTimeout):
		t.Errorf("%s does not exit\n%s", cmd.Path, log())
		_ = cmd.Process.Kill() // it may have ended now
		testenv.Receive(t, ended)
	}
}

// lastLines returns the end of a daemon's log.
func lastLines(file string) string {
	text, _ := os.ReadFile(file) // a missing log counts as empty
	lines := strings.Split(string(text), "\n")
	return strings.Join(lines[max(0, len(lines)-40):], "\n")
}

// waitUntil waits for a condition.
func waitUntil(t testing.TB, what string, holds func() bool, log func() string) {
	t.Helper()
	tick := time.Tick(50 * time.Millisecond)
	for began := time.Now(); !holds(); <-tick {
		if time.Since(began) > engineTimeout {
			t.Fatalf("waited %v for %s\n%s", engineTimeout, what, log())
		}
	}
}
