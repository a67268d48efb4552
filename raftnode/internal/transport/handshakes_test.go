package transport

import (
	"crypto/tls"
	"sync"
	"testing"

	"golang.org/x/time/rate"

	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/raftnode/internal/nodetest"
)

func TestHandshakeFloodDoesNotBlockOthers(t *testing.T) {
	t.Parallel()
	node := nodetest.NewCA(t).Issue(t, "n1")
	two := func() *rate.Limiter { return rate.NewLimiter(0, 2) }
	l, err := tls.Listen("tcp", "127.0.0.1:0", paceHandshakes(node.ServerConfig(), two))
	must(t, err)
	var server sync.WaitGroup
	defer server.Wait()
	defer l.Close()
	server.Go(func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			_ = conn.(*tls.Conn).Handshake() // the caller gets the error too
			conn.Close()
		}
	})
	for _, offer := range [][]string{{mtls.ProtoGRPC, mtls.ProtoWorker}, {mtls.ProtoGRPC}, {mtls.ProtoRaft}} {
		for i := range 3 {
			config := node.ClientConfig("")
			config.NextProtos = offer
			conn, err := tls.Dial("tcp", l.Addr().String(), config)
			if err == nil {
				conn.Close()
			}
			if refused := i == 2 && offer[0] != mtls.ProtoRaft; (!refused && err != nil) || (refused && !mtls.Busy(err)) {
				t.Errorf("handshake %d with %v: %v", i+1, offer, err)
			}
		}
	}
}
