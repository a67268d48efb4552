//go:build linux

package command

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/diskspace"
	"github.com/weirbuild/weir/workerd/internal/diskspace/disktest"
)

// logTrigger is a log that calls act when the job prints "waiting".
type logTrigger struct{ act func() }

func (l logTrigger) Write(p []byte) (int, error) {
	if string(p) == "waiting\n" {
		l.act()
	}
	return len(p), nil
}

func newExecutorOnDisk(t *testing.T, dir string) *Executor {
	testenv.Must(t, errors.Join(os.Chmod(dir, 0o711), os.Chmod(filepath.Dir(dir), 0o711)))
	return newSubreaperExecutor(t, func(c *Config) { c.WorkDir = filepath.Join(dir, "work") })
}

func TestReadOnlyDiskRepeatsOnlyABuildThatComplainsOfIt(t *testing.T) {
	testenv.NeedRoot(t)
	disktest.Disk(t, 4<<20, func(t *testing.T, dir string) {
		e := executor.Standard(newExecutorOnDisk(t, dir), "w1")
		runJob := func(text string, key *pb.Concurrency, log io.Writer) (*pb.Outcome, error) {
			job := task(script(text))
			job.Spec.Concurrency, job.MayRepeat, job.Disks = key, true, diskspace.StartWatch(dir)
			defer job.Disks.Stop()
			return e.Run(t.Context(), job, log)
		}
		runWhileDiskBreaks := func(text string, key *pb.Concurrency) (*pb.Outcome, error) {
			mark := filepath.Join(filepath.Dir(dir), "broken")
			defer func() {
				testenv.Must(t, errors.Join(syscall.Mount("", dir, "", syscall.MS_REMOUNT, ""), os.Remove(mark)))
			}()
			return runJob("echo waiting; until [ -e "+mark+" ]; do sleep 0.01; done; "+text, key, logTrigger{func() {
				err := errors.Join(syscall.Mount("", dir, "", syscall.MS_REMOUNT|syscall.MS_RDONLY, ""), os.WriteFile(mark, nil, 0o644))
				if err != nil {
					t.Error(err)
				}
			}})
		}
		if o, err := runWhileDiskBreaks("touch file", nil); err == nil || !strings.HasPrefix(err.Error(), "the worker's disk broke: ") {
			t.Errorf("a sound build: %v, %v", o, err)
		}
		if o, err := runWhileDiskBreaks("touch file", &pb.Concurrency{Key: "deploy"}); o.GetExitCode() != 1 {
			t.Errorf("a deployment: %v, %v", o, err)
		}
		if o, err := runWhileDiskBreaks("exit 3", nil); o.GetExitCode() != 3 {
			t.Errorf("a build's own failure: %v, %v", o, err)
		}
		if o, err := runJob("echo Read-only file system; exit 3", nil, io.Discard); o.GetExitCode() != 3 {
			t.Errorf("a complaint on a sound disk: %v, %v", o, err)
		}
	})
}

func TestNoexecWorkDirIsNamedAfterAFailure(t *testing.T) {
	testenv.NeedRoot(t)
	disktest.Disk(t, 4<<20, func(t *testing.T, dir string) {
		e := newExecutorOnDisk(t, dir)
		if _, log := run(t, e, script("exit 126")); log != "" {
			t.Errorf("on an ordinary disk: %q", log)
		}
		testenv.Must(t, syscall.Mount("", dir, "", syscall.MS_REMOUNT|syscall.MS_NOEXEC, ""))
		if why := e.Impairment(); !strings.Contains(why, "mounted with noexec") {
			t.Errorf("the impairment is %q", why)
		}
		if o, log := run(t, e, script("cp /bin/true . && ./true")); !strings.Contains(log, "mounted with noexec") {
			t.Errorf("%v, log %q", o, log)
		}
	})
}
