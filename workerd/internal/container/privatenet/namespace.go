//go:build linux

package privatenet

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"runtime"
	"strings"

	"golang.org/x/sys/unix"
)

const threadNamespace = "/proc/thread-self/ns/net"

// RunIn calls f in a network namespace. Sockets that f itself opens stay there.
func RunIn(namespace *os.File, f func() error) error {
	return runAfter(func() error { return unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNET) }, f)
}

// runAfter calls f on a thread that enter has moved to another namespace, and moves the thread back.
// Ending the thread instead would kill the processes that it has started with a Pdeathsig.
func runAfter(enter, f func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		home, err := os.Open(threadNamespace)
		if err == nil {
			defer home.Close()
			err = enter()
		}
		if err != nil {
			runtime.UnlockOSThread()
			done <- fmt.Errorf("enter a network namespace: %w", err)
			return
		}
		err = f()
		if unix.Setns(int(home.Fd()), unix.CLONE_NEWNET) == nil {
			// If the thread cannot move back, it stays locked, and ends with this goroutine.
			runtime.UnlockOSThread()
		}
		done <- err
	}()
	return <-done
}

// newNamespace makes a network namespace with sysctls, given as PATH=VALUE below /proc/sys/net.
func newNamespace(settings []string) (namespace *os.File, err error) {
	err = runAfter(func() error { return unix.Unshare(unix.CLONE_NEWNET) }, func() error {
		if err := applySettings(settings); err != nil {
			return err
		}
		namespace, err = os.Open(threadNamespace)
		return err
	})
	return namespace, err
}

// applySettings sets sysctls of the thread's namespace. Those that begin with "-" may fail.
func applySettings(settings []string) error {
	for _, setting := range settings {
		setting, isOptional := strings.CutPrefix(setting, "-")
		name, value, _ := strings.Cut(setting, "=")
		err := os.WriteFile("/proc/sys/net/"+name, []byte(value), 0)
		lacksIPv6 := strings.HasPrefix(name, "ipv6/") && errors.Is(err, fs.ErrNotExist)
		if err != nil && !isOptional && !lacksIPv6 {
			return err
		}
	}
	return nil
}
