package forward

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"sync"
	"time"

	"github.com/weirbuild/weir/internal/retry"
)

const (
	// listenerWait is how long a connection waits for a server that is starting or restarting.
	listenerWait = 2 * time.Second
	dialInterval = 50 * time.Millisecond
	// dialTimeout limits a connect that hangs, because the server's accept queue is full or a
	// firewall drops packets.
	dialTimeout = 30 * time.Second
)

// relay is the job's end of a tunnel.
type relay struct {
	targets []netip.AddrPort
	sender  sender
	serving sync.WaitGroup

	mu          sync.Mutex
	connections map[uint32]*connection
}

// Relay serves a tunnel's stream until the stream ends. It connects only to the targets. Targets
// with the same port are tried in order.
func Relay(from io.Reader, to io.Writer, targets []netip.AddrPort) error {
	r := &relay{targets: targets, sender: sender{to: to}, connections: map[uint32]*connection{}}
	ctx, cancel := context.WithCancel(context.Background())
	r.sender.sendMessage(newHello())
	err := readMessages(from, func(m message) error { return r.acceptMessage(ctx, m) })
	cancel()
	r.mu.Lock()
	for _, c := range r.connections {
		c.reset()
	}
	r.mu.Unlock()
	r.serving.Wait()
	return err
}

func (r *relay) acceptMessage(ctx context.Context, m message) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	c := r.connections[m.id]
	switch {
	case m.kind != kindOpen && c == nil: // The tunnel sent this before it received kindClosed.
		return nil
	case m.kind != kindOpen:
		return c.acceptMessage(m)
	case c != nil || len(r.connections) >= MaxConnections:
		return fmt.Errorf("%w: it may not open connection %d", errProtocol, m.id)
	}
	c = newConnection(m.id, &r.sender)
	r.connections[m.id] = c
	r.serving.Go(func() { r.serveConnection(ctx, c, m.value) })
	return nil
}

func (r *relay) serveConnection(ctx context.Context, c *connection, port uint32) {
	if socket, err := r.awaitListener(ctx, port); err == nil {
		c.serveSocket(socket)
	} else {
		r.sender.sendMessage(message{kind: kindRefused, id: c.id, data: []byte(describeDialError(err))})
	}
	r.mu.Lock()
	delete(r.connections, c.id)
	r.mu.Unlock()
	r.sender.sendMessage(message{kind: kindClosed, id: c.id})
}

func (r *relay) awaitListener(ctx context.Context, port uint32) (*net.TCPConn, error) {
	for begun := time.Now(); ; {
		socket, err := r.dialPort(ctx, port)
		if err == nil || time.Since(begun) > listenerWait || retry.Sleep(ctx, dialInterval) != nil {
			return socket, err
		}
	}
}

// dialPort connects to the first reachable target with the given port. If all fail, it returns the
// first target's error, because a later target may fail only for lack of IPv6.
func (r *relay) dialPort(ctx context.Context, port uint32) (*net.TCPConn, error) {
	dialer := net.Dialer{Timeout: dialTimeout, KeepAlive: -1}
	var errs []error
	for _, target := range r.targets {
		if uint32(target.Port()) != port {
			continue
		}
		socket, err := dialer.DialTCP(ctx, "tcp", netip.AddrPort{}, target)
		if err == nil {
			return socket, nil
		}
		errs = append(errs, err)
	}
	if len(errs) == 0 {
		return nil, errors.New("the port is not forwarded")
	}
	return nil, errs[0]
}

// describeDialError returns the text of err without the address, which the user already knows.
func describeDialError(err error) string {
	if call, ok := errors.AsType[*os.SyscallError](err); ok {
		return call.Err.Error()
	}
	return err.Error()
}
