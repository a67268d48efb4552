//go:build linux

package engine

import (
	"context"
	"errors"
	"io"
	"net/http"
	"sync"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
)

// Each job that shares a pull reports its own wait, and the pull goes on when its first job leaves.
func TestSharedPullReportsToEachJob(t *testing.T) {
	m := newMovingTag(t)
	m.publishIndex(m.native)
	manifest, err := m.native.Manifest()
	testenv.Must(t, err)
	m.failRequests(manifest.Layers[0].Digest.Hex, http.StatusServiceUnavailable)
	startWaitingJob := func(ctx context.Context) <-chan error {
		waits, result := make(chan struct{}), make(chan error, 1)
		report := sync.OnceFunc(func() { close(waits) })
		watch := &outage.Watch{OnWait: func(string, bool) { report() }, OnMovable: func() {}}
		go func() {
			session := m.engine.Begin(io.Discard)
			_, err := session.UseImage(outage.WithWatch(ctx, watch), ImageRequest{Ref: m.ref})
			session.Close()
			result <- err
		}()
		testenv.Receive(t, waits)
		return result
	}
	ctx, move := context.WithCancelCause(t.Context())
	first, second := startWaitingJob(ctx), startWaitingJob(t.Context())
	moved := &outage.MovedError{}
	move(moved)
	if err := testenv.Receive(t, first); !errors.Is(err, moved) {
		t.Errorf("the job that has moved: %v", err)
	}
	m.failRequests("", 0)
	testenv.Must(t, testenv.Receive(t, second))
}
