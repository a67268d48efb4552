package forward

import (
	"fmt"
	"io"
	"slices"
	"sync"
	"time"
)

// noticeInterval is the least time between two notices about the same port. Without it, a web page
// that polls its server would cause a notice every second.
const noticeInterval = time.Minute

// abandonedCheckInterval is how often a full tunnel looks for connections that the local program
// has closed. A server that ignores EOF would otherwise keep these connections open forever.
const abandonedCheckInterval = 500 * time.Millisecond

// Tunnel is the user's end of a stream to a relay.
type Tunnel struct {
	Listeners *Listeners
	// Ready is called when the relay has answered.
	Ready func()
	// Notice is called with messages for the user, which may contain text from the untrusted relay.
	// A slow Notice does not block connections.
	Notice func(line string)

	sender   sender
	notices  chan string
	slots    chan struct{} // semaphore that limits the open connections
	ended    chan struct{} // closed when the stream has ended
	serving  sync.WaitGroup
	hasHello bool

	mu          sync.Mutex
	connections map[uint32]*localConnection
	noticeTimes map[uint16]time.Time // time of the last notice, by port; 0 is for MaxConnections
}

type localConnection struct {
	*connection
	port       uint16
	isReleased bool          // the relay has sent kindClosed; guarded by Tunnel.mu
	released   chan struct{} // closed when isReleased is set
}

// Run forwards connections until the stream from the relay ends. It then resets the unfinished
// connections, and closes from and to. A tunnel runs only once.
func (t *Tunnel) Run(from io.ReadCloser, to io.WriteCloser) error {
	t.sender.to = to
	t.notices = make(chan string, 16)
	t.slots = make(chan struct{}, MaxConnections)
	t.ended = make(chan struct{})
	t.connections = map[uint32]*localConnection{}
	t.noticeTimes = map[uint16]time.Time{}
	t.serving.Go(t.showNotices)
	err := readMessages(from, t.acceptMessage)
	_, _ = from.Close(), to.Close() // unblock anything that still uses the pipes
	t.mu.Lock()
	close(t.ended)
	for _, c := range t.connections {
		c.reset()
	}
	t.mu.Unlock()
	t.serving.Wait()
	return err
}

func (t *Tunnel) acceptMessage(m message) error {
	if !t.hasHello {
		return t.acceptHello(m)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	c := t.connections[m.id]
	switch {
	case c == nil || c.isReleased:
		return fmt.Errorf("%w: there is no connection %d", errProtocol, m.id)
	case m.kind == kindRefused:
		t.queueNotice(c.port, fmt.Sprintf("cannot reach port %d in the job: %.200s", c.port, m.data))
		c.reset()
	case m.kind == kindClosed:
		c.isReleased = true
		close(c.released)
	default:
		return c.acceptMessage(m)
	}
	return nil
}

func (t *Tunnel) acceptHello(m message) error {
	if m.kind != kindHello {
		return fmt.Errorf("%w: it has not said hello", errProtocol)
	}
	if own := newHello(); m.id == own.id && m.value == own.value {
		for _, port := range t.Listeners.ports {
			if slices.Contains(t.Listeners.RemotePorts(), uint32(port.Local)) {
				// the relay would connect back to this tunnel
				return fmt.Errorf("the job runs on this machine's network, where port %d needs no forwarding: leave out --forward", port.Local)
			}
		}
	}
	t.hasHello = true
	t.Ready()
	t.serving.Go(t.openConnections)
	return nil
}

// openConnections takes connections from the listeners and forwards them. Beyond MaxConnections,
// new connections wait for others to end.
func (t *Tunnel) openConnections() {
	for id := uint32(0); t.awaitSlot(); id++ {
		select {
		case a := <-t.Listeners.arrivals:
			t.openConnection(id, a)
		case <-t.ended:
			return
		}
	}
}

// awaitSlot waits until another connection may be opened. It returns false if the stream has ended.
func (t *Tunnel) awaitSlot() bool {
	for {
		select {
		case t.slots <- struct{}{}:
			return true
		case <-t.ended:
			return false
		case <-time.After(abandonedCheckInterval):
		}
		t.mu.Lock()
		for _, c := range t.connections {
			c.resetIfAbandoned()
		}
		t.mu.Unlock()
	}
}

func (t *Tunnel) openConnection(id uint32, a arrival) {
	c := &localConnection{connection: newConnection(id, &t.sender), port: a.port, released: make(chan struct{})}
	t.mu.Lock()
	defer t.mu.Unlock()
	select {
	case <-t.ended:
		c.reset()
	default:
	}
	t.connections[id] = c
	if len(t.slots) == MaxConnections {
		t.queueNotice(0, fmt.Sprintf("%d forwarded connections are open; further ones wait until one ends", MaxConnections))
	}
	t.serving.Go(func() {
		t.sender.sendMessage(message{kind: kindOpen, id: id, value: uint32(a.port)})
		c.serveSocket(a.socket)
		select {
		case <-c.released:
		case <-t.ended:
		}
		t.mu.Lock()
		delete(t.connections, id)
		t.mu.Unlock()
		<-t.slots
	})
}

// queueNotice queues a message for the user, at most once per noticeInterval for each port. It
// drops the message rather than block. The caller holds mu.
func (t *Tunnel) queueNotice(port uint16, line string) {
	if time.Since(t.noticeTimes[port]) < noticeInterval {
		return
	}
	t.noticeTimes[port] = time.Now()
	select {
	case t.notices <- line:
	default:
	}
}

func (t *Tunnel) showNotices() {
	for {
		select {
		case line := <-t.notices:
			t.Notice(line)
		case <-t.ended:
			return
		}
	}
}
