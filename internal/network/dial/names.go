package dial

import (
	"context"
	"errors"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/weirbuild/weir/internal/retry"
)

// The process remembers the last good addresses of each host name, so that a cluster keeps working while its
// name servers are down. Each use of a name starts a new look-up in the background, unless one is running. The
// caller waits only briefly for it, and then takes the remembered addresses. A failed look-up never removes
// them.

const (
	// lookupTimeout limits a DNS look-up, which continues in the background after the call that
	// began it has returned.
	lookupTimeout = time.Minute
	// freshLookupTimeout is how long a look-up may take before the last good addresses are used.
	freshLookupTimeout = 50 * time.Millisecond
	// firstLookupTimeout is how long AwaitNames waits. A resolver gives a silent server 5 s.
	firstLookupTimeout = 12 * time.Second
	// serverDelay is how long a name server may take before the next is asked as well.
	serverDelay = 400 * time.Millisecond
	// maxServers is how many name servers resolv.conf can have.
	maxServers = 3
	// maxNames limits how many names a process remembers.
	maxNames = 1024
)

// hostState is what the process knows about a host name.
type hostState struct {
	ips           []string // result of the last look-up that succeeded
	err           error    // error of the last look-up
	first, latest *lookup  // the name's first look-up, for which AwaitNames waits, and its newest
}

type lookup struct {
	begun  time.Time
	cancel context.CancelFunc
	done   chan struct{}
}

var (
	mu      sync.Mutex // guards these variables and the fields of names
	names   = map[string]*hostState{}
	running = map[*lookup]bool{}
	owners  int // callers of OwnLookups that have not called release yet
)

// OwnLookups registers the caller as an owner of the process's background DNS look-ups, which
// outlive the calls that begin them. When the last owner calls release, release cancels the running
// look-ups and waits for them. Cached addresses are kept. Further calls of release do nothing.
func OwnLookups() (release func()) {
	mu.Lock()
	defer mu.Unlock()
	owners++
	return sync.OnceFunc(func() {
		for _, l := range dropOwner() {
			l.cancel()
			<-l.done
		}
	})
}

// dropOwner removes one owner. If that was the last, it returns the running look-ups for the caller
// to cancel.
func dropOwner() []*lookup {
	mu.Lock()
	defer mu.Unlock()
	owners--
	if owners > 0 {
		return nil
	}
	// Forget names that were never resolved, so that the next owner waits for their first answer
	// again.
	maps.DeleteFunc(names, func(_ string, n *hostState) bool { return n.ips == nil })
	return slices.Collect(maps.Keys(running))
}

func isName(host string) bool {
	_, err := netip.ParseAddr(host)
	return err != nil && host != ""
}

// LookUp returns the IP addresses of a host. These are the current addresses if a name server
// answers promptly, and otherwise the last known ones. It waits longer only for a name that has
// never been resolved.
func LookUp(ctx context.Context, host string) ([]string, error) {
	if !isName(host) {
		return []string{host}, nil
	}
	mu.Lock()
	n := startLookup(host)
	latest := n.latest
	var stale <-chan time.Time
	if n.ips != nil {
		stale = time.After(freshLookupTimeout - time.Since(latest.begun))
	}
	mu.Unlock()
	select {
	case <-latest.done:
	case <-stale:
	case <-ctx.Done():
	}
	mu.Lock()
	defer mu.Unlock()
	switch {
	case n.ips != nil:
		return slices.Clone(n.ips), nil
	case n.err != nil:
		return nil, n.err
	}
	return nil, &net.DNSError{Name: host, Err: "no name server has answered yet", IsTimeout: true, UnwrapErr: ctx.Err()}
}

// LearnNames starts resolving the hosts that have no known IP address, so that they can be
// dialed after the name servers have failed. With a proxy it does nothing: the proxy looks them up.
func (d Dialer) LearnNames(addresses ...string) {
	if d.Proxy != nil {
		return
	}
	mu.Lock()
	defer mu.Unlock()
	for _, address := range addresses {
		if host, _, _ := net.SplitHostPort(address); isName(host) && (names[host] == nil || names[host].ips == nil) {
			startLookup(host)
		}
	}
}

// AwaitNames waits until one of the addresses can be dialed, or the first look-up of each has
// failed. Callers start their deadlines after it.
func (d Dialer) AwaitNames(ctx context.Context, addresses ...string) {
	if d.Proxy != nil {
		addresses = []string{d.Proxy.Host}
	}
	for {
		pending := pendingLookup(addresses)
		if pending == nil {
			return
		}
		select {
		case <-pending.done:
		case <-time.After(freshLookupTimeout): // check again: another name may be resolved sooner
		case <-ctx.Done():
			return
		}
	}
}

// pendingLookup returns a running first look-up for AwaitNames to wait for. It returns nil if one
// of the addresses can already be dialed, or if no first look-up is still worth waiting for.
func pendingLookup(addresses []string) (pending *lookup) {
	mu.Lock()
	defer mu.Unlock()
	for _, address := range addresses {
		host, _, _ := net.SplitHostPort(address)
		if !isName(host) {
			return nil
		}
		n := names[host]
		if n == nil {
			n = startLookup(host)
		}
		if n.ips != nil {
			return nil
		}
		if n.first.isRunning() && time.Since(n.first.begun) < firstLookupTimeout {
			pending = n.first
		}
	}
	return pending
}

func (l *lookup) isRunning() bool {
	select {
	case <-l.done:
		return false
	default:
		return true
	}
}

// startLookup looks a name up, unless that is under way. The caller holds mu.
func startLookup(host string) *hostState {
	n := names[host]
	if n != nil && n.latest.isRunning() {
		return n
	}
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	l := &lookup{time.Now(), cancel, make(chan struct{})}
	running[l] = true
	if n == nil {
		if len(names) >= maxNames {
			clear(names) // no real cluster has that many names
		}
		n = &hostState{first: l}
		names[host] = n
	}
	n.latest = l
	resolver := net.DefaultResolver
	go func() { // the last owner's release waits for this goroutine
		defer cancel()
		ips, err := askServers(ctx, resolver, host)
		mu.Lock()
		defer mu.Unlock()
		if n.err = err; len(ips) > 0 {
			n.ips = ips
		}
		delete(running, l)
		close(l.done)
	}()
	return n
}

// askServers resolves host with the system's resolver. If that is slow to answer, it also asks the
// second name server directly, and then the third. Errors from these two are ignored, because they
// may know fewer names.
func askServers(ctx context.Context, system *net.Resolver, host string) ([]string, error) {
	var asking sync.WaitGroup
	defer asking.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	found := make(chan []string, maxServers)
	for skip := 1; skip < maxServers; skip++ {
		asking.Go(func() {
			if retry.Sleep(ctx, time.Duration(skip)*serverDelay) != nil {
				return
			}
			if ips, err := lookUpHost(ctx, skipServers(system, skip), host); err == nil {
				found <- ips
				cancel()
			}
		})
	}
	ips, err := lookUpHost(ctx, system, host)
	if err != nil && len(found) > 0 {
		return <-found, nil
	}
	return ips, err
}

// lookUpHost is like r.LookupHost, but returns when ctx is cancelled, which LookupHost does not.
func lookUpHost(ctx context.Context, r *net.Resolver, host string) (ips []string, err error) {
	found, err := r.LookupIPAddr(ctx, host)
	for _, ip := range found {
		ips = append(ips, ip.String())
	}
	return ips, err
}

// skipServers returns a resolver that leaves out the first name servers of the system.
func skipServers(system *net.Resolver, count int) *net.Resolver {
	dial := system.Dial
	if dial == nil {
		dial = new(net.Dialer).DialContext
	}
	var mu sync.Mutex
	var skipped []string
	return &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, server string) (net.Conn, error) {
		mu.Lock()
		if len(skipped) < count && !slices.Contains(skipped, server) {
			skipped = append(skipped, server)
		}
		skip := slices.Contains(skipped, server)
		mu.Unlock()
		if skip {
			return nil, errors.New("this name server is being asked already")
		}
		return dial(ctx, network, server)
	}}
}
