//go:build linux

package docker_test

import (
	"archive/tar"
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/enginetest"
	"github.com/weirbuild/weir/workerd/internal/container/fetchtest"
)

// daemon is an engine's daemon.
type daemon interface {
	Stop()
	Start()
}

// Jobs survive a restart of their engine, and meanwhile the worker takes no others. A job that asks for
// squashing is built by Docker's classic builder.
func testEngineRestart(b *fixture, d daemon, squash ...bool) {
	b.Helper()
	var up unix.Sysinfo_t
	if err := unix.Sysinfo(&up); err != nil {
		b.Fatal(err)
	}
	end := up.Uptime + 20 // the builds run until then, so the restart comes after all have started
	var logs []*watchedLog
	var begun, ended sync.WaitGroup
	for _, squash := range squash {
		job := inlineJob(fmt.Sprintf("FROM busybox\nRUN echo begun; while [ $(cut -d. -f1 /proc/uptime) -lt %d ]; do sleep 1; done; echo ended # squash: %v\n", end, squash))
		job.Squash = squash
		task := b.task(nil, job)
		begun.Add(1)
		out := &watchedLog{want: "begun\n", then: begun.Done}
		logs = append(logs, out)
		ended.Go(func() {
			defer out.once.Do(out.then) // the job may fail earlier
			if o, err := b.executor.Run(b.Context(), task, out); err != nil || o.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED {
				b.Errorf("%v, %v\n%s", o, err, out.text.String())
			}
		})
	}
	begun.Wait()
	if b.Failed() {
		return
	}
	d.Stop()
	b.waitUntil("the worker to be not ready", func() bool { return strings.Contains(b.executor.Unready(), " is unavailable: ") })
	d.Start()
	ended.Wait()
	if why := b.executor.Unready(); why != "" {
		b.Errorf("afterwards not ready because of %q", why)
	}
	for _, out := range logs {
		if said := out.text.String(); !strings.Contains(said, "; trying again in ") || !strings.Contains(said, "\nended\n") {
			b.Errorf("the log is\n%s", said)
		}
	}
}

// A registry that drops connections for a while, during a pull and during a push, fails no job.
func testRegistryDisconnects(b *fixture) {
	cuts := 2
	if b.engineRetries {
		cuts = 8
	}
	if err := remote.Write(b.registry.ref(b, "cut:v1"), fetchtest.Image(b, nil, []fetchtest.Entry{fetchtest.File("cut", "x", 0o644)})); err != nil {
		b.Fatal(err)
	}
	job := inlineJob("FROM " + b.registry.host + "/cut:v1 AS cut\nFROM busybox\nCOPY --from=cut /cut /\nRUN echo with $(cat /cut) # " + b.Name() + "\n")
	job.Push = b.registry.host + "/app/cut:1"
	b.registry.disconnectNext(cuts, func(r *http.Request) bool { return strings.Contains(r.URL.Path, "/cut/manifests/") })
	b.mustBuild(nil, job, "EOF; trying again in ", "with x\n", "\nPushed ")
	b.registry.disconnectNext(cuts, func(r *http.Request) bool {
		return r.Method == http.MethodPut && strings.Contains(r.URL.Path, "/manifests/")
	})
	job.Push = b.registry.host + "/app/cut/again:1"
	b.mustBuild(nil, job, "\nPushed ")
	b.registry.disconnectNext(0, nil)
}

// The pushed image is the one that was built and logged, even if the base's tag moves in between.
func testMovedBaseTag(b *fixture) {
	put := func(text string) {
		b.Helper()
		layers, err := fetchtest.Image(b, nil, []fetchtest.Entry{fetchtest.File("version", text, 0o644)}).Layers()
		if err != nil {
			b.Fatal(err)
		}
		image, err := mutate.AppendLayers(enginetest.Busybox(b), layers...)
		if err == nil {
			err = remote.Write(b.registry.ref(b, "moving:v1"), image)
		}
		if err != nil {
			b.Error(err)
		}
	}
	put("one")
	job := inlineJob("FROM " + b.registry.host + "/moving:v1\nRUN echo built on $(cat /version) | tee /what\n")
	job.Push = b.registry.host + "/app/moving:1"
	var once sync.Once
	out := &watchedLog{want: "built on one\n", then: func() { once.Do(func() { put("two") }) }}
	o, err := b.executor.Run(b.Context(), b.task(nil, job), out)
	if err != nil || o.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED {
		b.Fatalf("%v, %v\n%s", o, err, out.text.String())
	}
	repository, digest, _ := strings.Cut(o.Output, "@")
	if pushed := b.registry.readImageFile(b, strings.TrimPrefix(repository, b.registry.host+"/")+"@"+digest, "what"); pushed != "built on one\n" {
		b.Errorf("pushed is %q, the log says\n%s", pushed, out.text.String())
	}
}

func TestBuildKitIsRestarted(t *testing.T) {
	if !runInSubprocess(t) {
		return
	}
	b, d := buildkitFixture(t)
	checkHealthy(b)
	testEngineRestart(b, d, false)
	checkHealthy(b)

	// The worker notices that the daemon is back even without a job.
	d.Stop()
	if err := b.executor.Healthcheck(t.Context()); err == nil || !strings.Contains(err.Error(), "connect") {
		t.Errorf("a health check without the daemon: %v", err)
	}
	b = b.withOutageLimit(time.Second)
	if o, err := b.executor.Run(t.Context(), b.task(nil, inlineJob("FROM busybox\n")), io.Discard); err == nil || !strings.Contains(err.Error(), "BuildKit at "+d.Addr+" was unavailable for ") {
		t.Errorf("%v, %v", o, err)
	}
	if b.executor.Unready() == "" {
		t.Error("it takes jobs without a daemon")
	}
	ctx, cancel := context.WithCancel(t.Context())
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	watching.Go(func() { b.executor.Watch(ctx) })
	d.Start()
	b.waitUntil("the worker to be ready", func() bool { return b.executor.Unready() == "" })
}

// readImageFile returns the content of a file in an image.
func (s *flakyRegistry) readImageFile(t testing.TB, image, path string) string {
	t.Helper()
	img, err := remote.Image(s.ref(t, image))
	testenv.Must(t, err)
	all := mutate.Extract(img)
	defer all.Close()
	for files := tar.NewReader(all); ; {
		header, err := files.Next()
		if err != nil {
			t.Fatalf("find %s in %s: %v", path, image, err)
		}
		if strings.Trim(header.Name, "./") == path {
			text, err := io.ReadAll(files)
			if err != nil {
				t.Error(err)
			}
			return string(text)
		}
	}
}
