//go:build linux

package docker_test

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/container/logins"
)

// A step gets its secret, and the push its credentials. Neither appears in the log, or in anything that the
// worker keeps of the build.
func testSecrets(b *fixture) {
	const token, password = "hunter2-token", "hunter2-password"
	config := b.registry.requireLogin("robot", password)
	defer b.registry.requireLogin("", "")
	job := inlineJob("FROM busybox\nRUN --mount=type=secret,id=token wc -c < /run/secrets/token; cat /run/secrets/token\n")
	run := func(secrets map[string][]byte) (*pb.Outcome, string) {
		b.Helper()
		task := b.task(nil, job)
		task.Secrets = secrets
		var out bytes.Buffer
		outcome, err := executor.Standard(b.executor, "w").Run(context.WithoutCancel(b.Context()), task, &out)
		if err != nil {
			b.Fatalf("%v\n%s", err, out.String())
		}
		if strings.Contains(out.String()+outcome.String(), "hunter2") {
			b.Errorf("a secret is shown: %v\n%s", outcome, out.String())
		}
		return outcome, out.String()
	}
	o, output := run(map[string][]byte{"token": []byte(token)})
	if o.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED || !strings.Contains(output, "13\n") {
		b.Errorf("a step with a secret: %v\n%s", o, output)
	}
	job.Push = b.registry.host + "/app/private/web:v1" // refuses everybody but the robot
	o, output = run(map[string][]byte{"token": []byte(token)})
	if o.Kind != pb.OutcomeKind_OUTCOME_FAILED || !strings.Contains(o.Message, "--secret docker-config:FILE") {
		b.Errorf("a push without credentials: %v\n%s", o, output)
	}
	stored := `{"credsStore":"desktop","auths":{"other.example.org":{"username":"robot","password":"hunter2-elsewhere"}}}`
	o, output = run(map[string][]byte{"token": []byte(token), logins.Secret: []byte(stored)})
	if !strings.Contains(o.Message, `credential store "desktop"`) {
		b.Errorf("a push with credentials in a store: %v\n%s", o, output)
	}
	o, output = run(map[string][]byte{"token": []byte(token), logins.Secret: config})
	if o.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED || !strings.Contains(o.Output, "/app/private/web@sha256:") {
		b.Errorf("a push with credentials: %v\n%s", o, output)
	}
	// The worker's passed variables are available without the job naming them.
	job = inlineJob("FROM busybox\nRUN --mount=type=secret,id=PASSED cat /run/secrets/PASSED\n")
	b.mustBuild(nil, job, b.registry.host)
	err := filepath.WalkDir(b.dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		text, err := os.ReadFile(path)
		if bytes.Contains(text, []byte("hunter2")) {
			b.Errorf("a secret is in %s", path)
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
	if err != nil {
		b.Error(err)
	}
}

// A value is masked even if another step's output splits it. A docker with human-readable progress switches
// to a busier step after a few seconds, so that step starts later.
func testInterleavedSecret(b *fixture) {
	const token = "hunter2-in-two-pieces"
	task := b.task(nil, inlineJob(`FROM busybox AS one
RUN --mount=type=secret,id=token echo first; printf 'it is '; head -c 9 /run/secrets/token; sleep 10; tail -c +10 /run/secrets/token; echo " or so"; echo last >/one
FROM busybox AS later
RUN sleep 2
FROM later AS two
RUN for i in $(seq 100); do echo "aside $i"; sleep 0.1; done; echo >/two
FROM busybox
COPY --from=one /one /
COPY --from=two /two /
`))
	task.Secrets = map[string][]byte{"token": []byte(token)}
	var out bytes.Buffer
	o, err := executor.Standard(b.executor, "w").Run(b.Context(), task, &out)
	if err != nil || o.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED {
		b.Fatalf("%v, %v\n%s", o, err, out.String())
	}
	output := out.String()
	for _, piece := range []string{token[:9], token[9:]} {
		if strings.Contains(output, piece) {
			b.Errorf("%q is shown", piece)
		}
	}
	begun, rest, ok := strings.Cut(output, "first\nit is ")
	if !ok || strings.Contains(begun, "***") || !strings.Contains(output, "\naside 20\n") || !strings.Contains(rest, "*** or so\n") {
		b.Errorf("the log is\n%s", output)
	}
}

// BuildKit runs a common step once, and gives its output to a second job, which has no secret.
func testSharedStep(b *fixture) {
	job := inlineJob("FROM busybox\nRUN --mount=type=secret,id=token echo got-$((1)) $(cat /run/secrets/token); sleep 1000\n")
	ctx, cancel := context.WithCancelCause(b.Context())
	var jobs sync.WaitGroup
	start := func(secrets map[string][]byte) *watchedLog {
		printed, ended := make(chan struct{}), make(chan struct{})
		task, log := b.task(nil, job), &watchedLog{want: "got-1 ", then: func() { close(printed) }}
		task.Secrets = secrets
		jobs.Go(func() {
			defer close(ended)
			_, _ = b.executor.Run(ctx, task, log) // it is cancelled
		})
		select {
		case <-printed:
		case <-ended:
		}
		return log
	}
	logs := []*watchedLog{start(map[string][]byte{"token": []byte("hunter2-shared")}), start(nil)}
	cancel(executor.ErrCancelled)
	jobs.Wait()
	for i, log := range logs {
		if !strings.Contains(log.text.String(), "got-1 ***\n") {
			b.Errorf("the log of job %d:\n%s", i+1, &log.text)
		}
	}
}
