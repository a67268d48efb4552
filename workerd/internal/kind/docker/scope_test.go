//go:build linux

package docker_test

import (
	"bytes"
	"fmt"
	"strings"

	"github.com/weirbuild/weir/proto/pb"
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

	// Arguments that name a namespace, or nearly do, stay within the client's scope.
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

// The classic builder reuses the results of all clients, so its cache is turned off once two clients have
// built.
func testClassicScopes(b *fixture) {
	job := inlineJob("FROM busybox\nRUN echo by $ftp_proxy\nRUN echo classic scopes\n")
	job.Squash = true
	const cached = "\n ---> Using cache\n"
	b.mustBuild(nil, job, "\nclassic scopes\n")
	b.mustBuild(nil, job, cached)
	for _, client := range []*fixture{b.withScope("client/two"), b} {
		if _, said := client.run(nil, job); strings.Contains(said, cached) {
			b.Errorf("with results of two clients:\n%s", said)
		}
	}
}
