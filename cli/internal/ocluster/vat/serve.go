package vat

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/weirbuild/weir/internal/retry"
)

const (
	handshakeTimeout = 10 * time.Second
	stopDelay        = 2 * time.Second // how long a connection's setup may go on after a stop
	maxConns         = 4096
)

// Listen returns a listener for Serve.
func Listen(address string) (net.Listener, error) {
	config := net.ListenConfig{KeepAliveConfig: keepAliveFor(0)}
	return config.Listen(context.Background(), "tcp", address)
}

// Serve calls handle in a new goroutine for each connection, until ctx ends. It closes the listener
// and waits for all handlers.
func Serve(ctx context.Context, l net.Listener, config *tls.Config, handle func(net.Conn)) error {
	defer context.AfterFunc(ctx, func() { _ = l.Close() })() // unblocks Accept
	var serving sync.WaitGroup
	defer serving.Wait()
	room := make(chan struct{}, maxConns)
	for {
		raw, err := l.Accept()
		switch {
		case ctx.Err() != nil:
			if err == nil {
				_ = raw.Close() // nothing was sent, so the error does not matter
			}
			return nil
		case errors.Is(err, net.ErrClosed):
			return err
		case err != nil: // out of file descriptors, or the peer has already left
			_ = retry.Sleep(ctx, 100*time.Millisecond) // if ctx has ended, the next iteration notices
			continue
		}
		select {
		case room <- struct{}{}:
		default:
			_ = raw.Close() // too many connections; the peer will try again
			continue
		}
		serving.Go(func() {
			defer func() { <-room }()
			if conn, err := handshakeTLS(ctx, tls.Server(withQuickAck(raw), config)); err == nil {
				handle(conn)
			}
		})
	}
}

func handshakeTLS(ctx context.Context, conn *tls.Conn) (*tls.Conn, error) {
	ctx, cancel := OutlastStop(ctx, handshakeTimeout)
	defer cancel()
	if err := conn.HandshakeContext(ctx); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return conn, nil
}

// OutlastStop returns a context for a step in setting up a connection. It ends after the timeout, or
// two seconds after ctx. If a connection is closed before capnp-rpc has begun to read from it, that
// library keeps the dead connection, and never dials again.
func OutlastStop(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	step, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
	stopWatching := context.AfterFunc(ctx, func() {
		_ = retry.Sleep(step, stopDelay) // an error means that the step has ended
		cancel()
	})
	return step, func() {
		stopWatching()
		cancel()
	}
}
