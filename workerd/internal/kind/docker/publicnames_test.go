//go:build linux

package docker_test

import (
	"context"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"sync"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/kind/docker"
)

// startStalledPush starts a job that pushes an image with /version "unreleased", and returns while the push hangs.
func (b *fixture) startStalledPush(repository string) (cancelJob func()) {
	b.Helper()
	ctx, cancel := context.WithCancelCause(b.Context())
	stalled, onStall := context.WithCancel(ctx)
	defer onStall()
	b.registry.stallRequests(func(r *http.Request) bool {
		stalls := isManifestPush(repository)(r)
		if stalls {
			_, _ = io.Copy(io.Discard, r.Body) // only then does the server notice that the client has gone
			onStall()
		}
		return stalls
	})
	job := inlineJob("FROM busybox\nRUN printf unreleased >/version\n")
	job.Push = b.registry.host + "/" + repository
	var pushing sync.WaitGroup
	pushing.Go(func() {
		if o, err := b.executor.Run(ctx, b.task(nil, job), io.Discard); o.GetKind() != pb.OutcomeKind_OUTCOME_CANCELLED {
			b.Errorf("the stalled push: %v, %v", o, err)
		}
		onStall()
	})
	<-stalled.Done()
	return func() {
		cancel(executor.ErrCancelled)
		pushing.Wait()
		b.registry.stallRequests(nil)
	}
}

// A build gets the registry's image while a push of that name lasts, and after the worker has died during one.
// The operator's names keep working.
func testPublicNames(b *fixture) {
	const check = "RUN grep -x released /version\n"
	for repository, c := range map[string]struct {
		dockerfile string
		isClassic  bool
	}{
		"app/from":         {"FROM $BASE\n", false},
		"app/copy":         {"FROM busybox\nCOPY --from=NAME /version /\n", false},
		"app/classic-from": {"FROM $BASE\n", true},
		"app/classic-copy": {"FROM busybox\nCOPY --from=NAME /version /\n", true},
	} {
		if c.isClassic && b.hasContainerdStore { // the classic builder's image is not used
			continue
		}
		b.registry.publishVersion(b, repository, "released")
		job := inlineJob(strings.ReplaceAll("ARG BASE=NAME\n"+c.dockerfile+check, "NAME", b.registry.host+"/"+repository))
		job.Squash = c.isClassic
		cancelPush := sync.OnceFunc(b.startStalledPush(repository))
		log := &watchedLog{want: "starts again after another job's push", then: cancelPush}
		if o, err := b.executor.Run(b.Context(), b.task(nil, job), log); o.GetKind() != pb.OutcomeKind_OUTCOME_SUCCEEDED {
			b.Errorf("%s: %v, %v\n%s", repository, o, err, &log.text)
		}
		cancelPush()
	}

	b.registry.publishVersion(b, "app/crashed", "released")
	public, operators := b.registry.host+"/app/crashed", b.registry.host+"/app/operators"
	defer b.startStalledPush("app/crashed")()
	b.commandOutput("docker", "tag", public, operators)
	defer b.commandOutput("docker", "rmi", operators)
	b.mustBuild(nil, inlineJob("FROM "+operators+"\nRUN grep -x unreleased /version\n"))
	// To a new engine with the same directory, the push is that of a worker that has died.
	engine, err := docker.OpenProgram(b.Context(), docker.EngineConfig{Dir: filepath.Join(b.dir, "steps"), Runner: b.runner})
	testenv.Must(b, err)
	restarted := b.forSubtest(b.T)
	restarted.config.Engine = engine
	restarted.openExecutor(filepath.Join(b.TempDir(), "work"))
	restarted.mustBuild(nil, inlineJob("FROM "+public+"\n"+check+"COPY --from="+operators+" /version /operators\n"))
}
