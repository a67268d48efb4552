//go:build linux

package docker_test

import (
	"bytes"
	"net/http"
	"os"
	"path/filepath"
	"strings"

	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/container/logins"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

// The worker's login pulls a private base image, unless it is limited to some clients. It never pushes.
func testWorkerLogins(b *fixture) {
	const base, advice = "team/private/base:1", "--secret docker-config:FILE"
	testenv.Must(b, remote.Write(b.registry.ref(b, base), enginetest.Busybox(b)))
	config := b.registry.requireLogin("worker", "hunter2-of-the-worker")
	defer b.registry.requireLogin("", "")
	lending, limited := b.withWorkerLogins(config, false), b.withWorkerLogins(config, true)
	job := inlineJob("FROM " + b.registry.host + "/" + base + "\nRUN echo on a private base | tee /what\n")

	limited.mustFail(nil, job, advice+"; the worker lends its own logins to Dockerfiles only with --registry-logins-for '*'")
	lending.mustBuild(nil, job, "on a private base\n")
	if !b.config.Engine.PushesInBuild() {
		job.Squash = true // with the classic builder, if there is buildx
		lending.mustBuild(nil, job)
		job.Squash = false
	}

	job.Push = b.registry.host + "/app/private/lent:1"
	endWatch := b.registry.failNext(1, func(r *http.Request) bool {
		// this function sees only requests with the right login
		if strings.Contains(r.URL.Path, "/app/private/") {
			b.Errorf("with the worker's login: %s %s", r.Method, r.URL)
		}
		return false
	})
	if b.config.Engine.PushesInBuild() {
		lending.mustFail(nil, job, advice+"; with buildkitd, ")
		cached := inlineJob("FROM busybox\nRUN echo for a private cache >/what\n")
		cached.CacheTo = job.Push
		lending.mustFail(nil, cached, advice+"; with buildkitd, ")
	} else if o := lending.mustFail(nil, job, advice); !strings.HasPrefix(o.Message, "push "+job.Push) {
		b.Errorf("it is not the push that has failed: %v", o)
	}
	endWatch()

	task := b.task(nil, job)
	task.Secrets = map[string][]byte{logins.Secret: config}
	var out bytes.Buffer
	if o, err := lending.executor.Run(b.Context(), task, &out); err != nil || o.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED {
		b.Errorf("a push with the job's own login: %v, %v\n%s", o, err, &out)
	}

	// A gateway's job builds with the worker's login, and pushes with its own, which the registry refuses here.
	if !b.config.Engine.PushesInBuild() {
		task = b.task(nil, job)
		task.IsFromGateway = true
		task.Spec.Pull = true
		task.Secrets = map[string][]byte{logins.Secret: []byte(`{"auths":{"` + b.registry.host + `":{"username":"pusher","password":"hunter3"}}}`)}
		out.Reset()
		if o, err := lending.executor.Run(b.Context(), task, &out); err != nil || !strings.HasPrefix(o.Message, "push "+job.Push) {
			b.Errorf("it is not the push that has failed: %v, %v\n%s", o, err, &out)
		} else if !strings.Contains(o.Message, "the job's login for "+b.registry.host) {
			b.Errorf("the advice for the push is %q", o.Message)
		}

		// If the registry refuses the worker's login, the advice names that one.
		refused := b.withWorkerLogins(task.Secrets[logins.Secret], false)
		task = b.task(nil, job)
		task.IsFromGateway = true
		task.Spec.Pull = true
		task.Secrets = map[string][]byte{logins.Secret: config}
		out.Reset()
		if o, err := refused.executor.Run(b.Context(), task, &out); err != nil || !strings.Contains(o.Message, "the worker's login for "+b.registry.host) {
			b.Errorf("a pull with a refused login of the worker: %v, %v\n%s", o, err, &out)
		}
	}
}

// withWorkerLogins returns the same fixture with a worker on which docker login has written a configuration.
func (b *fixture) withWorkerLogins(config []byte, isLimited bool) *fixture {
	b.Helper()
	own := *b
	own.config.WorkerLoginDir, own.config.AreLoginsLimited = b.TempDir(), isLimited
	testenv.Must(b, os.WriteFile(filepath.Join(own.config.WorkerLoginDir, "config.json"), config, 0o600))
	return own.withEngine(b.config.Engine)
}
