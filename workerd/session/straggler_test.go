package session

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/time/rate"

	"github.com/weirbuild/weir/internal/testenv"
)

// Idle workers of a pool of 10,000 have no spare connection to the next leader, and the followers
// name the old leader until the election. Trouble with dials to the old leader must not make these
// workers wait for the whole window before they dial the new one.
func TestOldLeaderDoesNotDelayTheDialToTheNewOne(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	const workers, window = 60, 25 * time.Second
	for _, c := range []struct {
		name     string
		election time.Duration
		fail     func(*world, *DialLimit)
	}{
		{"killed, and dials to it take every place", 4 * time.Second, func(w *world, dials *DialLimit) {
			w.setConditionLocked(0, killed)
			for dials.tryAcquire(w.addrs[0]) {
			}
		}},
		{"restarted, and refuses handshakes", 10 * time.Second, func(w *world, _ *DialLimit) {
			w.setConditionLocked(0, killed)
			w.conditions[0], w.admissions[0] = works, rate.NewLimiter(0, 0)
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, dials := newWorld(t, 3, window), NewDialLimit(64)
				var hasFailed atomic.Bool
				var pool []*Session
				for i := range workers {
					s := w.newWorker(fmt.Sprint(i), w.cluster.Capability(t, w.cluster.Nodes[0]), false)
					s.cfg.Dials = dials
					s.dialer.Connect = func(ctx context.Context, addr string) (net.Conn, error) {
						if addr == w.addrs[2] && !hasFailed.Load() {
							return nil, syscall.ECONNREFUSED
						}
						return w.dial(ctx, addr)
					}
					w.runWorker(s)
					pool = append(pool, s)
				}
				time.Sleep(window + 10*time.Second)
				begun := time.Now()
				w.change(func() {
					w.leads = -1
					c.fail(w, dials)
					hasFailed.Store(true)
				})
				time.Sleep(c.election)
				w.change(func() { w.leads, w.named = 2, 2 })
				for slices.ContainsFunc(pool, func(s *Session) bool { return s.Link() == nil }) && time.Since(begun) < 2*window {
					time.Sleep(100 * time.Millisecond)
				}
				// Workers with a spare connection need this long too.
				took, want := time.Since(begun), c.election+window/spareSpeedup+time.Second
				if took > want {
					t.Errorf("the last worker is back after %v, want %v", took, want)
				}
			})
		})
	}
}
