//go:build linux

package job_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/container/fetch"
	"github.com/weirbuild/weir/workerd/internal/container/linux"
	"github.com/weirbuild/weir/workerd/internal/diskspace"
	"github.com/weirbuild/weir/workerd/internal/diskspace/disktest"
	"github.com/weirbuild/weir/workerd/internal/jobdir"
	"github.com/weirbuild/weir/workerd/internal/kind/obuilder"
	"github.com/weirbuild/weir/workerd/internal/kind/obuilder/job"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

// cacheWorker runs specs whose steps have the cache c at /c.
type cacheWorker struct {
	*testing.T
	executor *job.Executor
	pruner   *diskspace.Pruner // prunes nothing itself
	workDir  string
}

func newCacheWorker(t *testing.T, dir string) cacheWorker {
	testenv.NeedRoot(t)
	testenv.Need(t, "runc", "runc")
	engine, err := linux.Open(t.Context(), linux.Config{
		Dir: filepath.Join(dir, "state"), Mirrors: []fetch.Mirror{{Registry: "docker.io", Host: enginetest.ServeBusybox(t), Plain: true}},
	})
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, engine.Close()) })
	w := cacheWorker{T: t, pruner: &diskspace.Pruner{Log: hclog.NewNullLogger()}, workDir: filepath.Join(dir, "work")}
	w.executor, err = job.New(job.Config{Settings: jobdir.Settings{WorkDir: w.workDir}, Builder: obuilder.Builder{Engine: engine.Engine}, Grace: time.Hour})
	testenv.Must(t, err)
	return w
}

func withCache(script string) string {
	return fmt.Sprintf(`(run (cache (c (target /c))) (shell %q))`, script)
}

// run returns the job's watch, which says whether the job would be repeated.
func (w cacheWorker) run(ctx context.Context, kill <-chan struct{}, steps string, log *watchedLog) *diskspace.Watch {
	disks := w.pruner.StartWatch(w.workDir)
	defer disks.Stop()
	spec := &pb.JobSpec{Kind: &pb.JobSpec_Obuilder{Obuilder: &pb.ObuilderJob{Spec: "((from busybox) (shell /bin/sh -c) " + steps + ")"}}}
	o, err := w.executor.Run(ctx, executor.Task{Lease: lastLease.Add(1), Spec: spec, Kill: kill, Disks: disks}, disks.ScanOutput(log))
	_, _ = fmt.Fprintln(log, o, err)
	return disks
}

func (w cacheWorker) wantLog(steps string, texts ...string) *diskspace.Watch {
	w.Helper()
	var log watchedLog
	disks := w.run(w.Context(), nil, steps, &log)
	w.checkLog(&log, texts...)
	return disks
}

func (w cacheWorker) checkLog(log *watchedLog, texts ...string) {
	w.Helper()
	for _, text := range texts {
		if !strings.Contains(log.String(), text) {
			w.Errorf("the log lacks %q:\n%s", text, log)
		}
	}
}

func (w cacheWorker) wantFiles(names string) {
	w.Helper()
	w.wantLog(withCache(fmt.Sprint("echo has $(ls /c). # ", lastLease.Add(1))), "\nhas "+names+".\n")
}

func TestStoppedStepLeavesItsCaches(t *testing.T) {
	w := newCacheWorker(t, t.TempDir())
	w.wantLog(withCache("touch /c/failed; exit 1"), "exited with code 1")
	w.wantLog(withCache("touch /c/killed; kill -9 $$"), "Cache c: left as it was, since the step was killed")

	const waits = "touch /c/stopped; echo begun; while :; do sleep 0.05; done"
	for _, c := range []struct {
		cause           error
		trap            string
		cleansUp, kills bool
	}{
		{cause: executor.ErrCancelled, trap: "echo cleaned; exit 0", cleansUp: true},
		{cause: &executor.TimeLimitError{Limit: 1}, trap: "echo cleaned", cleansUp: true, kills: true},
		{cause: errors.New("evicted"), trap: "echo cleaned"},
	} {
		ctx, stop := context.WithCancelCause(t.Context())
		kill, log := make(chan struct{}), &watchedLog{text: "\nbegun\n"}
		log.then = func() {
			stop(c.cause)
			if c.kills {
				log.text, log.then = "\ncleaned\n", func() { close(kill) }
			}
		}
		w.run(ctx, kill, withCache("trap '"+c.trap+"' TERM; "+waits), log)
		stop(nil)
		w.checkLog(log, "Cache c: left as it was, since the step did not run to its end")
		if strings.Contains(log.String(), "\ncleaned\n") != c.cleansUp {
			t.Errorf("after %v, the log is:\n%s", c.cause, log)
		}
	}
	w.wantFiles("failed")
}

func TestDroppedChangesAreNamedOnlyInTheJobsLog(t *testing.T) {
	w := newCacheWorker(t, t.TempDir())
	slow := withCache("echo slow >/c/stats; echo begun; until [ -e /c/go ]; do sleep 0.05; done")
	log := &watchedLog{text: "\nbegun\n", then: func() {
		w.wantLog(withCache("echo quick >/c/stats"), "OUTCOME_SUCCEEDED")
		stats, err := filepath.Glob(filepath.Join(w.workDir, "../state/store/work/*/*/fs/stats"))
		testenv.Must(t, err)
		testenv.Must(t, os.WriteFile(filepath.Join(filepath.Dir(stats[0]), "go"), nil, 0o644))
	}}
	w.run(t.Context(), nil, slow, log)
	w.checkLog(log, `Cache c: this step's changes are dropped, since the cache has changed meanwhile: conflict in "stats"`, "OUTCOME_SUCCEEDED")
	var again watchedLog
	if w.run(t.Context(), nil, slow, &again); strings.Contains(again.String(), "dropped") || !strings.Contains(again.String(), "\nbegun\n") {
		t.Errorf("the cached step's log is:\n%s", &again)
	}
}

func TestCachesOnAFullDisk(t *testing.T) {
	testenv.NeedRoot(t)
	disktest.Disk(t, 64<<20, func(t *testing.T, dir string) {
		w := newCacheWorker(t, dir)
		write := func(file string, mebibytes int) string {
			return fmt.Sprintf("dd if=/dev/zero of=%s bs=1M count=%d", file, mebibytes)
		}
		download := withCache("touch /c/download")
		w.wantLog(download, "OUTCOME_SUCCEEDED")
		disks := w.wantLog(withCache(write("/c/half", 99)), "Cache c: left as it was, since the disk was full", "is nearly full")
		if !disks.HasFailedForSpace() {
			t.Error("discarding the cache has hidden that the disk was full")
		}
		// The cache was small when this build began.
		w.wantLog(withCache(write("/c/old", 40))+withCache(write("/out", 30)), "No space left")
		w.wantFiles("download old")

		// Another build holds the first step's result and the cache's files.
		ctx, stop := context.WithCancelCause(t.Context())
		var other sync.WaitGroup
		hasBegun := make(chan struct{})
		other.Go(func() {
			w.run(ctx, nil, download+withCache("echo begun; sleep 1000"), &watchedLog{text: "\nbegun\n", then: func() { close(hasBegun) }})
		})
		<-hasBegun
		build := download + withCache("test -e /c/download && "+write("/out", 30))
		if !w.wantLog(build, "Cache c: emptied").HasCausedFailure() {
			t.Error("the build is not repeated")
		}
		stop(errors.New("evicted"))
		other.Wait()
		w.wantLog(build, "OUTCOME_SUCCEEDED")

		w.wantLog(withCache(write("/c/new", 10)), "OUTCOME_SUCCEEDED")
		if w.wantLog(withCache(write("/out", 99)), "No space left").HasCausedFailure() {
			t.Error("a build that fills any disk is repeated")
		}
		w.wantFiles("download new")
	})
}
