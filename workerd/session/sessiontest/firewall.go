package sessiontest

import (
	"net"
	"sync"

	"github.com/weirbuild/weir/internal/syncs"
)

// firewall holds traffic back while it is blocked.
type firewall struct {
	mu        sync.Mutex
	unblocked chan struct{} // closed when the block ends; nil while traffic flows
}

func (f *firewall) setBlocked(up bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case up && f.unblocked == nil:
		f.unblocked = make(chan struct{})
	case !up && f.unblocked != nil:
		close(f.unblocked)
		f.unblocked = nil
	}
}

// waitUnblocked waits until traffic may flow or closed is closed.
func (f *firewall) waitUnblocked(closed <-chan struct{}) {
	f.mu.Lock()
	down := f.unblocked
	f.mu.Unlock()
	if down == nil {
		return
	}
	select {
	case <-down:
	case <-closed:
	}
}

// firewallListener is a listener behind a firewall. It tracks its connections in order to close them,
// since gRPC waits minutes for one whose handshake never ends.
type firewallListener struct {
	net.Listener
	firewall *firewall

	mu    sync.Mutex
	conns []*firewallConn
}

// closeConns breaks every connection.
func (l *firewallListener) closeConns() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.conns {
		_ = c.Close() // most are closed already
	}
	l.conns = nil
}

// forgetConns permanently blocks all traffic on the existing connections.
func (l *firewallListener) forgetConns() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.conns {
		c.forgotten.setBlocked(true)
	}
}

func (l *firewallListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	behind := &firewallConn{Conn: c, firewall: l.firewall, closed: make(chan struct{})}
	l.conns = append(l.conns, behind)
	return behind, nil
}

func (l *firewallListener) countConns() (accepted, open int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.conns {
		if !syncs.IsClosed(c.closed) {
			open++
		}
	}
	return len(l.conns), open
}

type firewallConn struct {
	net.Conn
	firewall  *firewall
	forgotten firewall // blocks this connection alone
	once      sync.Once
	closed    chan struct{}
}

func (c *firewallConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.firewall.waitUnblocked(c.closed)
	c.forgotten.waitUnblocked(c.closed)
	return n, err
}

func (c *firewallConn) Write(p []byte) (int, error) {
	c.firewall.waitUnblocked(c.closed)
	c.forgotten.waitUnblocked(c.closed)
	return c.Conn.Write(p)
}

func (c *firewallConn) Close() error {
	c.once.Do(func() { close(c.closed) })
	return c.Conn.Close()
}
