package web

import (
	"context"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/weirbuild/weir/cli/internal/web/feed"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/reason"
)

const (
	freshFor   = time.Second
	askFor     = 10 * time.Second
	maxAnswers = 1000
	nodesFor   = 300 * time.Millisecond // that a page waits for slow nodes
)

// access is a capability in use. However many people look at a page, the cluster is asked for its
// contents once a second at most.
type access struct {
	client *client.Client
	kind   string
	name   string
	users  int       // guarded by people.mu, as left is
	left   time.Time // when the last one did

	ctx      context.Context // ends with the access
	cancel   context.CancelFunc
	watching sync.Once
	parts    sync.WaitGroup
	feed     feed.Feed

	leaderless atomic.Bool // the last answer came from a node that may be out of date

	asking singleflight.Group
	mu     sync.Mutex
	known  map[string]answer
}

type answer struct {
	value any
	at    time.Time
}

func newAccess(cl *client.Client, kind string) *access {
	ctx, cancel := context.WithCancel(context.Background())
	return &access{client: cl, kind: kind, ctx: ctx, cancel: cancel, known: map[string]answer{}}
}

func (a *access) close() {
	a.cancel()
	_ = a.client.Close() // nothing is being written
	a.parts.Wait()
}

// news returns the cluster's events, which are watched from the first time on.
func (a *access) news() *feed.Feed {
	a.watching.Do(func() { a.parts.Go(func() { a.feed.Run(a.ctx, a.client) }) })
	return &a.feed
}

// ask answers a question from what is known, or asks the cluster. The question's name must say
// all that the answer depends on.
func ask[T any](ctx context.Context, a *access, name string, from func(context.Context, *client.Client) (T, error)) (T, error) {
	a.mu.Lock()
	old, ok := a.known[name]
	a.mu.Unlock()
	if ok && time.Since(old.at) < freshFor {
		return old.value.(T), nil
	}
	got := a.asking.DoChan(name, func() (any, error) {
		ctx, cancel := context.WithTimeout(context.Background(), askFor)
		defer cancel()
		value, err := from(ctx, a.client)
		if err == nil {
			a.keep(name, value)
		}
		return value, err
	})
	select {
	case r := <-got:
		value, _ := r.Val.(T)
		return value, r.Err
	case <-ctx.Done():
		var none T
		return none, context.Cause(ctx)
	}
}

// current is ask for questions that any node can answer, if there is no leader, from what it
// knows itself.
func current[T any](ctx context.Context, a *access, name string, from func(ctx context.Context, cl *client.Client, stale bool) (T, error)) (T, error) {
	if !a.leaderless.Load() || led(a.nodes(ctx)) {
		a.leaderless.Store(false)
		value, err := ask(ctx, a, name, func(ctx context.Context, cl *client.Client) (T, error) { return from(ctx, cl, false) })
		if code, _ := kindOfError(err); err == nil || code != http.StatusServiceUnavailable || client.Reason(err) == reason.Busy || ctx.Err() != nil {
			return value, err
		}
		a.leaderless.Store(true)
	}
	return ask(ctx, a, name+" stale", func(ctx context.Context, cl *client.Client) (T, error) { return from(ctx, cl, true) })
}

// nodes returns what each node says of itself. If one is slow, that may be a while ago, or nil.
func (a *access) nodes(ctx context.Context) []nodeRow {
	ctx, cancel := context.WithTimeout(ctx, nodesFor)
	defer cancel()
	rows, err := ask(ctx, a, "nodes", askNodes)
	if err != nil {
		a.mu.Lock()
		defer a.mu.Unlock()
		rows, _ = a.known["nodes"].value.([]nodeRow)
	}
	return rows
}

func (a *access) keep(name string, value any) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.known) >= maxAnswers {
		clear(a.known)
	}
	a.known[name] = answer{value, time.Now()}
}

// forget makes the next questions go to the cluster: something was changed.
func (a *access) forget() {
	a.mu.Lock()
	defer a.mu.Unlock()
	clear(a.known)
}
