//go:build linux

package supervise

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

// roleNoCores runs a command where the hard limit of core dumps is 0, and prints that limit.
func roleNoCores() {
	if os.Getenv(markVar) == "" { // start again, without the right to raise limits
		runtime.LockOSThread()
		_ = unix.Prctl(unix.PR_CAPBSET_DROP, unix.CAP_SYS_RESOURCE, 0, 0, 0) // only root has this capability
		err := unix.Setrlimit(unix.RLIMIT_CORE, &unix.Rlimit{})
		if err == nil {
			err = unix.Exec("/proc/self/exe", os.Args, append(os.Environ(), markVar+"=limited"))
		}
		fmt.Println(err)
		return
	}
	r := &Runner{Mode: Subreaper}
	defer r.Close()
	if _, err := r.Run(context.Background(), shellCommand("", "ulimit -H -c"), os.Stdout); err != nil {
		fmt.Println(err)
	}
}

func TestHardCoreLimitOfZero(t *testing.T) {
	worker := exec.Command("/proc/self/exe")
	worker.Env = []string{roleVar + "=no-cores"}
	if out, err := worker.CombinedOutput(); err != nil || string(out) != "0\n" {
		t.Errorf("%v: %s", err, out)
	}
}
