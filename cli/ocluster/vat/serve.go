package vat

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"
)

const (
	handshakeTimeout = 10 * time.Second
	maxConns         = 4096
)

// keepAlive finds a dead peer within half a minute, which is sooner than the peer finds a
// dead server.
var keepAlive = net.KeepAliveConfig{Enable: true, Idle: 15 * time.Second, Interval: 5 * time.Second, Count: 3}

// Listen listens for connections that Serve will take.
func Listen(address string) (net.Listener, error) {
	config := net.ListenConfig{KeepAliveConfig: keepAlive}
	return config.Listen(context.Background(), "tcp", address)
}

// Serve gives each connection that comes to handle, in a goroutine of its own, until ctx
// ends. It waits for all of them, and closes the listener.
func Serve(ctx context.Context, l net.Listener, config *tls.Config, handle func(net.Conn)) error {
	defer context.AfterFunc(ctx, func() { _ = l.Close() })() // Accept tells
	var serving sync.WaitGroup
	defer serving.Wait()
	room := make(chan struct{}, maxConns)
	for {
		raw, err := l.Accept()
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, net.ErrClosed):
			return err
		case err != nil: // out of files, or the peer has left already
			select {
			case <-ctx.Done():
			case <-time.After(100 * time.Millisecond):
			}
			continue
		}
		select {
		case room <- struct{}{}:
		default:
			_ = raw.Close() // the peer tries again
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
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	if err := conn.HandshakeContext(ctx); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return conn, nil
}

// Dial connects to a server.
func Dial(ctx context.Context, address string, config *tls.Config) (net.Conn, error) {
	d := net.Dialer{KeepAliveConfig: keepAlive, Timeout: handshakeTimeout}
	raw, err := d.DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, fmt.Errorf("connect: %w", err)
	}
	conn, err := handshakeTLS(ctx, tls.Client(withQuickAck(raw), config))
	if err != nil {
		return nil, fmt.Errorf("connect to %s: %w", address, err)
	}
	return conn, nil
}
