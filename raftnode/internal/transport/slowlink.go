package transport

import (
	"errors"
	"net"
	"os"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// maxAppend is the size at which an AppendEntries request is cut off. Raft on its own sends 64
// entries at once, up to 16 MiB. Over a slow link, such a request would time out every time.
const maxAppend = 1 << 20

// truncateAppend removes the entries after the first maxAppend bytes from a request. This is safe
// because Raft reads the request again after sending it, and continues after its last entry.
func truncateAppend(r *raft.AppendEntriesRequest) {
	size := 0
	for i, l := range r.Entries {
		size += len(l.Data)
		if size >= maxAppend {
			r.Entries = r.Entries[:i+1]
			return
		}
	}
}

// slowestLink is the lowest speed, in bytes per second, at which a node can still catch up.
const slowestLink = 64 << 10

// callConn is an outgoing Raft connection that extends a call's deadline in proportion to the bytes
// that it sends. Raft on its own gives an append of any size the same time.
type callConn struct {
	net.Conn
	deadline time.Time // deadline of the current call
}

// SetDeadline begins a call.
func (c *callConn) SetDeadline(t time.Time) error {
	c.deadline = t
	return c.Conn.SetDeadline(t)
}

func (c *callConn) Write(p []byte) (int, error) {
	if !c.deadline.IsZero() {
		if err := c.SetDeadline(c.deadline.Add(time.Duration(len(p)) * time.Second / slowestLink)); err != nil {
			return 0, err
		}
	}
	return c.Conn.Write(p)
}

// minStallTimeout is the shortest time that answerConn waits for more data of a call. It allows for
// a sender whose disk is slow.
const minStallTimeout = 5 * time.Second

// bulkCall is the size beyond which a call arrives only over a link that carries large packets.
const bulkCall = 64 << 10

// BulkReads returns a count that grows while a large append or a snapshot arrives. It tells a slow
// link from one that drops large packets.
func (s *Stream) BulkReads() uint64 { return s.bulkReads.Load() }

// answerConn is an incoming Raft connection that closes if the data of a call stops arriving. Raft
// reads a snapshot in its main loop, without a deadline. If the sender lost power, this node could
// otherwise not vote until TCP's keepalive had failed, which takes minutes.
type answerConn struct {
	net.Conn
	stallTimeout time.Duration
	bulkReads    *atomic.Uint64
	received     atomic.Int64 // bytes of a call that has begun to arrive, and has no answer yet
}

func (c *answerConn) Read(p []byte) (int, error) {
	var deadline time.Time
	if c.received.Load() > 0 {
		deadline = time.Now().Add(c.stallTimeout)
	}
	if err := c.SetReadDeadline(deadline); err != nil {
		return 0, err
	}
	n, err := c.Conn.Read(p)
	if c.received.Add(int64(n)) > bulkCall {
		c.bulkReads.Add(1)
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		c.Close() // otherwise Raft would wait again, to discard the rest of the call
	}
	return n, err
}

func (c *answerConn) Write(p []byte) (int, error) {
	c.received.Store(0)
	return c.Conn.Write(p)
}
