//go:build linux

package docker_test

import (
	"math"
	"net/http"
	"strings"
	"sync"

	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// A registry's error ends an at-most-once job only if another try would repeat a step that has started.
func testAtMostOnce(b *fixture) {
	// expectResult runs the job while the registry refuses some requests, until the worker tries again.
	expectResult := func(what string, job *pb.DockerJob, isRetried bool, when func(*http.Request) bool) {
		b.Helper()
		const retryNotice = "; trying again in "
		end := b.registry.addFault(&registryFault{left: math.MaxInt, when: when, status: http.StatusTooManyRequests})
		defer end()
		task := b.task(nil, job)
		task.Spec.AtMostOnce = true
		out := &watchedLog{want: retryNotice, then: end}
		o, err := b.executor.Run(b.Context(), task, out)
		isRight := o.GetKind() == pb.OutcomeKind_OUTCOME_FAILED && strings.Contains(o.Message, "--at-most-once")
		if isRetried {
			isRight = o.GetKind() == pb.OutcomeKind_OUTCOME_SUCCEEDED
		}
		if !isRight || strings.Contains(out.text.String(), retryNotice) != isRetried {
			b.Errorf("an error %s: %v, %v\n%s", what, o, err, out.text.String())
		}
	}

	b.registry.publishVersion(b, "once:v1", "once")
	img, err := remote.Image(b.registry.ref(b, "once:v1"))
	testenv.Must(b, err)
	manifest, err := img.Manifest()
	testenv.Must(b, err)
	top := manifest.Layers[len(manifest.Layers)-1].Digest.Hex
	job := inlineJob("FROM " + b.registry.host + "/once:v1\nRUN touch /deployed\n")
	if b.config.Engine.PushesInBuild() { // Docker's daemon would retry a download by itself for long
		expectResult("in the download of a layer", job, true, func(r *http.Request) bool { return strings.HasSuffix(r.URL.Path, top) })
		job.Push = b.registry.host + "/app/once/cached:1"
		expectResult("after cached steps", job, true, isManifestPush("app/once/cached"))
	}

	// Docker pushes after the build, and may repeat just that.
	job.NoCache = true
	job.Push = b.registry.host + "/app/once/fresh:1"
	expectResult("after a step has run", job, !b.config.Engine.PushesInBuild(), isManifestPush("app/once/fresh"))
}

// An at-most-once job whose engine stops during a step is not built again, by either of Docker's builders.
func testAtMostOnceWithEngineRestart(b *fixture, d daemon) {
	var begun, ended sync.WaitGroup
	for _, squash := range []bool{false, true} {
		job := inlineJob("FROM busybox\nRUN echo deploying; sleep 1000\n")
		job.Squash = squash
		task := b.task(nil, job)
		task.Spec.AtMostOnce = true
		begun.Add(1)
		out := &watchedLog{want: "deploying\n", then: begun.Done}
		ended.Go(func() {
			defer out.once.Do(out.then) // the job may fail earlier
			if o, err := b.executor.Run(b.Context(), task, out); err == nil || !strings.Contains(err.Error(), "--at-most-once") {
				b.Errorf("squash %v: %v, %v\n%s", squash, o, err, out.text.String())
			}
		})
	}
	begun.Wait()
	d.Stop()
	ended.Wait()
	d.Start()
	b.waitUntil("the worker to be ready", func() bool { return b.executor.Healthcheck(b.Context()) == nil })
}
