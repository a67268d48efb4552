package api

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/semaphore"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/idtoken"
)

const (
	keyRefreshInterval = 10 * time.Minute // so that a key that its issuer has withdrawn stops working
	fetchPause         = 10 * time.Second // between fetches from one issuer, since anybody can cause one
	fetchTimeout       = 10 * time.Second
	fetchWait          = time.Second // how long a call waits for a fetch; a client gives a node two seconds
)

// issuerKeys keeps the keys of the issuers up to date while this node leads, and verifies tokens with them.
type issuerKeys struct {
	*common
	verifying *semaphore.Weighted // leaves half the CPUs to other work during a flood of tokens
	fetching  sync.WaitGroup

	mu      sync.Mutex
	term    context.Context // nil unless this node leads
	fetches map[string]*keyFetch
	failing map[string]error // why the last fetch from an issuer has failed
	parsed  map[string]parsedKeys
}

// keyFetch is the latest fetch from an issuer. The other fields are set before done is closed.
type keyFetch struct {
	done  chan struct{}
	ended time.Time
	keys  []byte // nil if the fetch has failed
	err   error  // of fetching or storing the keys
}

type parsedKeys struct {
	of   *pb.Issuer
	keys idtoken.Keys
}

func newIssuerKeys(c *common) *issuerKeys {
	k := &issuerKeys{
		common:    c,
		verifying: semaphore.NewWeighted(int64(max(1, runtime.GOMAXPROCS(0)/2))),
		fetches:   map[string]*keyFetch{},
		failing:   map[string]error{},
		parsed:    map[string]parsedKeys{},
	}
	if c.Registerer != nil {
		c.Registerer.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "weir_issuers_failing", Help: "Issuers of identity tokens from which the leader's last fetch of keys has failed.",
		}, func() float64 { return float64(len(k.listWarnings())) }))
	}
	return k
}

// lead refreshes the keys at the start of a term and then regularly, until the term ends.
func (k *issuerKeys) lead(term context.Context) {
	k.mu.Lock()
	k.term = term
	k.mu.Unlock()
	for tick := time.Tick(keyRefreshInterval); term.Err() == nil; {
		var issuers []*pb.Issuer
		k.Store.View(func(st *fsm.State) { issuers = st.Issuers() })
		for _, issuer := range issuers {
			if !issuer.FromFile {
				k.startFetch(issuer.Url)
			}
		}
		select {
		case <-tick:
		case <-term.Done():
		}
	}
	k.mu.Lock()
	k.term = nil
	k.mu.Unlock()
	k.fetching.Wait()
	k.mu.Lock()
	defer k.mu.Unlock()
	clear(k.fetches)
	clear(k.failing)
	clear(k.parsed)
}

func (k *issuerKeys) findIssuer(url string) (issuer *pb.Issuer, ok bool) {
	k.Store.View(func(st *fsm.State) { issuer, ok = st.Issuer(url) })
	return issuer, ok
}

// startFetch starts a fetch, which outlives the call that needs it. If one is running or has just ended, it
// returns that one instead. The URL must come from an admin.
func (k *issuerKeys) startFetch(url string) (f *keyFetch, isOwn bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if last := k.fetches[url]; last != nil && (last.ended.IsZero() || time.Since(last.ended) < fetchPause) {
		return last, false
	}
	f = &keyFetch{done: make(chan struct{})}
	term := k.term
	if term == nil {
		f.err = raftnode.ErrNotLeader
		close(f.done)
		return f, false
	}
	k.fetches[url] = f
	k.fetching.Go(func() {
		defer close(f.done)
		keys, err := k.fetchAndStore(term, url)
		if term.Err() != nil {
			err = raftnode.ErrNotLeader
		}
		k.mu.Lock()
		defer k.mu.Unlock()
		f.ended = time.Now()
		f.keys = keys
		f.err = err
		k.failing[url] = err
	})
	return f, true
}

// await waits a moment for the fetch, and reports whether it has ended.
func (f *keyFetch) await(ctx context.Context) bool {
	select {
	case <-f.done:
		return true
	case <-ctx.Done():
	case <-time.After(fetchWait):
	}
	return false
}

// fetchAndStore returns an issuer's keys, and stores them if they replace fetched ones. After a failure,
// the old keys stay.
func (k *issuerKeys) fetchAndStore(ctx context.Context, url string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	keys, err := idtoken.FetchKeys(ctx, k.IssuerTransport, url)
	if err != nil {
		return nil, err
	}
	if old, ok := k.findIssuer(url); ok && !old.FromFile && !bytes.Equal(old.Keys, keys) {
		set := &pb.SetIssuer{Issuer: &pb.Issuer{Url: url, Keys: keys}, IsRefresh: true}
		_, err = k.Store.Propose(ctx, &pb.Command{MinLevel: fsm.LoginLevel, Op: &pb.Command_SetIssuer{SetIssuer: set}})
	}
	return keys, err
}

// listWarnings describes each issuer whose keys this leader cannot fetch.
func (k *issuerKeys) listWarnings() (warnings []string) {
	k.mu.Lock()
	failing := maps.Clone(k.failing)
	k.mu.Unlock()
	for _, url := range slices.Sorted(maps.Keys(failing)) {
		if issuer, ok := k.findIssuer(url); ok && !issuer.FromFile && failing[url] != nil {
			warnings = append(warnings, fmt.Sprintf("it cannot fetch the keys of %s (%.300s), so logins fail once the issuer has a new key: "+
				"let the nodes reach it, or give its keys to 'weir cap set-keys'", url, failing[url]))
		}
	}
	return warnings
}

// verifyToken verifies a token with the stored keys of its issuer.
func (k *issuerKeys) verifyToken(ctx context.Context, token idtoken.Token) (idtoken.Claims, error) {
	issuer, ok := k.findIssuer(token.Issuer)
	if !ok {
		return nil, fmt.Errorf("no rule trusts the issuer %.200q: an admin makes rules with weir cap create submit --issuer", token.Issuer)
	}
	if err := k.verifying.Acquire(ctx, 1); err != nil {
		return nil, errTooManyLogins
	}
	defer k.verifying.Release(1)
	keys, err := k.parseKeys(issuer)
	if err != nil {
		return nil, err
	}
	return token.Verify(keys, k.listAudiences(issuer.Url), time.UnixMilli(k.Store.Now()))
}

// listAudiences returns the cluster's audience, and then the applications in an issuer's rules.
func (k *issuerKeys) listAudiences(url string) (audiences []string) {
	k.Store.View(func(st *fsm.State) {
		audiences = []string{st.Audience()}
		for rule := range st.Rules(url) {
			if app := rule.Trust.App; app != "" && !slices.Contains(audiences, app) {
				audiences = append(audiences, app)
			}
		}
	})
	return audiences
}

// parseKeys parses an issuer's keys once, so that a forged token costs little.
func (k *issuerKeys) parseKeys(issuer *pb.Issuer) (idtoken.Keys, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if known := k.parsed[issuer.Url]; known.of == issuer { // the state's records are immutable
		return known.keys, nil
	}
	keys, err := idtoken.ParseKeys(issuer.Keys)
	if err == nil {
		k.parsed[issuer.Url] = parsedKeys{issuer, keys}
	}
	return keys, err
}
