package api

import (
	"context"
	"net"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"
)

type streamFrom struct {
	grpc.ServerStream
	ctx context.Context
}

func (s streamFrom) Context() context.Context { return s.ctx }

func TestCrowdedConnection(t *testing.T) {
	c := newStreamLimit(2)
	open := func(port int, next func() error) error {
		from := &peer.Peer{Addr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: port}}
		return c.interceptStream(nil, streamFrom{ctx: peer.NewContext(t.Context(), from)}, nil, func(any, grpc.ServerStream) error { return next() })
	}
	fine := func() error { return nil }
	err := open(1, func() error {
		return open(1, func() error {
			if err := open(2, fine); err != nil {
				t.Errorf("another connection: %v", err)
			}
			return open(1, fine)
		})
	})
	if err == nil || !strings.Contains(err.Error(), "127.0.0.1:1 has 2 open streams, the limit") {
		t.Errorf("the third stream: %v", err)
	}
	if err := open(1, fine); err != nil || len(c.open) != 0 {
		t.Errorf("after them: %v, %v", err, c.open)
	}
}
