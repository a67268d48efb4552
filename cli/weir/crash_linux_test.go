package main

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
)

const crashEnv = "TEST_CRASH"

var crashes = map[string]func(){
	"panic":       func() { go panic("a bug") },
	"fatal error": func() { new(sync.Mutex).Unlock() },
	"SIGSEGV":     func() { syscall.Kill(os.Getpid(), syscall.SIGSEGV) },
}

func TestCrashAbortsWithoutACoreDump(t *testing.T) {
	if crash := crashes[os.Getenv(crashEnv)]; crash != nil {
		var limit syscall.Rlimit
		syscall.Getrlimit(syscall.RLIMIT_CORE, &limit)
		filter, _ := os.ReadFile("/proc/self/coredump_filter")
		fmt.Printf("limit %d, filter %s", limit.Cur, filter)
		crash()
		<-time.After(time.Minute)
	}
	for name := range crashes {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			program, err := os.Executable()
			testenv.Must(t, err)
			// The shell resets the core dump settings that the child would inherit from this
			// process.
			child := exec.Command("sh", "-c",
				`ulimit -S -c 0; ulimit -c unlimited; echo 0x33 >/proc/self/coredump_filter; exec "$0" -test.run=^TestCrashAborts`, program)
			child.Dir, child.Env = t.TempDir(), append(os.Environ(), crashEnv+"="+name)
			out, err := child.CombinedOutput()
			if child.ProcessState == nil {
				t.Fatal(err)
			}
			if status := child.ProcessState.Sys().(syscall.WaitStatus); status.Signal() != syscall.SIGABRT || status.CoreDump() {
				t.Errorf("it ended with %v", err)
			}
			var inherited syscall.Rlimit
			syscall.Getrlimit(syscall.RLIMIT_CORE, &inherited)
			if want := fmt.Sprintf("limit %d, filter 00000000",
				min(inherited.Max, 1)); !strings.Contains(string(out), want) || !strings.Contains(string(out), name) {
				t.Errorf("want %q and the cause in:\n%.1000s", want, out)
			}
		})
	}
}
