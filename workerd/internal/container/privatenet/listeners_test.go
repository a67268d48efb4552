//go:build linux

package privatenet

import (
	"fmt"
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

func TestSocketOfAnotherThreadIsFound(t *testing.T) {
	runtime.LockOSThread() // never unlocked, which ends the thread and closes its files
	if unix.Gettid() == unix.Getpid() {
		defer runtime.UnlockOSThread()
		t.Run("on another thread", TestSocketOfAnotherThreadIsFound)
		return
	}
	if err := unix.Unshare(unix.CLONE_FILES); err != nil {
		t.Skip("a thread cannot have its own files:", err)
	}
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM, 0)
	if err != nil {
		t.Fatal(err)
	}
	socket, err := os.Readlink(fmt.Sprintf("/proc/thread-self/fd/%d", fd))
	if err != nil || !mayHoldSocket(os.Getpid(), []string{socket}) || mayHoldSocket(os.Getpid(), []string{"socket:[0]"}) {
		t.Errorf("the process should hold %s, and no socket 0: %v", socket, err)
	}
}
