package vat

import (
	"context"
	"io"
	"net"
	"testing"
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
