//go:build linux

package git

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirbuild/weir/internal/fsutil"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/outage"
)

// Before each try, other jobs hold the clone or the turns to log in for longer than a whole wait.
func TestQueuingDoesNotBeginWaitAnew(t *testing.T) {
	for name, queue := range map[string]func(context.Context, *clone) (leave func(), err error){
		"the lock": func(ctx context.Context, c *clone) (func(), error) { return c.lock(ctx, fsutil.Exclusive) },
		"a login": func(ctx context.Context, c *clone) (func(), error) {
			var turns []*loginTurn
			for range maxLogins {
				turn, err := c.awaitLoginTurn(ctx)
				if err != nil {
					return nil, err
				}
				turns = append(turns, turn)
			}
			return func() {
				for _, turn := range turns {
					turn.end()
				}
			}, nil
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &Source{dir: t.TempDir()}
			c := s.cloneOf(Request{URL: "forge:app.git", Commits: []string{strings.Repeat("a", 40)}}, io.Discard)
			tries := 0
			err := outage.Waiter{}.Do(t.Context(), io.Discard, func(ctx context.Context) error {
				tries++
				if tries > 2 {
					return nil
				}
				leave, err := queue(t.Context(), c)
				testenv.Must(t, err)
				time.AfterFunc(outage.DefaultLimit+time.Second, leave)
				leaveOwn, err := queue(ctx, c)
				testenv.Must(t, err)
				leaveOwn()
				return &outage.Error{Err: errors.New("no answer")}
			})
			if err == nil {
				t.Errorf("queuing for %s has begun the wait anew", name)
			}
		})
	}
}
