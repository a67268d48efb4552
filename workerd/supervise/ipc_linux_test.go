package supervise

import (
	"fmt"
	"os"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestOwnIPCHasTheMachinesLimits(t *testing.T) {
	testenv.NeedRoot(t)
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, which ends the thread
		done <- checkIPCLimitsAreCopied(map[string]string{
			"fs/mqueue/msg_max": "100", "fs/mqueue/msg_default": "50", "kernel/msgmax": "65536", "kernel/shmmni": "64",
			"kernel/sem": "250\t32000\t100\t128",
		})
	}()
	testenv.Must(t, testenv.Receive(t, done))
}

// checkIPCLimitsAreCopied moves its thread to namespaces that stand for a machine with these limits.
func checkIPCLimitsAreCopied(limits map[string]string) error {
	if err := unix.Unshare(unix.CLONE_NEWIPC | unix.CLONE_NEWNS); err != nil {
		return err
	}
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return err
	}
	for name, value := range limits {
		if err := os.WriteFile("/proc/sys/"+name, []byte(value), 0); err != nil {
			return err
		}
	}
	if err := separateIPC(); err != nil {
		return err
	}
	for name, want := range limits {
		if got, err := os.ReadFile("/proc/sys/" + name); strings.TrimSpace(string(got)) != want {
			return fmt.Errorf("%s is %q (%v), want %q", name, got, err, want)
		}
	}
	return nil
}
