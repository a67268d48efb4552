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
		ctx, stop := context.WithTimeout(t.Context(), time.Second)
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
		if n := rounds.Load(); n < 2 || n > int64(time.Second/catchUpPause) {
			t.Errorf("%d rounds in a second", n)
		}
	})
}
