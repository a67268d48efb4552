//go:build linux

package watchdog

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/internal/testenv"
)

// roleVar makes the test binary a watched process, and gives its timeout.
const roleVar = "WATCHDOG_TEST_TIME"

func TestMain(m *testing.M) {
	Main()
	if length, err := time.ParseDuration(os.Getenv(roleVar)); err == nil {
		beWatched(length)
	}
	os.Exit(m.Run())
}

// beWatched keeps renewing its deadline, next to an idle child.
func beWatched(length time.Duration) {
	child := exec.Command("sleep", "1000")
	child.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := child.Start(); err != nil {
		panic(err)
	}
	var w Watchdog
	tick := time.NewTicker(10 * time.Millisecond)
	for told := false; ; told = true {
		if err := w.Allow(1, boottime()+length); err != nil {
			panic(err)
		}
		if !told {
			fmt.Println("watched")
		}
		<-tick.C
	}
}

func boottime() time.Duration {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &t); err != nil {
		panic(err)
	}
	return time.Duration(t.Nano())
}

// watched is a process under a watchdog, optionally in its own PID namespace.
type watched struct {
	*testing.T
	*exec.Cmd
	ended chan struct{}
}

func startWatched(t *testing.T, length time.Duration, flags uintptr) *watched {
	t.Helper()
	w := &watched{t, exec.Command("/proc/self/exe"), make(chan struct{})}
	w.Env = append(os.Environ(), roleVar+"="+length.String())
	w.Stderr = os.Stderr
	w.SysProcAttr = &syscall.SysProcAttr{Cloneflags: flags}
	out, err := w.StdoutPipe()
	testenv.Must(t, err)
	testenv.Must(t, w.Start())
	if line, err := bufio.NewReader(out).ReadString('\n'); line != "watched\n" {
		t.Fatalf("%q, %v", line, err)
	}
	go func() { // ends with the process
		defer close(w.ended)
		_, _ = io.Copy(io.Discard, out)
		_ = w.Wait()
	}()
	t.Cleanup(func() {
		for _, pid := range w.children() {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
		_ = w.Process.Kill()
		testenv.Receive(t, w.ended)
	})
	return w
}

// children returns the pids of the watched process's children by name: the watchdog and the idle
// child.
func (w *watched) children() map[string]int {
	found := map[string]int{}
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", w.Process.Pid))
	for _, file := range files {
		pids, _ := os.ReadFile(file) // on error, the thread is gone and has no children
		for field := range strings.FieldsSeq(string(pids)) {
			if name, pid := programName(field); name != "" {
				found[name] = pid
			}
		}
	}
	return found
}

// programName returns the name by which a process was started, or "" if it is dead.
func programName(field string) (name string, pid int) {
	line, _ := os.ReadFile("/proc/" + field + "/cmdline")
	name, _, _ = strings.Cut(string(line), "\x00")
	pid, _ = strconv.Atoi(field)
	return name, pid
}

func isAlive(pid int) bool {
	name, _ := programName(strconv.Itoa(pid))
	return name != ""
}

// A frozen process is killed at its deadline and not before; one that keeps renewing it survives. The
// watchdog exits with it.
func TestFrozenProcessIsKilled(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	const length = 2 * time.Second
	w, other := startWatched(t, length, 0), startWatched(t, length, 0)
	dog := w.children()[processTitle]
	if !isAlive(dog) {
		t.Fatalf("no watchdog among %v", w.children())
	}
	begun := time.Now()
	testenv.Must(t, w.Process.Signal(syscall.SIGSTOP))
	testenv.WaitUntil(t, "its death", func() bool { return syncs.IsClosed(w.ended) })
	took := time.Since(begun)
	t.Logf("killed after %v", took)
	if took < length-100*time.Millisecond { // The last renewal may have been up to 100 ms before the freeze.
		t.Errorf("killed after %v of %v", took, length)
	}
	testenv.WaitUntil(t, "the watchdog's end", func() bool { return !isAlive(dog) })
	if syncs.IsClosed(other.ended) {
		t.Error("the one that did not stand still is dead too")
	}
}

// A frozen process 1 cannot be killed from inside its PID namespace, so the watchdog kills the
// other processes there.
func TestFrozenFirstProcess(t *testing.T) {
	testenv.NeedRoot(t)
	w := startWatched(t, 100*time.Millisecond, syscall.CLONE_NEWPID)
	child := w.children()["sleep"]
	testenv.Must(t, w.Process.Signal(syscall.SIGSTOP))
	testenv.WaitUntil(t, "the death of what it has started", func() bool { return !isAlive(child) })
	if syncs.IsClosed(w.ended) {
		t.Error("process 1 could be killed: this test tests nothing")
	}
}

// One watchdog runs while any key is held, and is replaced if it dies.
func TestWatchdogRunsWhileKeysAreHeld(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	self := &watched{t, &exec.Cmd{Process: &os.Process{Pid: os.Getpid()}}, nil}
	allow := func(w *Watchdog, key uint64) int {
		t.Helper()
		testenv.Must(t, w.Allow(key, boottime()+time.Hour))
		return self.children()[processTitle]
	}
	var w Watchdog
	first := allow(&w, 1)
	if next := allow(&w, 2); first == 0 || next != first {
		t.Errorf("process %d watches for the first key, and %d for both", first, next)
	}
	w.Release(1)
	if !isAlive(first) {
		t.Error("the watchdog has ended before the last key")
	}
	testenv.Must(t, syscall.Kill(first, syscall.SIGKILL))
	testenv.WaitUntil(t, "another one", func() bool { next := allow(&w, 2); return next != 0 && next != first })
	w.Release(2)
	if left, ok := self.children()[processTitle]; ok {
		t.Errorf("process %d watches for nobody", left)
	}
}

func TestReleaseDisarmsTheDeadline(t *testing.T) {
	var w Watchdog
	late := boottime() + 2*time.Hour
	for key, until := range []time.Duration{late - time.Hour, late} {
		testenv.Must(t, w.Allow(uint64(key), until))
	}
	defer w.Release(1)
	w.Release(0)
	if w.lastSent != late {
		t.Errorf("the watchdog's deadline is %v, want %v", w.lastSent, late)
	}
}
