package spread

import (
	"context"
	"net"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"

	"github.com/weirbuild/weir/internal/testenv"
)

// Even if a server accepts only PerConnection calls on a connection, one more call is answered.
func TestConnOpensAnotherConnectionWhenFull(t *testing.T) {
	port, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer(grpc.MaxConcurrentStreams(PerConnection))
	grpc_health_v1.RegisterHealthServer(server, health.NewServer())
	served := make(chan error, 1)
	go func() { served <- server.Serve(port) }()
	t.Cleanup(func() {
		server.Stop()
		if err := testenv.Receive(t, served); err != nil {
			t.Error(err)
		}
	})
	conn, err := New(func() (*grpc.ClientConn, error) {
		return grpc.NewClient(port.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	client := grpc_health_v1.NewHealthClient(conn)
	watching, stop := context.WithCancel(t.Context())
	defer stop()
	for range PerConnection {
		s, err := client.Watch(watching, &grpc_health_v1.HealthCheckRequest{})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := s.Recv(); err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	if _, err := client.Check(ctx, &grpc_health_v1.HealthCheckRequest{}); err != nil {
		t.Fatalf("with %d calls open, another one: %v", PerConnection, err)
	}
	if n := len(conn.conns); n != 2 {
		t.Errorf("%d connections, want 2", n)
	}
	stop()
	look := time.NewTicker(time.Millisecond)
	defer look.Stop()
	for conn.openCalls() > 0 { // until gRPC has reported the end of the last call
		select {
		case <-look.C:
		case <-ctx.Done():
			t.Fatalf("%d calls count as open after their end", conn.openCalls())
		}
	}
	if _, err := client.Check(ctx, &grpc_health_v1.HealthCheckRequest{}); err != nil || len(conn.conns) != 2 {
		t.Errorf("after them: %v, %d connections", err, len(conn.conns))
	}
}

func (c *Conn) openCalls() (calls int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range c.conns {
		calls += l.calls
	}
	return calls
}
