package forward

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"time"
)

// resetGrace is how long a broken connection may still pass on the data that came before the break.
const resetGrace = time.Second

// connection is one side of a forwarded connection. It joins a socket to the other side's messages.
//
// Each direction has flow control by credit. A side may send window bytes at first, and gets more credit as the
// other side writes those bytes to its socket. So a slow socket never holds up the other connections.
//
// A direction ends with an end message after a clean EOF. Any failure sends a reset message instead, and the
// socket's peer gets a TCP reset, so that it does not take a part of the data for the whole.
type connection struct {
	id     uint32
	sender *sender

	// writing is held from a write to the socket until its result is recorded.
	writing sync.Mutex

	mu sync.Mutex
	// The conditions are separate because each needless wake-up delays a request.
	hasInput, hasCredit sync.Cond
	socket              *net.TCPConn // nil: it is not connected yet
	inbox               bytes.Buffer // received, and not yet written to the socket
	uncredited          int          // bytes received for which no credit has been returned
	credit              int          // bytes that may be sent
	hasEnd              bool         // the other side has sent all its data
	isReset             bool         // the other side is broken or gone
	hasWriteFailed      bool
	grace               *time.Timer // the resetGrace timer; nil until something breaks
	isClosed            bool
}

func newConnection(id uint32, s *sender) *connection {
	c := &connection{id: id, sender: s, credit: window}
	c.hasInput.L = &c.mu
	c.hasCredit.L = &c.mu
	return c
}

// acceptMessage handles a data, credit, end or reset message. It never blocks.
func (c *connection) acceptMessage(m message) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case m.kind == kindData && !c.hasEnd && c.uncredited+len(m.data) <= window:
		c.uncredited += len(m.data)
		c.inbox.Write(m.data)
		c.hasInput.Signal()
	case m.kind == kindCredit && m.value <= uint32(window-c.credit):
		c.credit += int(m.value)
		c.hasCredit.Signal()
	case m.kind == kindEnd:
		c.hasEnd = true
		c.hasInput.Signal()
	case m.kind == kindReset:
		c.isReset = true
		c.hasInput.Signal()
		c.beginGrace()
	default:
		return fmt.Errorf("%w: it may not send a message of kind %d now", errProtocol, m.kind)
	}
	return nil
}

// reset tells the connection that its other side is gone.
func (c *connection) reset() { _ = c.acceptMessage(message{kind: kindReset}) } // A reset message is never refused.

// beginGrace schedules the socket to be closed after resetGrace. The caller holds mu.
func (c *connection) beginGrace() {
	if c.grace == nil && !c.isClosed {
		c.grace = time.AfterFunc(resetGrace, c.closeSocket)
	}
}

// resetIfAbandoned ends the connection if the socket's peer has gone away after sending EOF.
// Nothing reads the socket after EOF, so only a write can detect that. An empty write fails once
// the peer has refused a keepalive probe.
func (c *connection) resetIfAbandoned() {
	if !c.writing.TryLock() { // A write is in progress, and will detect it.
		return
	}
	defer c.writing.Unlock()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.socket == nil || c.hasEnd { // after CloseWrite, every write fails
		return
	}
	if _, err := c.socket.Write(nil); err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		c.hasWriteFailed = true
		c.beginGrace()
	}
}

// closeSocket ends all copying. The socket's peer gets a reset, unless it has been sent a clean end.
func (c *connection) closeSocket() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.isClosed = true
	c.hasInput.Signal()
	c.hasCredit.Signal()
	if c.grace != nil {
		c.grace.Stop()
	}
	if c.socket != nil {
		_ = c.socket.Close() // it may be closed already
	}
}

// serveSocket copies in both directions until both have ended or one is broken, and closes the socket.
func (c *connection) serveSocket(socket *net.TCPConn) {
	_ = socket.SetLinger(0) // With linger 0, the peer gets a reset even if this process is killed.
	c.mu.Lock()
	c.socket = socket
	if c.isClosed {
		_ = socket.Close()
	}
	c.mu.Unlock()
	var writer sync.WaitGroup
	var isWritten bool
	writer.Go(func() { isWritten = c.copyToSocket() })
	isRead := c.copyFromSocket()
	if isRead {
		c.sender.sendMessage(message{kind: kindEnd, id: c.id})
	} else {
		c.closeSocket()
	}
	writer.Wait()
	c.closeSocket()
	if !isRead || !isWritten {
		c.sender.sendMessage(message{kind: kindReset, id: c.id})
	}
}

// copyFromSocket sends the socket's data to the other side. It reports whether the data ended with
// a clean EOF.
func (c *connection) copyFromSocket() bool {
	buffer := make([]byte, maxDataBytes)
	for {
		room := c.awaitCredit()
		if room == 0 {
			return false
		}
		n, err := c.socket.Read(buffer[:min(room, len(buffer))])
		if n > 0 {
			c.mu.Lock()
			c.credit -= n
			c.mu.Unlock()
			c.sender.sendMessage(message{kind: kindData, id: c.id, data: buffer[:n]})
		}
		if err != nil {
			return errors.Is(err, io.EOF) && !c.hasWriterSeenReset()
		}
	}
}

// awaitCredit waits for credit and returns how many bytes may be sent. It returns 0 if the socket
// is closed.
func (c *connection) awaitCredit() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.credit == 0 && !c.isClosed {
		c.hasCredit.Wait()
	}
	if c.isClosed {
		return 0
	}
	return c.credit
}

// hasWriterSeenReset reports whether a write has failed. The kernel reports a reset only once: if a
// write gets the error, a read sees what looks like a clean EOF. So hasWriterSeenReset interrupts
// any write in progress, and waits for its result.
func (c *connection) hasWriterSeenReset() bool {
	// This fails only if the socket is closed, and then the write fails too.
	_ = c.socket.SetWriteDeadline(time.Unix(1, 0))
	c.writing.Lock()
	defer c.writing.Unlock()
	_ = c.socket.SetWriteDeadline(time.Time{})
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.hasWriteFailed
}

// copyToSocket writes the other side's data to the socket. It reports whether it has passed on all
// the data and the EOF.
func (c *connection) copyToSocket() bool {
	buffer := make([]byte, maxDataBytes)
	written := 0
	for {
		n, err := c.awaitInput(buffer)
		if errors.Is(err, io.EOF) {
			_ = c.socket.SetLinger(-1) // let the kernel deliver buffered data on close
			_ = c.socket.CloseWrite()  // if it fails, so does the next read
			return true
		} else if err != nil {
			c.closeSocket()
			return false
		}
		if !c.writeToSocket(buffer[:n]) {
			return false
		}
		written += n
		if written >= window/4 {
			c.mu.Lock()
			c.uncredited -= written
			c.mu.Unlock()
			c.sender.sendMessage(message{kind: kindCredit, id: c.id, value: uint32(written)})
			written = 0
		}
	}
}

// awaitInput waits for data from the other side and reads it into buffer, like io.Reader.Read.
func (c *connection) awaitInput(buffer []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.inbox.Len() == 0 && !c.hasEnd && !c.isReset && !c.isClosed {
		c.hasInput.Wait()
	}
	if c.isClosed || (c.inbox.Len() == 0 && !c.hasEnd) {
		return 0, net.ErrClosed
	}
	return c.inbox.Read(buffer)
}

// writeToSocket reports whether it has written all of data. After a failure, the socket stays open
// for resetGrace, so that data which its peer sent earlier can still be read.
func (c *connection) writeToSocket(data []byte) bool {
	for len(data) > 0 {
		c.writing.Lock()
		n, err := c.socket.Write(data)
		hasFailed := err != nil && !errors.Is(err, os.ErrDeadlineExceeded)
		if hasFailed {
			c.mu.Lock()
			c.hasWriteFailed = true
			c.beginGrace()
			c.mu.Unlock()
		}
		c.writing.Unlock()
		if hasFailed {
			return false
		}
		data = data[n:]
	}
	return true
}
