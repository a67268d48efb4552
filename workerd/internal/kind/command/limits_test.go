//go:build linux

package command

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/process/cgroup"
	"github.com/weirbuild/weir/workerd/supervise"
)

const (
	forkBomb  = "i=0; while [ $i -lt 100 ]; do sleep 100 & i=$((i+1)); done; echo all"
	memoryHog = "x=xxxxxxxxxxxxxxxx; while :; do x=$x$x; done"
)

// uncountedGroups are cgroups whose count of kills cannot be read.
type uncountedGroups struct{ cgroup.Groups }

func (uncountedGroups) Kills(string) (int64, error) { return 0, syscall.EMFILE }

// An error would hide the failure behind another attempt.
func TestFailureStandsIfKillsCannotBeCounted(t *testing.T) {
	testenv.NeedRoot(t)
	eachMode(t, func(t *testing.T, r *supervise.Runner) {
		e := newExecutor(t, r, func(c *Config) { c.Limits = cgroup.Limits{Memory: 256 << 20} })
		e.limiter.groups = uncountedGroups{e.limiter.groups}
		o, _ := run(t, e, script("exit 3"))
		wantFailed(t, o, "exited with code 3")
	})
}

// A fork bomb and a memory hog are stopped at the worker's limits, and at the job's own. The next job on
// the same supervisor gets its full resources.
func TestLimits(t *testing.T) {
	testenv.NeedRoot(t)
	eachMode(t, func(t *testing.T, r *supervise.Runner) {
		e := newExecutor(t, r, func(c *Config) { c.Limits = cgroup.Limits{CPUs: 2, Memory: 256 << 20, PIDs: 60} })
		if got := e.Features(); !got.Has(jobkind.Limits) {
			t.Errorf("it announces only %v: %v", got.Names(), e.limiter.partial)
		}
		within := func(text string, l *pb.Limits) *pb.JobSpec {
			s := script(text)
			s.Limits = l
			return s
		}
		o, log := run(t, e, script(forkBomb))
		wantFailed(t, o, "exited with code")
		if !strings.Contains(log, "fork") {
			t.Errorf("of a fork bomb it says %q", log)
		}
		o, _ = run(t, e, within(memoryHog, &pb.Limits{MemoryBytes: 32 << 20}))
		wantFailed(t, o, "exceeded its memory limit")
		if o.GetSignal() != "SIGKILL" {
			t.Errorf("%v", o)
		}
		o, log = run(t, e, within("x=$(head -c 50000000 /dev/zero | tr '\\0' x); echo ${#x}", &pb.Limits{MemoryBytes: 1 << 40, Pids: 1 << 20}))
		if log != "50000000\n" {
			t.Errorf("%v, %q", o, log)
		}
		for _, version := range []string{"", "/*"} { // The paths of cgroup versions 2 and 1.
			left, err := filepath.Glob("/sys/fs/cgroup" + version + e.limiter.prefix + "*")
			if err != nil || len(left) > 0 {
				t.Errorf("left are %v, %v", left, err)
			}
		}
	})
}

// A worker that cannot enforce limits reports that to jobs that ask for them.
func TestLimitsUnavailable(t *testing.T) {
	r := &supervise.Runner{Mode: supervise.Subreaper}
	t.Cleanup(r.Close)
	e := newExecutor(t, r)
	e.limiter = &limiter{unavailable: os.ErrPermission}
	if got := e.Features(); got.Has(jobkind.Limits) {
		t.Errorf("it announces %v", got.Names())
	}
	if o, log := run(t, e, script("echo fine")); log != "fine\n" {
		t.Errorf("%v, %q", o, log)
	}
	s := script("echo fine")
	s.Limits = &pb.Limits{Pids: 20}
	if o, err := e.Run(t.Context(), task(s), &bytes.Buffer{}); err == nil || !strings.Contains(err.Error(), "apply the job's resource limits") {
		t.Errorf("%v, %v", o, err)
	}
}
