//go:build linux

package job_test

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/container/fetch"
	"github.com/weirbuild/weir/workerd/internal/container/linux"
	"github.com/weirbuild/weir/workerd/internal/jobdir"
	files "github.com/weirbuild/weir/workerd/internal/jobfiles/jobfilestest"
	"github.com/weirbuild/weir/workerd/internal/kind/obuilder"
	"github.com/weirbuild/weir/workerd/internal/kind/obuilder/job"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

func newFilesWorker(t *testing.T, cluster *files.Cluster) *files.Worker {
	t.Helper()
	testenv.NeedRoot(t)
	testenv.Need(t, "runc", "runc")
	dir := t.TempDir()
	engine, err := linux.Open(t.Context(), linux.Config{
		Dir:     filepath.Join(dir, "engine"),
		Mirrors: []fetch.Mirror{{Registry: "docker.io", Host: enginetest.ServeBusybox(t), Plain: true}},
	})
	testenv.Must(t, err)
	t.Cleanup(func() {
		if err := engine.Close(); err != nil {
			t.Error(err)
		}
		if left, _ := filepath.Glob(filepath.Join(dir, "engine/store/work/*")); len(left) > 0 {
			t.Errorf("left in the store: %v", left)
		}
	})
	e, err := job.New(job.Config{Settings: jobdir.Settings{WorkDir: filepath.Join(dir, "work")}, Builder: obuilder.Builder{Engine: engine.Engine}})
	testenv.Must(t, err)
	return cluster.NewWorker(t, e, filepath.Join(dir, "files"))
}

func specWithSteps(steps string, artifacts ...string) *pb.JobSpec {
	return &pb.JobSpec{Artifacts: artifacts, Kind: &pb.JobSpec_Obuilder{Obuilder: &pb.ObuilderJob{Spec: "((from busybox) (shell /bin/sh -c) " + steps + ")"}}}
}

func TestFilesInAndOut(t *testing.T) {
	cluster := new(files.Cluster)
	w := newFilesWorker(t, cluster)
	build := specWithSteps(
		`(run (shell "mkdir /real; ln -s /real /app; echo x | tee /tmp/a /tmp/b.o")) (workdir /app) (run (shell "echo 1 | tee out skip"))`,
		"*", "/tmp", "!**/*.o", "!skip")
	w.Run(build).Want(files.Succeeded, "out=1 tmp/a=x")
	first := w.Run(build).Want(files.Succeeded, "out=1 tmp/a=x", "from cache").Job
	w.Run(specWithSteps(`(run (shell "mkdir /app; echo half > /app/out; false")) (workdir /app)`, "out")).Want(files.Failed, "out=half")
	w.Run(specWithSteps(`(workdir /app) (run (shell "touch a /a"))`, "a", "/a")).Want(files.Failed, "", `would be stored as "a"`)

	copies := specWithSteps(`(copy (src out) (dst /))`, "/out")
	copies.Upload = cluster.Upload(t, map[string]string{"out": "uploaded"})
	w.Run(copies).Want(files.Succeeded, "out=uploaded")
	copies.Inputs = []uint64{first}
	w.Run(copies).Want(files.Succeeded, "out=1")

	w.Secrets = map[string][]byte{"token": []byte("hunter2")}
	const usesSecret = `(workdir /s) (run (secrets (token (target /s/token))) (shell "ln -s token link; mkfifo $(cat token); false"))`
	if r := w.Run(specWithSteps(usesSecret, "*")).Want(files.Failed, "link->token token=", `skipped "***"`); strings.Contains(r.Log+r.Message, "hunter2") {
		t.Errorf("the secret is shown: %v\n%s", r.Outcome, r.Log)
	}

	for w.TimeLimit = time.Second; ; w.TimeLimit *= 2 {
		// Double the time limit until the step gets far enough before it.
		if r := w.Run(specWithSteps(`(run (shell "echo late > out; echo ready; sleep 1000"))`, "out")); strings.Contains(r.Log, "\nready\n") {
			r.Want(files.TimedOut, "out=late")
			return
		}
	}
}

func TestStepCachesAreSharedAndCleared(t *testing.T) {
	cluster, steps := new(files.Cluster), ""
	count := func() *pb.JobSpec {
		steps += " " // so that the step runs again
		return specWithSteps(`(run (cache (c (target /c))) (shell "echo x >> /c/runs; wc -l < /c/runs > out`+steps+`"))`, "out")
	}
	w, fresh := newFilesWorker(t, cluster), newFilesWorker(t, cluster)
	w.Run(count()).Want(files.Succeeded, "out=1")
	if cluster.CountCaches() > 0 {
		t.Error("saved without --share-caches all")
	}
	w.Files.ShareCaches, fresh.Files.ShareCaches = pb.CacheSharing_CACHE_SHARING_ALL, pb.CacheSharing_CACHE_SHARING_ALL
	w.Run(count()).Want(files.Succeeded, "out=2")
	fresh.Run(count()).Want(files.Succeeded, "out=3", "Cache c: restored as job 2")
	w.Scope, w.Files = "pull requests", &pb.GrantFiles{ReadScope: "scope"}
	w.Run(count()).Want(files.Succeeded, "out=3", "copied on this worker")
	w.Scope, w.Files = "scope", &pb.GrantFiles{}
	w.Run(count()).Want(files.Succeeded, "out=3")
	w.Files.ClearedAtLease = 5
	w.Run(count()).Want(files.Succeeded, "out=1")
}

func TestConcurrentStepsRestoreCacheOnce(t *testing.T) {
	cluster := new(files.Cluster)
	step := func(script string) *pb.JobSpec {
		return specWithSteps(`(run (cache (c (target /c))) (shell "` + script + `"))`)
	}
	w, fresh := newFilesWorker(t, cluster), newFilesWorker(t, cluster)
	w.Files.ShareCaches, fresh.Files.ShareCaches = pb.CacheSharing_CACHE_SHARING_ALL, pb.CacheSharing_CACHE_SHARING_ALL
	w.Run(step("echo saved >/c/f")).Want(files.Succeeded, "")
	logs := make([]string, 4)
	started := make(chan context.CancelCauseFunc, len(logs))
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	for i := range logs {
		running.Go(func() {
			spec := step(fmt.Sprint("echo found $(cat /c/f); sleep 100", i))
			logs[i] = fresh.RunUntil(spec, "found saved", func(stop context.CancelCauseFunc) { started <- stop }).Log
		})
	}
	var stops []context.CancelCauseFunc
	for range logs {
		stops = append(stops, testenv.Receive(t, started))
	}
	for _, stop := range stops {
		stop(nil)
	}
	running.Wait()
	if all := strings.Join(logs, ""); strings.Count(all, "Cache c: restored") != 1 {
		t.Errorf("want one restore:\n%s", all)
	}
}

func TestStepCacheBelongsToTheImagesArchitecture(t *testing.T) {
	w := newFilesWorker(t, new(files.Cluster))
	w.Files.ShareCaches = pb.CacheSharing_CACHE_SHARING_ALL
	images := []string{"busybox", enginetest.ServeForeignBusybox(t)}
	for _, want := range []string{"out=1", "out=2"} {
		for _, image := range images {
			spec := specWithSteps(`(run (cache (c (target /c))) (shell "echo x >>/c/runs; wc -l </c/runs >out # `+want+`"))`, "out")
			spec.GetObuilder().Spec = strings.Replace(spec.GetObuilder().Spec, "busybox", image, 1)
			w.Run(spec).Want(files.Succeeded, want)
		}
	}
}
