package vat

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// lateListener accepts its connection just as the context ends.
type lateListener struct {
	net.Listener
	conn   net.Conn
	cancel context.CancelFunc
}

func (l lateListener) Accept() (net.Conn, error) { l.cancel(); return l.conn, nil }
func (l lateListener) Close() error              { return nil }

func TestServeClosesALateConnection(t *testing.T) {
	near, far := net.Pipe()
	defer far.Close()
	if err := far.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	if err := Serve(ctx, lateListener{conn: near, cancel: cancel}, nil, nil); err != nil {
		t.Fatal(err)
	}
	if _, err := far.Read(make([]byte, 1)); err != io.EOF {
		t.Errorf("the peer reads %v, want EOF", err)
	}
}

func TestHandshakeOutlastsTheStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		defer far.Close()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		start := time.Now()
		_, err := handshakeTLS(ctx, tls.Server(near, &tls.Config{}))
		if took := time.Since(start); err == nil || took != 3*time.Second {
			t.Errorf("the handshake with a silent peer ended after %v: %v", took, err)
		}
	})
}
