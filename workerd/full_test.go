//go:build linux

package workerd

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/diskspace/disktest"
)

// A job that fills the worker's disk with its output continues and succeeds, its log
// says what is missing, and the worker takes no other job until there is room.
func TestFullDiskCutsTheLogAndNotTheJob(t *testing.T) {
	disktest.Disk(t, 4<<20, func(t *testing.T, dir string) {
		b := newFixture(t)
		b.start(func(c *Config) {
			c.StateDir, c.WorkDir, c.MinFree = filepath.Join(dir, "state"), dir, 64<<10
		})
		b.until("a ready worker", func() bool { return b.worker.noNewJobsReason() == "" })
		b.grant(1, "chatty")
		b.runs(1)
		b.until("the disk to be full", func() bool { return strings.Contains(b.worker.noNewJobsReason(), "nearly full") })
		close(b.script.release)
		if o := b.result(1); o.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED {
			t.Errorf("outcome %v", o)
		}
		text := b.sealed(1)
		end := "xxx\n\n[weir: the rest of this job's output was dropped: the worker's disk is full]\nJob succeeded\n"
		if !strings.HasPrefix(text, "Building on w\n") || !strings.HasSuffix(text, end) {
			t.Errorf("the log ends with %q", text[max(0, len(text)-200):])
		}
		b.until("room for new jobs", func() bool { return b.worker.noNewJobsReason() == "" })
		b.grant(2, "ok")
		if o := b.result(2); o.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED {
			t.Errorf("outcome %v of the job after it", o)
		}
	})
}

// If the worker's disk has no room to create a log, the attempt still gets one. That log gives the
// reason and is finished, so that no reader keeps waiting for it.
func TestAttemptWithoutRoomForALogHasOne(t *testing.T) {
	disktest.Inodes(t, 64, func(t *testing.T, dir string) {
		b := newFixture(t)
		b.start(func(c *Config) { c.StateDir, c.WorkDir = filepath.Join(dir, "state"), dir })
		for i, err := 0, error(nil); err == nil; i++ {
			err = os.WriteFile(filepath.Join(dir, fmt.Sprint(i)), nil, 0o600)
		}
		b.grant(1, "ok")
		if o := b.result(1); o.Kind != pb.OutcomeKind_OUTCOME_WORKER_ERROR {
			t.Errorf("outcome %v", o)
		}
		if text := b.sealed(1); !strings.HasPrefix(text, "Building on w\n") || !strings.Contains(text, "Job stopped by its worker: create log") {
			t.Errorf("its log is %q", text)
		}
	})
}

func TestChangeOfNumbersIsNotLogged(t *testing.T) {
	var output strings.Builder
	w := &Worker{log: hclog.New(&hclog.LoggerOptions{Output: &output}), shutdown: newShutdown()}
	for _, c := range []struct {
		told, why string
		lines     int
	}{{"", "9 MiB free", 1}, {"9 MiB free", "8 MiB free", 1}, {"8 MiB free", "9 inodes free", 2}, {"9 inodes free", "", 3}} {
		w.logReady(c.told, c.why)
		if strings.Count(output.String(), "\n") != c.lines {
			t.Errorf("after %q: want %d lines, have\n%s", c.why, c.lines, output.String())
		}
	}
}
