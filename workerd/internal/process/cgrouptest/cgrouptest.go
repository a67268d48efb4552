//go:build linux

// Package cgrouptest lets tests run out of memory without harm to the machine.
package cgrouptest

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/process/cgroup"
)

// SmallMachine returns a group with a memory limit. To its subgroups, it acts like a machine with
// that little memory.
func SmallMachine(t *testing.T, memory int64) (group string) {
	t.Helper()
	testenv.NeedRoot(t)
	groups := cgroup.Here()
	home, err := groups.Home()
	testenv.Must(t, err)
	group = filepath.Join("/", home, fmt.Sprint("weir-test-machine-", os.Getpid()))
	t.Cleanup(func() {
		// with cgroup v1, runc creates the group in every controller's tree
		trees, _ := filepath.Glob("/sys/fs/cgroup/*" + group)
		for _, dir := range trees {
			if err := os.RemoveAll(dir); err != nil {
				t.Error(err)
			}
		}
		if err := groups.Remove(group); err != nil {
			t.Error(err)
		}
	})
	testenv.Must(t, groups.Limit(group, cgroup.Limits{Memory: memory}))
	return group
}

// Touch returns a shell command that briefly uses the given amount of memory, and fails if it is
// killed.
func Touch(mebibytes int) string {
	return fmt.Sprintf("dd if=/dev/zero bs=%dM count=1 >/dev/null", mebibytes)
}

// LeastPeak returns the lowest peak, in MiB, that weir may measure for Touch(mebibytes). If no
// sample falls on the peak, weir takes the kernel's figure, and subtracts the most mapped files that
// it has seen in any process. On a busy machine, that process can be runc or the test program while
// it starts the command.
func LeastPeak(mebibytes int64) int64 {
	const mappedByStarter = 32
	return mebibytes - mappedByStarter
}

// Hold returns a shell command that holds the given amount of memory while it runs the command
// during.
func Hold(mebibytes int, during string) string {
	return fmt.Sprintf(`dd if=/dev/zero bs=%dM count=1 | { head -c 1 >/dev/null; %s; [ "$(wc -c)" -gt 1000000 ]; }`, mebibytes, during)
}

// FillPageCache returns a shell command that creates a file of the given size in the working
// directory, and reads it.
func FillPageCache(mebibytes int) string {
	return fmt.Sprintf("truncate -s %dM holes && cat holes >/dev/null", mebibytes)
}
