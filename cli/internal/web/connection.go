package web

import (
	"context"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/weirbuild/weir/cli/internal/web/feed"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/reason"
)

const (
	cacheTTL          = time.Second
	callTimeout       = 10 * time.Second
	maxCacheEntries   = 1000
	nodeSurveyTimeout = 300 * time.Millisecond // how long a page waits for slow nodes
)

// connection is a cluster client for one capability, with a cache. However many users view a page, its
// contents are fetched from the cluster at most once a second.
type connection struct {
	client     *client.Client
	token      capability.Token
	known      atomic.Pointer[holder] // nil until the capability's kind is known
	refs       int                    // guarded by sessionStore.mu, like releasedAt
	releasedAt time.Time              // when a reference was last released

	ctx        context.Context // cancelled when the connection is closed
	cancel     context.CancelFunc
	startFeed  sync.Once
	goroutines sync.WaitGroup
	feed       feed.Feed

	leaderless atomic.Bool // the last answer came from a node that may be out of date

	inFlight singleflight.Group
	mu       sync.Mutex
	cache    map[string]cacheEntry
}

type cacheEntry struct {
	value any
	at    time.Time
}

func newConnection(cl *client.Client, token capability.Token) *connection {
	ctx, cancel := context.WithCancel(context.Background())
	return &connection{client: cl, token: token, ctx: ctx, cancel: cancel, cache: map[string]cacheEntry{}}
}

func (c *connection) close() {
	c.cancel()
	_ = c.client.Close() // nothing is being written, so the error does not matter
	c.goroutines.Wait()
}

// eventFeed returns the feed of cluster events. The first call starts watching them.
func (c *connection) eventFeed() *feed.Feed {
	c.startFeed.Do(func() { c.goroutines.Go(func() { c.feed.Run(c.ctx, c.client) }) })
	return &c.feed
}

// cachedQuery returns a fresh cached result, or else queries the cluster. name is the cache key, so it must
// include everything that the result depends on.
func cachedQuery[T any](ctx context.Context, a *connection, name string, from func(context.Context, *client.Client) (T, error)) (T, error) {
	a.mu.Lock()
	old, ok := a.cache[name]
	a.mu.Unlock()
	if ok && time.Since(old.at) < cacheTTL {
		return old.value.(T), nil
	}
	got := a.inFlight.DoChan(name, func() (any, error) {
		ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
		defer cancel()
		value, err := from(ctx, a.client)
		if err == nil {
			a.cacheResult(name, value)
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

// queryOrStale is cachedQuery with a fallback: if there is no leader, any node may answer from its own state.
func queryOrStale[T any](
	ctx context.Context,
	a *connection,
	name string,
	from func(ctx context.Context, cl *client.Client, stale bool) (T, error),
) (T, error) {
	if !a.leaderless.Load() || hasLeader(a.nodeStatuses(ctx)) {
		a.leaderless.Store(false)
		value, err := cachedQuery(ctx, a, name, func(ctx context.Context, cl *client.Client) (T, error) { return from(ctx, cl, false) })
		code, _ := classifyError(err)
		lacksLeader := err != nil && code == http.StatusServiceUnavailable && client.Reason(err) != reason.Busy
		if !lacksLeader || ctx.Err() != nil {
			return value, err
		}
		a.leaderless.Store(true)
	}
	return cachedQuery(ctx, a, name+" stale", func(ctx context.Context, cl *client.Client) (T, error) { return from(ctx, cl, true) })
}

// nodeStatuses returns the status that each node reports. If a node is slow, it returns an earlier result, or
// nil.
func (c *connection) nodeStatuses(ctx context.Context) []nodeRow {
	ctx, cancel := context.WithTimeout(ctx, nodeSurveyTimeout)
	defer cancel()
	rows, err := cachedQuery(ctx, c, "nodes", surveyNodes)
	if err != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		rows, _ = c.cache["nodes"].value.([]nodeRow)
	}
	return rows
}

func (c *connection) cacheResult(name string, value any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.cache) >= maxCacheEntries {
		clear(c.cache)
	}
	c.cache[name] = cacheEntry{value, time.Now()}
}

// clearCache sends the next queries to the cluster. It is called after a change.
func (c *connection) clearCache() {
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.cache)
}
