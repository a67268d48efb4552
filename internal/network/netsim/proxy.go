package netsim

import (
	"bytes"
	"cmp"
	"context"
	"net"
	"sync"
	"time"

	"github.com/weirbuild/weir/internal/network/freeport"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/internal/sys/syserr"
)

// Path describes the network between a proxy's callers and its target.
type Path struct {
	RoundTrip time.Duration
	Up, Down  *Link // to the target, and back; nil: no limit
}

// Proxy forwards TCP connections over a Path. A new connection costs a round trip, like TCP's handshake.
//
// Once the target refuses connections, so does the proxy. Only that refusal comes without a delay.
type Proxy struct {
	Address string // on the loopback interface

	target  string
	path    Path
	stop    context.CancelFunc
	running sync.WaitGroup
}

// StartProxy starts a proxy to a host:port. The caller must close it.
func StartProxy(target string, path Path) (*Proxy, error) {
	address, err := freeport.Find("127.0.0.1")
	if err != nil {
		return nil, err
	}
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return nil, err
	}
	path.Up = cmp.Or(path.Up, &Link{})
	path.Down = cmp.Or(path.Down, &Link{})
	ctx, stop := context.WithCancel(context.Background())
	p := &Proxy{Address: address, target: target, path: path, stop: stop}
	p.running.Go(func() {
		for listener != nil {
			p.acceptCallers(ctx, listener)
			listener = p.listenOnceTargetDoes(ctx)
		}
	})
	return p, nil
}

// Close ends all connections, and waits for that.
func (p *Proxy) Close() {
	p.stop()
	p.running.Wait()
}

// acceptCallers returns when ctx ends, or the target has been found to refuse connections.
func (p *Proxy) acceptCallers(ctx context.Context, listener net.Listener) {
	defer listener.Close()
	defer context.AfterFunc(ctx, func() { listener.Close() })()
	for {
		caller, err := listener.Accept()
		if err != nil {
			return
		}
		p.running.Go(func() { p.forwardConn(ctx, caller, listener) })
	}
}

// listenOnceTargetDoes returns nil if ctx ends first.
func (p *Proxy) listenOnceTargetDoes(ctx context.Context) net.Listener {
	for retry.Sleep(ctx, 10*time.Millisecond) == nil {
		if p.isTargetDown(ctx) {
			continue
		}
		if listener, err := net.Listen("tcp", p.Address); err == nil {
			return listener
		}
	}
	return nil
}

func (p *Proxy) isTargetDown(ctx context.Context) bool {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", p.target)
	if err == nil {
		conn.Close()
	}
	return syserr.IsConnectionRefused(err)
}

func (p *Proxy) forwardConn(ctx context.Context, caller net.Conn, listener net.Listener) {
	defer caller.Close()
	defer context.AfterFunc(ctx, func() { caller.Close() })()
	if retry.Sleep(ctx, p.path.RoundTrip) != nil {
		return
	}
	target, err := new(net.Dialer).DialContext(ctx, "tcp", p.target)
	if err != nil {
		listener.Close()
		return
	}
	p.running.Go(func() {
		defer target.Close()
		defer context.AfterFunc(ctx, func() { target.Close() })()
		p.carryBytes(ctx, target, caller, p.path.Up)
	})
	p.carryBytes(ctx, caller, target, p.path.Down)
	if p.isTargetDown(ctx) { // before the caller learns of the end, and dials again
		listener.Close()
	}
}

// carryBytes returns once the source has ended, and the destination could know that. A slow link's backlog
// collects in the sockets' large buffers, as it would with a tunnel.
func (p *Proxy) carryBytes(ctx context.Context, to, from net.Conn, link *Link) {
	const maxQueueing = 30 * time.Millisecond
	packets := make(chan Packet, 4096)
	var delivering sync.WaitGroup
	defer delivering.Wait()
	defer close(packets)
	delivering.Go(func() { Deliver(ctx, packets) })
	buffer := make([]byte, maxPacket)
	for {
		size, err := from.Read(buffer[:link.packetSize()])
		leaves := link.Enqueue(time.Now(), size)
		select {
		case packets <- Packet{Data: bytes.Clone(buffer[:size]), To: to, Due: leaves.Add(p.path.RoundTrip / 2)}:
		case <-ctx.Done():
			return
		}
		if err != nil || retry.Sleep(ctx, time.Until(leaves)-maxQueueing) != nil {
			return
		}
	}
}
