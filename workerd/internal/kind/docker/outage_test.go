//go:build linux

package docker_test

import (
	"archive/tar"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"math"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/container/fetch/fetchtest"
	"github.com/weirbuild/weir/workerd/testsupport/dockertest"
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
	const base = "restart:v1" // the image's /version file says how long the step sleeps
	seconds := "1000"
	var secrets map[string][]byte
	if _, isBuildKit := d.(*dockertest.BuildKit); isBuildKit {
		// buildkitd finishes its builds before it exits. A job with a secret still needs the daemon to remove its record.
		seconds = "5"
		secrets = map[string][]byte{"token": []byte("not in the log")}
	}
	b.registry.publishVersion(b, base, seconds)
	var logs []*watchedLog
	var begun, ended sync.WaitGroup
	for _, squash := range squash {
		job := inlineJob(fmt.Sprintf("FROM %s/%s\nRUN echo begun; sleep $(cat /version); echo ended # squash: %v\n", b.registry.host, base, squash))
		job.Squash = squash
		task := b.task(nil, job)
		task.Spec.Pull = true
		task.Secrets = secrets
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
	b.registry.publishVersion(b, base, "0")
	d.Start()
	ended.Wait()
	if why := b.executor.Unready(); why != "" {
		b.Errorf("afterwards not ready because of %q", why)
	}
	for _, out := range logs {
		if output := out.text.String(); !strings.Contains(output, "; trying again in ") || !strings.Contains(output, "\nended\n") {
			b.Errorf("the log is\n%s", output)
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
	end := b.registry.disconnectNext(cuts, func(r *http.Request) bool { return strings.Contains(r.URL.Path, "/cut/manifests/") })
	b.mustBuild(nil, job, "EOF; trying again in ", "with x\n", "\nPushed ")
	end()
	end = b.registry.disconnectNext(cuts, isManifestPush("app/cut/again"))
	job.Push = b.registry.host + "/app/cut/again:1"
	b.mustBuild(nil, job, "\nPushed ")
	end()
}

// The pushed image is the one that was built and logged, even if the base's tag moves in between.
func testMovedBaseTag(b *fixture) {
	b.registry.publishVersion(b, "moving:v1", "one")
	job := inlineJob("FROM " + b.registry.host + "/moving:v1\nRUN echo built on $(cat /version) | tee /what\n")
	job.Push = b.registry.host + "/app/moving:1"
	out := &watchedLog{want: "built on one\n", then: func() { b.registry.publishVersion(b, "moving:v1", "two") }}
	o, err := b.executor.Run(b.Context(), b.task(nil, job), out)
	if err != nil || o.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED {
		b.Fatalf("%v, %v\n%s", o, err, out.text.String())
	}
	repository, digest, _ := strings.Cut(o.Output, "@")
	if pushed := b.registry.readImageFile(b, strings.TrimPrefix(repository, b.registry.host+"/")+"@"+digest, "what"); pushed != "built on one\n" {
		b.Errorf("pushed is %q, the log says\n%s", pushed, out.text.String())
	}
}

func testBuildKitRestart(b *fixture, d *dockertest.BuildKit) {
	checkHealthy(b)
	testEngineRestart(b, d, false)
	checkHealthy(b)

	// The worker notices that the daemon is back even without a job.
	d.Stop()
	if err := b.executor.Healthcheck(b.Context()); err == nil || !strings.Contains(err.Error(), "connect") {
		b.Errorf("a health check without the daemon: %v", err)
	}
	b = b.withOutageLimit(time.Second)
	if o, err := b.executor.Run(b.Context(), b.task(nil, inlineJob("FROM busybox\n")), io.Discard); err == nil ||
		!strings.Contains(err.Error(), "BuildKit at "+d.Addr+" was unavailable for ") {
		b.Errorf("%v, %v", o, err)
	}
	if b.executor.Unready() == "" {
		b.Error("it takes jobs without a daemon")
	}
	ctx, cancel := context.WithCancel(b.Context())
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

func testRefusedPushes(b *fixture) {
	job := inlineJob("FROM scratch\nWORKDIR /refused\n")
	job.Push = b.registry.host + "/app/immutable:1"
	answer := func(count, status int, code, words string) (end func()) {
		body := fmt.Sprintf(`{"errors":[{"code":%q,"message":%q}]}`, code, words)
		return b.registry.addFault(&registryFault{left: count, when: isManifestPush("app/immutable"), status: status, body: body})
	}
	for code, status := range map[string]int{"DENIED": 403, "TAG_INVALID": 400, "PRECONDITION": 412} {
		reason := "this tag is immutable"
		end := answer(1000, status, code, reason)
		if b.hasContainerdStore { // Docker then prints the status instead of the registry's words
			reason = fmt.Sprint(status, " ", http.StatusText(status))
		}
		b.mustFail(nil, job, reason)
		end()
	}
	for code, status := range map[string]int{"TOOMANYREQUESTS": 429, "THROTTLED": 429, "UNKNOWN": 503} {
		end := answer(3, status, code, "slow down")
		job.Push += "1"
		b.mustBuild(nil, job)
		end()
	}
}

// BuildKit reports a layer's failed download for the step that needs it. Only a refusal fails the job.
func testBusyLayers(b *fixture) {
	for _, c := range []struct {
		dockerfile string
		fault      registryFault
	}{
		{"FROM %s\nRUN cat /version\n", registryFault{status: http.StatusTooManyRequests}},
		{"FROM busybox\nCOPY --from=%s /version /\n", registryFault{status: http.StatusTooManyRequests}},
		{"FROM %s\nRUN cat /version\n", registryFault{status: http.StatusNotFound}},
	} {
		image := "layers/" + strings.ToLower(rand.Text())
		b.registry.publishVersion(b, image, image)
		img, err := remote.Image(b.registry.ref(b, image))
		testenv.Must(b, err)
		manifest, err := img.Manifest()
		testenv.Must(b, err)
		top := manifest.Layers[len(manifest.Layers)-1].Digest.Hex
		c.fault.left, c.fault.when = math.MaxInt, func(r *http.Request) bool { return strings.HasSuffix(r.URL.Path, top) }
		out := &watchedLog{want: "; trying again in ", then: b.registry.addFault(&c.fault)}
		o, err := b.executor.Run(b.Context(), b.task(nil, inlineJob(fmt.Sprintf(c.dockerfile, b.registry.host+"/"+image))), out)
		want, hasWaited := pb.OutcomeKind_OUTCOME_SUCCEEDED, strings.Contains(out.text.String(), "registry "+b.registry.host+" is unavailable")
		if c.fault.status == http.StatusNotFound {
			want = pb.OutcomeKind_OUTCOME_FAILED
		}
		if o.GetKind() != want || hasWaited != (want == pb.OutcomeKind_OUTCOME_SUCCEEDED) {
			b.Errorf("with status %d: %v, %v\n%s", c.fault.status, o, err, out.text.String())
		}
	}
	const words = "x: failed to copy: httpReadSeeker: failed open: 503 Service Unavailable"
	if o, output := b.run(nil, inlineJob("FROM busybox\nRUN echo "+words+"; exit 3\n")); o.ExitCode != 3 || strings.Contains(output, "trying again") {
		b.Errorf("%v\n%s", o, output)
	}
}
