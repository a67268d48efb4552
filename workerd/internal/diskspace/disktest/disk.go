//go:build linux

package disktest

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

const envInside = "WEIR_TEST_SMALL_DISK"

// Disk runs test with the directory of an empty disk of size bytes. It reruns the current test in
// another process, so the test must do nothing else. If the kernel does not allow such a disk, the
// test is skipped, or fails in CI.
func Disk(t *testing.T, size int64, test func(t *testing.T, dir string)) {
	t.Helper()
	runOnTmpfs(t, fmt.Sprintf("size=%d", size), test)
}

// Inodes is like Disk, with a disk that holds n files.
func Inodes(t *testing.T, n int, test func(t *testing.T, dir string)) {
	t.Helper()
	runOnTmpfs(t, fmt.Sprintf("nr_inodes=%d", n), test)
}

func runOnTmpfs(t *testing.T, options string, test func(t *testing.T, dir string)) {
	t.Helper()
	testenv.Slow(t, "makes namespaces or mounts")
	if os.Getenv(envInside) == t.Name() {
		dir := t.TempDir()
		if err := syscall.Mount("weir-test", dir, "tmpfs", 0, options); err != nil {
			testenv.Missing(t, fmt.Sprintf("mount a small disk: %v", err))
		}
		t.Cleanup(func() { _ = syscall.Unmount(dir, syscall.MNT_DETACH) }) // the mount ends with the namespace anyway
		test(t, dir)
		return
	}
	again := exec.Command("/proc/self/exe", "-test.v", "-test.count=1", "-test.run=^"+regexp.QuoteMeta(t.Name())+"$")
	again.Env = append(os.Environ(), envInside+"="+t.Name())
	again.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL}
	if os.Geteuid() != 0 {
		again.SysProcAttr.Cloneflags = syscall.CLONE_NEWUSER
		again.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}}
		again.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}}
	}
	out, err := again.CombinedOutput()
	_, hasFailed := errors.AsType[*exec.ExitError](err)
	switch {
	case hasFailed:
		t.Errorf("%s", out)
	case err != nil:
		testenv.Missing(t, fmt.Sprintf("no mount namespace for a small disk: %v", err))
	case skipped.Match(out):
		t.Skipf("%s", out)
	}
}

var skipped = regexp.MustCompile(`(?m)^--- SKIP`)

// Fill writes to a file until the disk is full. Removing the file makes room again.
func Fill(t *testing.T, dir string) (file string) {
	t.Helper()
	file = filepath.Join(dir, "filler")
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	block := make([]byte, 4096)
	for {
		if _, err := f.Write(block); errors.Is(err, syscall.ENOSPC) {
			return file
		} else if err != nil {
			t.Fatal(err)
		}
	}
}
