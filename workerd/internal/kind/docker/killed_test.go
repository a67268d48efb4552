//go:build linux

package docker_test

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/executor"
)

// The engine ends the build of a killed client, as when its worker dies, before another job can take over
// its concurrency key.
func testKilledClient(b *fixture) { b.checkKilledClient(false) }

// killGrace is the time after which the cluster gives the key to another job. An engine that first waits
// for the build to stop, as Docker does for 10 s, takes longer.
const killGrace = 5 * time.Second

// testDockerKilledClient is testKilledClient for both of Docker's builders.
func testDockerKilledClient(b *fixture) {
	b.checkKilledClient(false)
	b.checkKilledClient(true)
}

func (b *fixture) checkKilledClient(squash bool) {
	b.Helper()
	what := fmt.Sprintf("the end of the step's process (squash: %v)", squash)
	testenv.CheckFastestTry(b, what, killGrace, func() time.Duration { return b.measureStepSurvival(squash) })
}

// measureStepSurvival returns how long a step's process survives after its build's client is killed.
func (b *fixture) measureStepSurvival(squash bool) time.Duration {
	b.Helper()
	marker := fmt.Sprintf("sleep 4%09d", os.Getpid())
	job := inlineJob("FROM busybox\nRUN trap '' TERM INT; echo begun; " + marker + "\n")
	job.Squash = squash
	ctx, kill := context.WithCancelCause(b.Context())
	defer kill(nil)
	ended := make(chan struct{})
	go func() { // ends with the build
		defer close(ended)
		out := &watchedLog{want: "begun\n", then: func() { kill(executor.ErrKilled) }}
		if o, err := b.executor.Run(ctx, b.task(nil, job), out); err == nil {
			b.Errorf("%v\n%s", o, out.text.String())
		}
	}()
	select {
	case <-ctx.Done():
	case <-ended:
		if ctx.Err() == nil {
			b.Fatal("the build has ended by itself")
		}
	}
	began := time.Now()
	b.waitUntil("the step's process to end", func() bool { return !isProcessRunning(marker) })
	took := time.Since(began)
	testenv.Receive(b, ended)
	return took
}
