//go:build linux

// Package cgrouptest lets tests run out of memory without harm to the machine.
package cgrouptest

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/container/cgroup"
)

// SmallMachine returns a group with a memory limit, which stands for a machine to the groups in it.
func SmallMachine(t *testing.T, memory int64) (group string) {
	t.Helper()
	testenv.NeedRoot(t)
	groups := cgroup.Here()
	home, err := groups.Home()
	testenv.Must(t, err)
	group = filepath.Join("/", home, fmt.Sprint("weir-test-machine-", os.Getpid()))
	t.Cleanup(func() {
		trees, _ := filepath.Glob("/sys/fs/cgroup/*" + group) // with version 1, runc uses all of them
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

// Touch returns a shell command that uses some mebibytes for a moment, and fails if it is killed.
func Touch(mebibytes int) string {
	return fmt.Sprintf("dd if=/dev/zero bs=%dM count=1 >/dev/null", mebibytes)
}

// Hold returns a shell command that uses some mebibytes while another command runs.
func Hold(mebibytes int, during string) string {
	return fmt.Sprintf(`dd if=/dev/zero bs=%dM count=1 | { head -c 1 >/dev/null; %s; [ "$(wc -c)" -gt 1000000 ]; }`, mebibytes, during)
}

// FillPageCache returns a shell command that reads a file of some mebibytes in the working directory.
func FillPageCache(mebibytes int) string {
	return fmt.Sprintf("truncate -s %dM holes && cat holes >/dev/null", mebibytes)
}
