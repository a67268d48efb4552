//go:build linux

package clustersim

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/internal/syncs"
)

// network imitates TCP. A filter holds data back. When the filter is removed, the data arrives late,
// as a retransmission does, even if its sender has closed the connection meanwhile.
type network struct {
	dice       *dice
	latency    time.Duration
	retransmit time.Duration // how long after a filter's end its data arrives; 0: at random

	mu      sync.Mutex       // guards the fields below, and those of all hosts and connections
	hosts   map[string]*host // by address
	conns   []*conn          // the dialing ends
	filters []*filter
}

type host struct {
	name, address string
	userTimeout   time.Duration // TCP_USER_TIMEOUT of the connections that it opens; 0: none

	logReader gate // shut while nothing reads the log of its process

	isOff    bool
	listener *listener
}

// filter disturbs the packets that it matches.
type filter struct {
	matches func(packet) bool

	drops      bool
	rejects    bool // a new connection is refused
	lag        time.Duration
	rate       int           // bytes per second of each connection; 0: no limit
	retransmit time.Duration // replaces the network's
}

// packet is what a filter can know about data.
type packet struct {
	from, to *host
	server   *host // the one of the two that accepts the connection
	conn     *conn // the sending end; nil: the connection is being opened
	size     int
}

// between matches the packets from any of some hosts to any of some others.
func between(from, to []*host) func(packet) bool {
	return func(p packet) bool { return slices.Contains(from, p.from) && slices.Contains(to, p.to) }
}

// bothWays also matches the packets that go back.
func bothWays(a, b []*host) func(packet) bool {
	there, back := between(a, b), between(b, a)
	return func(p packet) bool { return there(p) || back(p) }
}

// onOpenConns matches what a host sends on the connections that are open now.
func (n *network) onOpenConns(from *host) func(packet) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	open := n.endsLocked(from)
	return func(p packet) bool { return slices.Contains(open, p.conn) }
}

func (n *network) addHost(name, address string, userTimeout time.Duration) *host {
	n.mu.Lock()
	defer n.mu.Unlock()
	h := &host{name: name, address: address, userTimeout: userTimeout}
	n.hosts[address] = h
	return h
}

// drop drops the packets that match, until heal is called.
func (n *network) drop(matches func(packet) bool) (heal func()) {
	return n.addFilter(&filter{matches: matches, drops: true})
}

// reject resets the open connections that match, and refuses new ones until heal is called.
func (n *network) reject(matches func(packet) bool) (heal func()) {
	heal = n.addFilter(&filter{matches: matches, rejects: true})
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, c := range n.conns {
		if server := c.peer.owner.host; matches(packet{from: c.owner.host, to: server, server: server}) {
			c.lose()
			c.fail(syscall.ECONNRESET)
			c.peer.fail(syscall.ECONNRESET)
		}
	}
	return heal
}

// addFilter applies a filter until remove is called. It also drops packets that are under way.
func (n *network) addFilter(f *filter) (remove func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.filters = append(n.filters, f)
	for _, c := range n.endsLocked(nil) {
		for _, s := range c.peer.incoming {
			if f.drops && s.arrives.After(time.Now()) && f.matches(c.packetOf(s)) {
				c.holdBack(s)
			}
		}
	}
	return func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.filters = slices.DeleteFunc(n.filters, func(other *filter) bool { return other == f })
		for _, c := range n.endsLocked(nil) {
			c.retransmitHeld(cmp.Or(f.retransmit, n.retransmit))
		}
	}
}

// fateLocked returns what the filters do to a packet, and how long the packet takes.
func (n *network) fateLocked(p packet) (isDropped bool, delay time.Duration, rate int) {
	delay = n.latency
	for _, f := range n.filters {
		if f.matches(p) {
			isDropped = isDropped || f.drops
			delay += f.lag
			rate = cmp.Or(f.rate, rate)
		}
	}
	return isDropped, delay + n.dice.upTo(delay/2), rate
}

// endsLocked returns the ends of open connections on a host, or on all hosts if it is nil.
func (n *network) endsLocked(on *host) (found []*conn) {
	n.conns = slices.DeleteFunc(n.conns, func(c *conn) bool { return c.isClosed && c.peer.isClosed })
	for _, c := range n.conns {
		for _, end := range []*conn{c, c.peer} {
			if on == nil || end.owner.host == on {
				found = append(found, end)
			}
		}
	}
	return found
}

// forgetConns loses a share of a host's connections, as a firewall does that forgets them. With
// isReset, both ends learn of it at once.
func (n *network) forgetConns(on *host, share float64, isReset bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, c := range n.endsLocked(on) {
		if !n.dice.chance(share) {
			continue
		}
		c.lose()
		if isReset {
			c.fail(syscall.ECONNRESET)
			c.peer.fail(syscall.ECONNRESET)
		}
	}
}

// endpoint is one process's access to the network.
type endpoint struct {
	net    *network
	host   *host
	dead   chan struct{}
	frozen gate
}

// boot returns the endpoint of a new process. A host that was off resets the connections that it has
// forgotten, once their other ends send something.
func (n *network) boot(h *host) *endpoint {
	n.mu.Lock()
	defer n.mu.Unlock()
	if h.isOff {
		h.isOff = false
		for _, c := range n.endsLocked(h) {
			c.peer.failAfter(n.dice.upTo(15*time.Second), syscall.ECONNRESET)
		}
	}
	return &endpoint{net: n, host: h, dead: make(chan struct{})}
}

// powerOff makes a host vanish without closing its connections.
func (n *network) powerOff(h *host) {
	n.mu.Lock()
	defer n.mu.Unlock()
	h.isOff = true
	for _, c := range n.endsLocked(h) {
		c.lose()
	}
}

func (e *endpoint) isDead() bool { return syncs.IsClosed(e.dead) }

// die ends the process. Its kernel closes its port and its connections.
func (e *endpoint) die() {
	e.net.mu.Lock()
	defer e.net.mu.Unlock()
	close(e.dead)
	if e.host.listener != nil {
		e.host.listener.closeLocked()
	}
	for _, c := range e.net.endsLocked(e.host) {
		c.closeLocked()
	}
}

// freeze stops the process's traffic, as SIGSTOP does. Its kernel still accepts connections and data.
func (e *endpoint) freeze() (thaw func()) {
	open := e.frozen.shut()
	release := e.net.addFilter(&filter{
		matches: func(p packet) bool { return p.conn != nil && p.conn.owner == e && !e.isDead() },
		drops:   true, retransmit: time.Nanosecond,
	})
	return func() {
		release()
		open()
	}
}

func (e *endpoint) awaitThaw() { e.frozen.pass(e.dead) }

// DialTCP is a raftnode.DialFunc.
func (e *endpoint) DialTCP(ctx context.Context, _, address string) (net.Conn, error) {
	return e.Dial(ctx, address)
}

// Dial opens a connection. Like Linux, it doubles its pause after each attempt without an answer.
func (e *endpoint) Dial(ctx context.Context, address string) (net.Conn, error) {
	fail := func(err error) (net.Conn, error) { return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err} }
	e.awaitThaw()
	for pause := time.Second; pause < 2*time.Minute; pause *= 2 {
		server, roundTrip := e.findServer(address)
		if server == nil {
			roundTrip = pause
		}
		if retry.Sleep(ctx, roundTrip) != nil {
			return fail(ctx.Err())
		}
		if server == nil {
			continue
		}
		if c := e.connectTo(server); c != nil {
			return c, nil
		}
		return fail(syscall.ECONNREFUSED)
	}
	return fail(syscall.ETIMEDOUT)
}

// findServer returns the host at an address, or nil if no answer would come from there.
func (e *endpoint) findServer(address string) (server *host, roundTrip time.Duration) {
	e.net.mu.Lock()
	defer e.net.mu.Unlock()
	server = e.net.hosts[address]
	if server == nil || server.isOff || e.isDead() {
		return nil, 0
	}
	isDroppedThere, there, _ := e.net.fateLocked(packet{from: e.host, to: server, server: server})
	isDroppedBack, back, _ := e.net.fateLocked(packet{from: server, to: e.host, server: server})
	if isDroppedThere || isDroppedBack {
		return nil, 0
	}
	return server, there + back
}

// connectTo returns the dialing end of a new connection, or nil if nothing listens.
func (e *endpoint) connectTo(server *host) *conn {
	e.net.mu.Lock()
	defer e.net.mu.Unlock()
	l := server.listener
	isRejected := slices.ContainsFunc(e.net.filters, func(f *filter) bool {
		return f.rejects && f.matches(packet{from: e.host, to: server, server: server})
	})
	if l == nil || isRejected || e.isDead() || len(l.backlog) == cap(l.backlog) {
		return nil
	}
	near, far := newConn(e, server), newConn(l.owner, server)
	near.peer, far.peer = far, near
	near.userTimeout = e.host.userTimeout
	e.net.conns = append(e.net.conns, near)
	l.backlog <- far
	return near
}

// Listen opens the host's one port.
func (e *endpoint) Listen(string) (net.Listener, error) {
	e.net.mu.Lock()
	defer e.net.mu.Unlock()
	l := &listener{owner: e, backlog: make(chan *conn, 4096), closed: make(chan struct{})}
	if !e.isDead() {
		e.host.listener = l
	}
	return l, nil
}

type listener struct {
	owner   *endpoint
	backlog chan *conn
	closed  chan struct{}
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.backlog:
		l.owner.awaitThaw()
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *listener) Close() error {
	l.owner.net.mu.Lock()
	defer l.owner.net.mu.Unlock()
	l.closeLocked()
	return nil
}

func (l *listener) closeLocked() {
	if !syncs.IsClosed(l.closed) {
		close(l.closed)
	}
	if l.owner.host.listener == l {
		l.owner.host.listener = nil
	}
}

func (l *listener) Addr() net.Addr { return l.owner.host.tcpAddress() }

func (h *host) tcpAddress() net.Addr {
	return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(h.address))
}
