//go:build unix

package transport

import (
	"context"
	"crypto/tls"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/raftnode/internal/nodetest"
)

func TestLastDescriptorsAreKeptForPeersAndOperators(t *testing.T) {
	t.Parallel()
	ca := nodetest.NewCA(t)
	tcp, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	m := NewMux(tcp, ca.Issue(t, "server").ServerConfig(), hclog.NewNullLogger(), nil)
	var open atomic.Uint64
	m.descriptors.measure = func(conn net.Conn) descriptorUse {
		if real := measureDescriptors(conn); real.number == 0 || real.number >= real.limit {
			t.Errorf("a real connection has %+v", real)
		}
		return descriptorUse{number: open.Load(), limit: 1024}
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- m.Run(ctx) }()
	defer func() { cancel(); must(t, testenv.Receive(t, ended)) }()

	peer := ca.Issue(t, "peer")
	for _, caller := range []struct {
		name           string
		protocols      []string
		hasCertificate bool
		ceiling        uint64
	}{
		{"a spare connection", []string{mtls.ProtoGRPC, mtls.ProtoWorker, mtls.ProtoSpare}, false, 768},
		{"a worker", []string{mtls.ProtoGRPC, mtls.ProtoWorker}, false, 896},
		{"a client", []string{mtls.ProtoGRPC}, false, 960},
		{"a node's call", []string{mtls.ProtoGRPC}, true, 1024},
		{"Raft", []string{mtls.ProtoRaft}, true, 1024},
	} {
		config, listener := peer.ClientConfig(""), m.GRPC()
		config.NextProtos = caller.protocols
		if !caller.hasCertificate {
			config.Certificates, config.GetClientCertificate = nil, nil
		}
		if caller.protocols[0] == mtls.ProtoRaft {
			listener = m.Raft()
		}
		open.Store(caller.ceiling - 1)
		conn, err := tls.Dial("tcp", tcp.Addr().String(), config)
		must(t, err)
		accepted, err := listener.Accept()
		must(t, err)
		conn.Close()
		accepted.Close()
		if caller.hasCertificate {
			continue
		}

		m.descriptors.last.Store(nil)
		open.Store(caller.ceiling)
		if conn, err = tls.Dial("tcp", tcp.Addr().String(), config); err == nil {
			_, _ = conn.Read(make([]byte, 1)) // until the node hangs up
			conn.Close()
		}
		if isWorker := len(caller.protocols) > 1; isWorker && !mtls.Busy(err) {
			t.Errorf("%s gets %v, want a busy node", caller.name, err)
		}
		if warning := m.DescriptorWarning(); !strings.Contains(warning, "only 1024 files") {
			t.Errorf("after %s, the warning is %q", caller.name, warning)
		}
	}
}
