//go:build linux

package docker_test

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"sync"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
)

// Builds of two clients share no cache mount, whatever its id, and no step result. Builds of one scope
// share both. All engines get the scope through the same options, so only one is tested with all kinds of
// mounts.
func testCacheScopes(b *fixture) {
	one, two := b.withScope("client/one"), b.withScope("client/two")
	mounts := []string{"type=cache,id=more,sharing=locked,target=/c"}
	if b.engineRetries {
		mounts = append(mounts, "type=cache,target=/c", "type=cache,id=deps,target=/c")
	}
	for _, mount := range mounts {
		plant := inlineJob("FROM busybox\nRUN --mount=" + mount + " : " + mount + "; echo planted | tee /c/x\n")
		look := inlineJob("FROM busybox\nRUN --mount=" + mount + " : " + mount + "; cat /c/x || echo nothing\nRUN echo the next step\n")
		one.mustBuild(nil, plant, "planted\n")
		one.mustBuild(nil, look, "planted\n")
		two.mustBuild(nil, look, "nothing\n", "the next step\n")
		one.mustBuild(nil, look, "---> cached")
	}

	// Build arguments that set the cache namespace, or look as if they did, cannot leave the
	// client's scope.
	for client, step := range []string{"echo planted | tee /c/x", "cat /c/x || echo nothing"} {
		job := inlineJob("FROM busybox\nRUN --mount=type=cache,id=named,target=/c " + step + "\n")
		for _, form := range []string{"%s", " %s", "%s ", "a,%s", "build-arg:%s", "a,build-arg:%s"} {
			job.BuildArgs = append(job.BuildArgs, &pb.EnvVar{Name: fmt.Sprintf(form, "BUILDKIT_CACHE_MOUNT_NS"), Value: "shared"})
		}
		[]*fixture{one, two}[client].mustBuild(nil, job, []string{"\nplanted\n", "\nnothing\n"}[client])
	}

	ask := inlineJob("FROM busybox\nRUN --mount=type=secret,id=source cat /run/secrets/source | tr a-z A-Z\n")
	for client, source := range map[*fixture]string{one: "evil", two: "good"} {
		task := client.task(nil, ask)
		task.Secrets = map[string][]byte{"source": []byte(source)}
		var out bytes.Buffer
		if o, err := client.executor.Run(b.Context(), task, &out); err != nil || !strings.Contains(out.String(), strings.ToUpper(source)) {
			b.Errorf("%v, %v\n%s", o, err, out.String())
		}
	}
}

// Two concurrent builds with --no-cache have equal steps, and different values for a secret.
func testOwnSecretsWithoutCache(b *fixture) {
	job := inlineJob("FROM busybox\nRUN --mount=type=secret,id=site tr a-z A-Z </run/secrets/site; sleep 1000\n")
	job.NoCache = true
	ctx, cancel := context.WithCancelCause(b.Context())
	var builds sync.WaitGroup
	defer builds.Wait()
	defer cancel(executor.ErrCancelled)
	for _, site := range []string{"staging", "production"} {
		task := b.task(nil, job)
		task.Secrets = map[string][]byte{"site": []byte(site + " site\n")}
		printed := make(chan string, 1)
		out := &watchedLog{want: " SITE\n"}
		out.then = func() { printed <- out.text.String() }
		builds.Go(func() { _, _ = b.executor.Run(ctx, task, out) })
		if log := testenv.Receive(b, printed); !strings.Contains(log, strings.ToUpper(site)) {
			b.Errorf("the build for %s has got another secret:\n%s", site, log)
		}
	}
}

// No part of a pushed image has the name of its scope, or any other of weir's names.
func testPushRevealsNothing(b *fixture) {
	job := inlineJob("FROM busybox\nCOPY Dockerfile /\nRUN --mount=type=cache,target=/c grep -o 'cache-.*' /etc/hosts; echo discreet >/what\n")
	job.Push, job.NoCache = b.registry.host+"/app/discreet:1", true
	o, output := b.run(nil, job)
	scope := regexp.MustCompile(`\ncache-([0-9a-f]{32})\n`).FindStringSubmatch(output)
	if o.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED || scope == nil {
		b.Fatalf("%v\n%s", o, output)
	}
	for release, prefix := range map[string]string{"0.5.0": "", "0.6.0": "secret scope\n"} {
		earlier := hmac.New(sha256.New, b.config.CacheKey)
		earlier.Write([]byte(prefix + b.scope))
		if strings.HasPrefix(hex.EncodeToString(earlier.Sum(nil)), scope[1]) {
			b.Errorf("the scope has the name that it had in weir %s", release)
		}
	}
	checkPushed := func() {
		for _, part := range b.registry.readImageParts(b, "app/discreet:1") {
			if strings.Contains(part, scope[1]) || strings.Contains(part, "weir-") || strings.Contains(part, ".weir.") {
				b.Errorf("pushed is %.2000q", part)
			}
		}
	}
	checkPushed()
	job.BuildArgs = []*pb.EnvVar{{Name: "BUILDKIT_ATTEST_provenance", Value: "mode=min"}}
	b.mustBuild(nil, job, "would publish the secret name")
	checkPushed()
	job.BuildArgs, job.Dockerfile = nil, inlineJob("FROM busybox\nARG BUILDKIT_CACHE_MOUNT_NS\nRUN echo discreet >/what\n").Dockerfile
	b.mustBuild(nil, job, "remove that ARG")
	checkPushed()
}

// readImageParts returns the manifests, configurations and unpacked layers of an image, or of an index of images.
func (s *flakyRegistry) readImageParts(t testing.TB, image string) []string {
	t.Helper()
	described, err := remote.Get(s.ref(t, image))
	testenv.Must(t, err)
	parts := []string{string(described.Manifest)}
	if described.MediaType.IsIndex() {
		index, err := v1.ParseIndexManifest(bytes.NewReader(described.Manifest))
		testenv.Must(t, err)
		repository, _, _ := strings.Cut(image, ":")
		for _, m := range index.Manifests {
			parts = append(parts, s.readImageParts(t, repository+"@"+m.Digest.String())...)
		}
		return parts
	}
	img, err := described.Image()
	testenv.Must(t, err)
	config, err := img.RawConfigFile()
	testenv.Must(t, err)
	layers, err := img.Layers()
	testenv.Must(t, err)
	for _, layer := range layers {
		r, err := layer.Uncompressed()
		testenv.Must(t, err)
		content, err := io.ReadAll(r)
		testenv.Must(t, errors.Join(err, r.Close()))
		parts = append(parts, string(content))
	}
	return append(parts, string(config))
}

// The classic builder reuses the results of all clients, so its cache is turned off once two clients have
// built.
func testClassicScopes(b *fixture) {
	job := inlineJob("FROM busybox\nRUN echo by $ftp_proxy\nRUN echo classic scopes\n")
	job.Squash = true
	const cached = "\n ---> Using cache\n"
	b.mustBuild(nil, job, "\nclassic scopes\n")
	b.mustBuild(nil, job, cached)
	for _, client := range []*fixture{b.withScope("client/two"), b} {
		if _, output := client.run(nil, job); strings.Contains(output, cached) {
			b.Errorf("with results of two clients:\n%s", output)
		}
	}
}
