package sharedwait

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
)

var errNoImage = errors.New("no such image")

// startDownload runs a download whose server has no route for some time. ctx ends with the download.
func startDownload(t *testing.T, away time.Duration) (ctx context.Context, r *Relay) {
	ctx, end := context.WithCancelCause(t.Context())
	r, back := New(), time.Now().Add(away)
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		explain := func(err error) error { return fmt.Errorf("explained: %w", err) }
		end(r.Do(ctx, outage.Waiter{Subject: "image"}, explain, func(context.Context) error {
			if time.Now().Before(back) {
				return &outage.Error{Service: "registry", Err: io.EOF, Trouble: outage.NoRoute, Final: errNoImage}
			}
			return nil
		}))
	})
	return ctx, r
}

func TestLateJobGetsItsWholeWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, r := startDownload(t, 90*time.Second)
		began := time.Now()
		var jobs sync.WaitGroup
		jobs.Go(func() {
			if err := r.Follow(ctx, io.Discard); err.Error() != "explained: no such image" || time.Since(began) != time.Minute {
				t.Errorf("the first job ends after %v: %v", time.Since(began), err)
			}
		})
		<-time.After(50 * time.Second)
		if err := r.Follow(ctx, io.Discard); !errors.Is(err, context.Canceled) {
			t.Errorf("the late job ends after %v: %v", time.Since(began), err)
		}
		jobs.Wait()
	})
}

func TestEachJobMovesByItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		download, r := startDownload(t, time.Hour)
		var jobs sync.WaitGroup
		for range 3 {
			jobs.Go(func() {
				began := time.Now()
				ctx, stop := context.WithCancelCause(download)
				defer stop(nil)
				watch := &outage.Watch{OnWait: func(string, bool) {}}
				watch.OnMovable = func() { watch.Move(func(moved *outage.MovedError) { stop(moved) }) }
				err := r.Follow(outage.WithWatch(ctx, watch), io.Discard)
				if _, ok := errors.AsType[*outage.MovedError](err); !ok || time.Since(began) != 15*time.Second {
					t.Errorf("after %v: %v", time.Since(began), err)
				}
			})
			<-time.After(10 * time.Second)
		}
		jobs.Wait()
	})
}
