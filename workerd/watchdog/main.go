//go:build linux

package watchdog

import (
	"encoding/binary"
	"fmt"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Main must be called at the start of main and of a test's TestMain. If this process was
// started as a watchdog, Main does that work and exits. Otherwise it returns at once.
func Main() {
	if len(os.Args) != 2 || os.Args[0] != processTitle {
		mainCalled.Store(true)
		return
	}
	pid, err := strconv.Atoi(os.Args[1])
	if err == nil {
		err = watchDeadlines(pid)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "watchdog:", err)
		os.Exit(1)
	}
	os.Exit(0)
}

// wakeUpGrace is how long a process may take to send a new deadline after one has passed.
// The whole machine may have slept and just woken up.
const wakeUpGrace = time.Second

// watchDeadlines reads deadlines until the pipe closes, and kills the process when one has passed.
func watchDeadlines(pid int) error {
	// These signals may go to all processes of a service. The watchdog ends when the
	// worker does, and not with the reader of the worker's log.
	signal.Ignore(syscall.SIGHUP, syscall.SIGINT, syscall.SIGTERM, syscall.SIGPIPE)
	timer, err := unix.TimerfdCreate(unix.CLOCK_BOOTTIME, unix.TFD_CLOEXEC)
	if err != nil {
		return fmt.Errorf("make timer: %w", err)
	}
	for {
		told, over, err := pollPipeAndTimer(timer, noTimeout)
		if err == nil && over && !told {
			told, _, err = pollPipeAndTimer(noTimer, int(wakeUpGrace.Milliseconds()))
		}
		switch {
		case err != nil:
			return err
		case !told:
			killWorker(pid)
			continue
		}
		until, ok := readDeadline()
		if !ok {
			return nil
		}
		at := unix.ItimerSpec{Value: unix.NsecToTimespec(max(int64(until), 1))} // a time of 0 would disarm the timer
		if err := unix.TimerfdSettime(timer, unix.TFD_TIMER_ABSTIME, &at, nil); err != nil {
			return fmt.Errorf("set timer: %w", err)
		}
	}
}

// noTimer and noTimeout are the values that poll expects for no file descriptor and no time limit.
const noTimer, noTimeout = -1, -1

// pollPipeAndTimer waits up to timeoutMs until the pipe is readable or closed (told), or the
// timer has expired (over).
func pollPipeAndTimer(timer, timeoutMs int) (told, over bool, err error) {
	files := []unix.PollFd{{Fd: 0, Events: unix.POLLIN}, {Fd: int32(timer), Events: unix.POLLIN}}
	for {
		_, err := unix.Poll(files, timeoutMs)
		if err == unix.EINTR {
			continue
		}
		if err != nil {
			return false, false, fmt.Errorf("wait: %w", err)
		}
		return files[0].Revents != 0, files[1].Revents != 0, nil
	}
}

// readDeadline reads the latest deadline. ok is false once the pipe is closed.
func readDeadline() (until time.Duration, ok bool) {
	times := make([]byte, 512) // whole deadlines of 8 bytes: a pipe never splits such short writes
	n, err := unix.Read(0, times)
	for err == unix.EINTR {
		n, err = unix.Read(0, times)
	}
	if err != nil || n < 8 {
		return 0, false
	}
	return time.Duration(binary.LittleEndian.Uint64(times[n-8 : n])), true
}

// killWorker kills the worker. Nobody inside a namespace can kill its process 1, so then it
// kills all other processes there.
func killWorker(pid int) {
	if os.Getppid() != pid {
		return // the worker has just died
	}
	target := pid
	if pid == 1 {
		target = -1
	}
	if err := unix.Kill(target, unix.SIGKILL); err != nil {
		fmt.Fprintf(os.Stderr, "watchdog: could not kill the frozen worker (process %d): %v\n", pid, err)
		return
	}
	fmt.Fprintf(os.Stderr,
		"watchdog: killed the worker (process %d): "+
			"it was frozen for so long that a job with a concurrency key may start on another worker\n", pid)
}
