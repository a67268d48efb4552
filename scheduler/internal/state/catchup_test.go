package state

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// However many callers there are, the leader is asked only a few times a second. Each caller gets
// the answer to a question that was asked after its call.
func TestCatchUpsShareRounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithTimeout(t.Context(), time.Second-1) // the next second may begin with a round
		defer stop()
		c := newCatchUps()
		var rounds atomic.Int64
		var all sync.WaitGroup
		all.Go(func() {
			c.serveRounds(ctx, func(context.Context) error {
				rounds.Add(1)
				time.Sleep(time.Millisecond)
				return nil
			})
		})
		for range 200 {
			all.Go(func() {
				for before := rounds.Load(); c.awaitRound(t.Context()) == nil; before = rounds.Load() {
					if rounds.Load() == before {
						t.Error("a caller got the answer of an earlier round")
					}
				}
			})
		}
		all.Wait()
		if n := rounds.Load(); n < 2 || n > int64(time.Second/catchUpInterval) {
			t.Errorf("%d rounds in a second", n)
		}
	})
}

// With a distant leader, a round takes over a second. Two in a row would take longer than a client waits.
func TestCatchUpDoesNotWaitForEarlierRound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const roundTime = 1600 * time.Millisecond
		var server, callers sync.WaitGroup
		defer server.Wait()
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		c := newCatchUps()
		var rounds atomic.Int64
		server.Go(func() {
			c.serveRounds(ctx, func(context.Context) error {
				rounds.Add(1)
				time.Sleep(roundTime)
				return nil
			})
		})
		for range 100 {
			callers.Go(func() {
				begun := time.Now()
				err := c.awaitRound(ctx)
				if took := time.Since(begun); err != nil || took < roundTime || took > roundTime+catchUpInterval {
					t.Errorf("got %v after %v, want one whole round of %v", err, took, roundTime)
				}
			})
			time.Sleep(10 * time.Millisecond)
		}
		callers.Wait()
		if n := rounds.Load(); n > 1+int64(time.Second/catchUpInterval) {
			t.Errorf("%d rounds for the callers of one second", n)
		}
	})
}
