package transport

import (
	"errors"
	"fmt"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/weirbuild/weir/raftnode/internal/identity"
)

// errStaleConn counts as a broken pipe, so that skipStaleConns repeats the call.
var errStaleConn = fmt.Errorf("not sent: another connection to this member has timed out while this one was idle: %w", syscall.EPIPE)

// pooledConn is an outgoing Raft connection that is given up if it was idle during a whole call that has timed
// out. A firewall forgets all connections at once, and each one in Raft's pool would cost another timeout.
type pooledConn struct {
	net.Conn
	lastTimeout     *atomic.Pointer[time.Time] // when the member's last unanswered call began
	asked, answered time.Time
}

func (s *Stream) newPooledConn(conn net.Conn, to identity.NodeID) *pooledConn {
	shared, _ := s.lastTimeouts.LoadOrStore(to, new(atomic.Pointer[time.Time]))
	return &pooledConn{Conn: conn, lastTimeout: shared.(*atomic.Pointer[time.Time]), answered: time.Now()}
}

func (c *pooledConn) Write(p []byte) (int, error) {
	if c.asked.IsZero() { // a call begins
		if timeout := c.lastTimeout.Load(); timeout != nil && !c.answered.After(*timeout) {
			return 0, errStaleConn
		}
		c.asked = time.Now()
	}
	return c.Conn.Write(p)
}

func (c *pooledConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		c.lastTimeout.Store(new(c.asked))
	}
	if n > 0 {
		c.asked = time.Time{}
		c.answered = time.Now()
	}
	return n, err
}
