//go:build unix

package supervise

import (
	"os"
	"runtime"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// RootDir returns a directory that always exists.
func RootDir() string { return "/" }

// DefaultPath returns the directories in which the system and its usual package manager put programs.
func DefaultPath() string {
	const usual = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
	if runtime.GOOS == "darwin" {
		return "/opt/homebrew/bin:" + usual
	}
	return usual
}

// MachineVariables returns the variables that every program needs to run at all. Unix has none.
func MachineVariables() []string { return nil }

// limitReads sets a deadline on reads of a dead command's output. Without it they might never end,
// since a process outside the command may have received the file and keep it open.
func limitReads(output *os.File, _ <-chan struct{}) {
	_ = output.SetReadDeadline(time.Now().Add(drainTimeout))
}

func signalName(s syscall.Signal) string { return unix.SignalName(s) }

// preallocateThreads makes the Go runtime create its threads now. A command that fills the process
// table must not keep a subreaper from killing it.
func preallocateThreads() {
	const threads = 6
	done := make(chan struct{}, threads)
	for range threads {
		go func() {
			_, _ = unix.Poll(nil, 2) // each sleeper holds a thread for 2 ms
			done <- struct{}{}
		}()
	}
	for range threads {
		<-done
	}
}
