//go:build linux

package git

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
)

// Before each try, other jobs hold the clone or the turns to log in for longer than a whole wait.
func TestQueuingDoesNotBeginWaitAnew(t *testing.T) {
	for name, queue := range map[string]func(context.Context, *clone) (leave func(), err error){
		"the lock": func(ctx context.Context, c *clone) (func(), error) { return c.lock(ctx, osfile.Exclusive) },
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

// A fetch from a server that does not answer holds the lock until its timeout, so only one job may make it.
func TestQueuedJobsDoNotFetchFromDeadServerInTurn(t *testing.T) {
	const jobs = 3
	s, b := newServer(t), newFixture(t)
	r := s.repo(t, "project")
	request := Request{URL: r.url, Commits: []string{r.commitAndPush("file", "x")}}
	queued := make(chan struct{})
	s.before.Store(new(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		select {
		case <-queued:
		case <-r.Context().Done():
		}
		if strings.HasPrefix(r.UserAgent(), "git/") { // as behind a jump host, only git notices
			hangUp(w, r)
		}
	})))
	var logs [jobs]struct {
		text  strings.Builder
		first firstWrite
	}
	var ended sync.WaitGroup
	for i := range logs {
		log := &logs[i]
		log.first = firstWrite{of: "Waiting for another job", done: make(chan struct{})}
		if i == 0 {
			log.first.of = "Fetching "
		}
		ended.Go(func() {
			if err := b.Prepare(t.Context(), request, t.TempDir()+"/checkout", io.MultiWriter(&log.text, &log.first)); !isUnavailable(err) {
				t.Errorf("job %d: %v", i, err)
			}
		})
		testenv.Receive(t, log.first.done)
	}
	close(queued)
	ended.Wait()
	fetches := 0
	for i := range logs {
		fetches += strings.Count(logs[i].text.String(), "Fetching ")
	}
	if fetches != 1 {
		t.Errorf("%d fetches for %d jobs", fetches, jobs)
	}
}
