//go:build linux

package clustersim

import (
	"cmp"
	"io"
	"net"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/weirbuild/weir/internal/syncs"
)

const (
	// window is the number of unread bytes at which a writer blocks.
	window = 256 << 10
	// maxAlert is the size of a write that never blocks. gRPC holds a mutex while TLS sends its last alert.
	maxAlert = 32
	// keepaliveTimeout is when Go's default keepalive gives up on a connection.
	keepaliveTimeout = 150 * time.Second
	// maxRetransmitPause limits the pause between retransmissions, which doubles after each loss.
	maxRetransmitPause = 20 * time.Second
)

// segment is the data of one write.
type segment struct {
	data    []byte // nil: the end of the stream
	sent    time.Time
	arrives time.Time // zero while a filter holds the segment back
}

// conn is one end of a connection. The network's mutex guards its fields, and the unexported methods
// need that mutex.
type conn struct {
	owner  *endpoint
	server *host
	peer   *conn

	incoming           []*segment
	unread             int
	busyUntil          time.Time // when a slow link has sent all that was written
	readable, writable chan struct{}
	readBy, writeBy    time.Time
	userTimeout        time.Duration
	isClosed, isLost   bool
	carriesFiles       bool // a worker has opened it for a transfer of files
	err                error
}

func newConn(owner *endpoint, server *host) *conn {
	return &conn{owner: owner, server: server, readable: make(chan struct{}, 1), writable: make(chan struct{}, 1)}
}

func (c *conn) Read(p []byte) (int, error) {
	defer c.owner.awaitThaw()
	c.owner.net.mu.Lock()
	defer c.owner.net.mu.Unlock()
	for {
		if err := c.currentError("read", c.readBy); err != nil {
			return 0, err
		}
		until := c.readBy
		if len(c.incoming) > 0 && !c.incoming[0].arrives.IsZero() {
			arrives := c.incoming[0].arrives
			if !arrives.After(time.Now()) {
				return c.takeData(p)
			}
			if until.IsZero() || arrives.Before(until) {
				until = arrives
			}
		}
		c.waitUnlocked(c.readable, until)
	}
}

func (c *conn) takeData(p []byte) (int, error) {
	s := c.incoming[0]
	if s.data == nil {
		return 0, io.EOF
	}
	n := copy(p, s.data)
	s.data = s.data[n:]
	if len(s.data) == 0 {
		c.incoming = c.incoming[1:]
	}
	c.unread -= n
	syncs.Wake(c.peer.writable)
	return n, nil
}

func (c *conn) Write(p []byte) (int, error) {
	c.owner.net.mu.Lock()
	defer c.owner.net.mu.Unlock()
	for {
		err := c.currentError("write", c.writeBy)
		if err != nil && c.owner.frozen.isShut() {
			return len(p), nil // gRPC loops without a pause until its reader has seen the error too
		}
		if err != nil || len(p) == 0 {
			return 0, err
		}
		if c.peer.isClosed && !c.isLost {
			if isDropped, delay, _ := c.owner.net.fateLocked(c.peer.packetOf(&segment{})); !isDropped {
				c.failAfter(2*delay, syscall.EPIPE)
				return len(p), nil
			}
		}
		if c.peer.unread < window || len(p) <= maxAlert {
			c.sendSegment(slices.Clone(p))
			return len(p), nil
		}
		c.waitUnlocked(c.writable, c.writeBy)
	}
}

func (c *conn) waitUnlocked(wake chan struct{}, until time.Time) {
	c.owner.net.mu.Unlock()
	defer c.owner.net.mu.Lock()
	awaitSignal(wake, until)
}

func (c *conn) packetOf(s *segment) packet {
	return packet{from: c.owner.host, to: c.peer.owner.host, server: c.server, conn: c, size: len(s.data)}
}

func (c *conn) sendSegment(data []byte) {
	c.peer.unread += len(data)
	if c.isLost {
		return
	}
	s := &segment{data: data, sent: time.Now()}
	isDropped, delay, rate := c.owner.net.fateLocked(c.packetOf(s))
	if c.busyUntil.Before(s.sent) {
		c.busyUntil = s.sent
	}
	if rate > 0 {
		c.busyUntil = c.busyUntil.Add(time.Duration(len(data)) * time.Second / time.Duration(rate))
	}
	s.arrives = c.busyUntil.Add(delay)
	if isDropped {
		c.holdBack(s)
	}
	c.peer.incoming = append(c.peer.incoming, s)
	if len(c.peer.incoming) == 1 {
		syncs.Wake(c.peer.readable)
	}
}

// holdBack keeps a segment that this end has sent from arriving. If that lasts, the end with a user
// timeout gives up: either its data or the acknowledgements for it are lost.
func (c *conn) holdBack(s *segment) {
	s.arrives = time.Time{}
	for _, end := range []*conn{c, c.peer} {
		if end.userTimeout == 0 {
			continue
		}
		time.AfterFunc(end.userTimeout, func() {
			c.owner.net.mu.Lock()
			defer c.owner.net.mu.Unlock()
			if s.arrives.IsZero() {
				end.lose()
				end.fail(syscall.ETIMEDOUT)
			}
		})
	}
}

// retransmitHeld sends the segments again that no filter drops any more. They arrive after pause, or
// at random if that is 0.
func (c *conn) retransmitHeld(pause time.Duration) {
	n := c.owner.net
	for _, s := range c.peer.incoming {
		if !s.arrives.IsZero() {
			continue
		}
		isDropped, delay, _ := n.fateLocked(c.packetOf(s))
		if isDropped {
			return
		}
		if pause == 0 {
			pause = n.dice.upTo(min(time.Since(s.sent), maxRetransmitPause))
		}
		s.arrives = time.Now().Add(pause + delay)
		syncs.Wake(c.peer.readable)
	}
}

// lose drops all further packets of the connection.
func (c *conn) lose() {
	if c.isLost {
		return
	}
	for _, end := range []*conn{c, c.peer} {
		end.isLost = true
		first := slices.IndexFunc(end.incoming, func(s *segment) bool { return s.arrives.IsZero() || s.arrives.After(time.Now()) })
		if first >= 0 {
			end.incoming = end.incoming[:first]
		}
		end.failAfter(cmp.Or(end.userTimeout, keepaliveTimeout), syscall.ETIMEDOUT)
	}
}

func (c *conn) failAfter(delay time.Duration, err error) {
	time.AfterFunc(delay, func() {
		c.owner.net.mu.Lock()
		defer c.owner.net.mu.Unlock()
		c.fail(err)
	})
}

func (c *conn) fail(err error) {
	c.err = cmp.Or(c.err, err)
	syncs.Wake(c.readable)
	syncs.Wake(c.writable)
}

func (c *conn) currentError(op string, deadline time.Time) error {
	var err error
	switch {
	case c.isClosed:
		err = net.ErrClosed
	case c.err != nil:
		err = c.err
	case !deadline.IsZero() && !time.Now().Before(deadline):
		err = os.ErrDeadlineExceeded
	default:
		return nil
	}
	return &net.OpError{Op: op, Net: "tcp", Err: err}
}

func (c *conn) Close() error {
	c.owner.net.mu.Lock()
	defer c.owner.net.mu.Unlock()
	c.closeLocked()
	return nil
}

func (c *conn) closeLocked() {
	if c.isClosed {
		return
	}
	c.isClosed = true
	c.sendSegment(nil)
	syncs.Wake(c.readable)
	syncs.Wake(c.writable)
	syncs.Wake(c.peer.writable)
}

func (c *conn) LocalAddr() net.Addr  { return c.owner.host.tcpAddress() }
func (c *conn) RemoteAddr() net.Addr { return c.peer.owner.host.tcpAddress() }

func (c *conn) SetDeadline(t time.Time) error {
	return cmp.Or(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.owner.net.mu.Lock()
	defer c.owner.net.mu.Unlock()
	c.readBy = t
	syncs.Wake(c.readable)
	return nil
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	c.owner.net.mu.Lock()
	defer c.owner.net.mu.Unlock()
	c.writeBy = t
	syncs.Wake(c.writable)
	return nil
}
