//go:build linux

package command

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/process/cgroup"
	"github.com/weirbuild/weir/workerd/internal/process/cgrouptest"
	"github.com/weirbuild/weir/workerd/internal/process/usage"
	"github.com/weirbuild/weir/workerd/supervise"
)

func withMemory(mebibytes int64, text string) *pb.JobSpec {
	s := script(text)
	s.Limits = &pb.Limits{MemoryBytes: mebibytes << 20}
	return s
}

func newSubreaperExecutor(t *testing.T, change ...func(*Config)) *Executor {
	r := &supervise.Runner{Mode: supervise.Subreaper}
	t.Cleanup(r.Close)
	return newExecutor(t, r, change...)
}

// newSmallExecutor returns an executor whose jobs share a small machine, and that machine's group.
func newSmallExecutor(t *testing.T, memory int64) (*Executor, string) {
	machine := cgrouptest.SmallMachine(t, memory)
	e := newSubreaperExecutor(t, func(c *Config) { c.Limits.Memory = 1 << 30 }) // so that every job's group counts memory
	e.limiter.prefix = machine + "/job-"
	return e, machine
}

func wantKill(t *testing.T, o *pb.Outcome, why pb.MemoryKill, words string) {
	t.Helper()
	wantFailed(t, o, words)
	if o.GetMemoryKill() != why {
		t.Errorf("got %v, want %v", o, why)
	}
}

// When the machine runs out of memory, the kernel kills the job without a reservation, although the
// job with a reservation is larger.
func TestMemoryOfTheMachineRunsOut(t *testing.T) {
	cgrouptest.ProtectWorker(t)
	e, _ := newSmallExecutor(t, 160<<20)
	done := filepath.Join(openDir(t), "done")
	log := &firstWriteHook{do: func() {
		o, _ := run(t, e, script(cgrouptest.Touch(100)))
		wantKill(t, o, pb.MemoryKill_MEMORY_KILL_MACHINE, "the worker ran out of memory")
		if err := os.WriteFile(done, nil, 0o644); err != nil {
			t.Error(err)
		}
	}}
	modest := withMemory(128, cgrouptest.Hold(100, "echo ready; until [ -e "+done+" ]; do sleep 0.05; done"))
	reserved := task(modest)
	reserved.MemoryReserved = true
	if o, err := e.Run(t.Context(), reserved, log); o.GetKind() != pb.OutcomeKind_OUTCOME_SUCCEEDED {
		t.Errorf("the job within its request: %v, %v, %q", o, err, log)
	}
	o, _ := run(t, e, withMemory(32, cgrouptest.Touch(64)))
	wantKill(t, o, pb.MemoryKill_MEMORY_KILL_OWN_LIMIT, "exceeded its memory limit")
	o, output := run(t, e, withMemory(32, cgrouptest.Touch(64)+"; true"))
	if o.GetKind() != pb.OutcomeKind_OUTCOME_SUCCEEDED || !strings.Contains(output, "one of its processes was killed at its memory limit") {
		t.Errorf("a job that outlives a kill: %v, %q", o, output)
	}
	o, _ = run(t, e, withMemory(32, "kill -9 $$"))
	wantKill(t, o, pb.MemoryKill_MEMORY_KILL_UNSPECIFIED, "killed by SIGKILL")
}

// A job whose page cache has reached its limit has not run out of memory.
func TestMemoryLimitIsNotBlamedForPageCache(t *testing.T) {
	e, machine := newSmallExecutor(t, 160<<20)
	shrunk := filepath.Join(openDir(t), "shrunk")
	log := &firstWriteHook{do: func() {
		if err := e.limiter.groups.Limit(machine, cgroup.Limits{Memory: 24 << 20}); err != nil {
			t.Error(err)
		}
		if err := os.WriteFile(shrunk, nil, 0o644); err != nil {
			t.Error(err)
		}
	}}
	text := cgrouptest.FillPageCache(100) + "; echo ready; until [ -e " + shrunk + " ]; do sleep 0.05; done; " + cgrouptest.Touch(40)
	o, err := e.Run(t.Context(), task(withMemory(64, text)), log)
	if err != nil {
		t.Fatal(err)
	}
	wantKill(t, o, pb.MemoryKill_MEMORY_KILL_MACHINE, "the worker ran out of memory")
}

// A job without its own cgroup shares the worker's, as in a pod. The worker survives when that
// group runs out of memory.
func TestMemoryOfTheWorkersGroupRunsOut(t *testing.T) {
	machine := cgrouptest.SmallMachine(t, 128<<20)
	for text, want := range map[string]string{
		cgrouptest.Touch(200):              "was killed because the worker ran out of memory",
		cgrouptest.Touch(200) + "; exit 2": "exited with code 2; the worker ran out of memory meanwhile",
		"kill -9 $$":                       "killed by SIGKILL\n",
	} {
		var out bytes.Buffer
		worker := exec.Command("/proc/self/exe")
		worker.Env = []string{roleVar + "=" + supervise.Subreaper.String(), "BASE=" + openDir(t), "SCRIPT=" + text}
		worker.Stdout, worker.Stderr, worker.SysProcAttr = &out, &out, &syscall.SysProcAttr{}
		if _, err := cgroup.Here().Start(machine, worker.SysProcAttr, func() (int, error) { return 0, worker.Start() }); err != nil {
			t.Fatal(err)
		}
		if err := worker.Wait(); err != nil || !strings.Contains(out.String(), want) {
			t.Errorf("%s: %v, %q, want %q", text, err, &out, want)
		}
	}
}

// In every mode, only a job with a reservation gets a lower oom_score_adj than any other process, and
// its supervisor has the ordinary score again afterwards.
func TestMemoryScores(t *testing.T) {
	ordinary := cgrouptest.ProtectWorker(t)
	eachMode(t, func(t *testing.T, r *supervise.Runner) {
		e := newExecutor(t, r)
		const text = "cat /proc/self/oom_score_adj; until [ $(cat /proc/$PPID/oom_score_adj) = $ORDINARY ]; do sleep 0.05; done"
		spec := script(text, &pb.EnvVar{Name: "ORDINARY", Value: fmt.Sprint(ordinary)})
		if o, log := run(t, e, spec); log != fmt.Sprintln(ordinary) {
			t.Errorf("without a request: %v, %q", o, log)
		}
		if e.limiter.whyUnavailable() != nil {
			return
		}
		spec.Limits = &pb.Limits{MemoryBytes: 64 << 20}
		if o, log := run(t, e, spec); log != fmt.Sprintln(ordinary) {
			t.Errorf("with a request: %v, %q", o, log)
		}
		reserved := task(spec)
		reserved.MemoryReserved = true
		var log strings.Builder
		o, err := e.Run(t.Context(), reserved, &log)
		var score int
		if _, scanErr := fmt.Sscan(log.String(), &score); scanErr != nil || score > ordinary-500 {
			t.Errorf("with a reservation: %v, %v, %q", o, err, &log)
		}
	})
}

// Five processes outside the jobs use up the machine together. The kernel kills one of them, and not
// the small job.
func TestMemoryThatOutsidersTakeCostsNoSmallJob(t *testing.T) {
	e, machine := newSmallExecutor(t, 160<<20)
	done := filepath.Join(openDir(t), "done")
	log := &firstWriteHook{do: func() {
		ended := make(chan error, 5)
		for range cap(ended) {
			outsider := exec.Command("/bin/sh", "-c", cgrouptest.Hold(36, "sleep 2"))
			outsider.SysProcAttr = &syscall.SysProcAttr{}
			if _, err := cgroup.Here().Start(machine+"/outside", outsider.SysProcAttr, func() (int, error) { return 0, outsider.Start() }); err != nil {
				t.Error(err)
			}
			go func() { ended <- outsider.Wait() }()
		}
		for range cap(ended) {
			<-ended
		}
		if err := os.WriteFile(done, nil, 0o644); err != nil {
			t.Error(err)
		}
	}}
	testenv.Must(t, cgroup.Here().Limit(machine+"/outside", cgroup.Limits{Memory: 1 << 30}))
	defer cgroup.Here().Remove(machine + "/outside")
	o, err := e.Run(t.Context(), task(script("echo ready; until [ -e "+done+" ]; do sleep 0.05; done")), log)
	if o.GetKind() != pb.OutcomeKind_OUTCOME_SUCCEEDED || strings.Contains(log.String(), "killed") {
		t.Errorf("the small job: %v, %v, %q", o, err, log)
	}
}

func TestMemoryAndTimeAreMeasured(t *testing.T) {
	e := newSubreaperExecutor(t)
	const samples = "sleep 6" // on a busy machine, samples are more than 2 s apart
	for name, c := range map[string]struct {
		spec            *pb.JobSpec
		lowest, highest int64
	}{
		"for a moment":    {script(cgrouptest.Touch(200)), cgrouptest.LeastPeak(200), 260},
		"too small":       {script(cgrouptest.Touch(40) + "; " + cgrouptest.Hold(5, samples)), 0, 0},
		"two processes":   {script(cgrouptest.Hold(100, "("+cgrouptest.Hold(100, samples)+")")), 200, 260},
		"in a cgroup":     {withMemory(512, cgrouptest.Hold(100, "("+cgrouptest.Hold(100, samples)+")")), 200, 260},
		"files":           {script(cgrouptest.FillPageCache(300)), 0, 30},
		"files, in group": {withMemory(512, cgrouptest.FillPageCache(300)+"; sleep 0.1"), 0, 30},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if c.spec.Limits != nil {
				testenv.NeedRoot(t)
			}
			if name != "for a moment" {
				testenv.Slow(t, "takes seconds")
			}
			meter := new(usage.Meter)
			var log bytes.Buffer
			o, err := e.Run(usage.WithMeter(t.Context(), meter), task(c.spec), &log)
			if o.GetKind() != pb.OutcomeKind_OUTCOME_SUCCEEDED {
				t.Fatalf("%v, %v, %q", o, err, &log)
			}
			used := meter.Total()
			if peak := used.GetPeakMemoryBytes() >> 20; peak < c.lowest || peak > c.highest || used.GetCpuMs() == 0 {
				t.Errorf("%d MiB in %d ms, want %d to %d MiB", peak, used.GetCpuMs(), c.lowest, c.highest)
			}
		})
	}
}
