//go:build linux

package docker

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

func TestMarkOfReadOnlyFileKeepsItsMode(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if os.Getuid() == 0 {
		testenv.Must(t, os.Chmod(filepath.Dir(dir), 0o777))
		testenv.Must(t, os.Chown(dir, 65534, 65534))
		runtime.LockOSThread() // never unlocked, so the thread ends with the test
		testenv.Must(t, unix.Setfsuid(65534))
		defer func() { testenv.Must(t, unix.Setfsuid(0)) }()
	}
	file := filepath.Join(dir, "file")
	testenv.Must(t, os.WriteFile(file, nil, 0o444))
	if err := markFile(file, markAttributes[0], cacheGeneration); errors.Is(err, unix.ENOTSUP) {
		t.Skip(err)
	}
	info, err := os.Stat(file)
	testenv.Must(t, err)
	if _, err := unix.Getxattr(file, markAttributes[0], nil); err != nil || info.Mode()&0o200 != 0 {
		t.Errorf("mode %v, attribute: %v", info.Mode(), err)
	}
}

// mountPrivately mounts a file system until the test ends, and returns a path to it that all threads can use.
func mountPrivately(t *testing.T, arguments ...string) string {
	dir := t.TempDir()
	runtime.LockOSThread() // never unlocked, so the thread ends with the test, and its mounts with it
	testenv.Must(t, unix.Unshare(unix.CLONE_NEWNS))
	testenv.Must(t, unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""))
	if said, err := exec.Command("mount", append(arguments, dir)...).CombinedOutput(); err != nil {
		t.Skipf("mount %q: %v: %s", arguments, err, said)
	}
	t.Cleanup(func() { testenv.Must(t, unix.Unmount(dir, 0)) })
	return fmt.Sprintf("/proc/self/task/%d/root%s", unix.Gettid(), dir)
}

func TestContextWithoutAttributesGetsNoCache(t *testing.T) {
	testenv.Slow(t, "makes namespaces or mounts")
	testenv.NeedRoot(t)
	t.Parallel()
	dir := mountPrivately(t, "-t", "ramfs", "none")
	testenv.Must(t, os.WriteFile(filepath.Join(dir, "file"), nil, 0o644))
	var log strings.Builder
	r := Request{Context: dir, Job: &pb.DockerJob{}}
	if err := markContext(&r, &log); err != nil || !r.Job.NoCache || !strings.Contains(log.String(), "--work-dir") {
		t.Errorf("%v, %v\n%s", r.Job, err, &log)
	}
}
