package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/raftnode/internal/nodetest"
)

var must, eventually = testenv.Must, testenv.WaitForSuccess

// startMux serves one mux until the test ends.
func startMux(t *testing.T, ca *nodetest.CA, audit func(string, string)) *Mux {
	tcp, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	m := NewMux(tcp, ca.Issue(t, "server").ServerConfig(), hclog.NewNullLogger(), audit)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- m.Run(ctx) }()
	t.Cleanup(func() { cancel(); must(t, testenv.Receive(t, ended)) })
	return m
}

func TestMuxDispatchesByProtocol(t *testing.T) {
	t.Parallel()
	ca := nodetest.NewCA(t)
	m := startMux(t, ca, nil)
	node := ca.Issue(t, "client")
	for protocol, listener := range map[string]net.Listener{mtls.ProtoGRPC: m.GRPC(), mtls.ProtoRaft: m.Raft()} {
		conn, err := (&tls.Dialer{Config: node.ClientConfig(protocol)}).Dial("tcp", m.tcp.Addr().String())
		must(t, err)
		accepted, err := listener.Accept()
		must(t, err)
		if got := accepted.(*tls.Conn).ConnectionState().NegotiatedProtocol; got != protocol {
			t.Errorf("the listener of %s got %s", protocol, got)
		}
		conn.Close()
		accepted.Close()
	}
}

func TestSilentConnectionsDelayNobody(t *testing.T) {
	t.Parallel()
	ca := nodetest.NewCA(t)
	m := startMux(t, ca, nil)
	for range 50 {
		silent, err := net.Dial("tcp", m.tcp.Addr().String())
		must(t, err)
		defer silent.Close()
	}
	conn, err := (&tls.Dialer{Config: ca.Issue(t, "client").ClientConfig(mtls.ProtoRaft)}).Dial("tcp", m.tcp.Addr().String())
	must(t, err)
	defer conn.Close()
	accepted, err := m.Raft().Accept()
	must(t, err)
	accepted.Close()
}

func TestRaftWithoutANodeCertificateIsRefusedWithAnAlert(t *testing.T) {
	t.Parallel()
	ca := nodetest.NewCA(t)
	var mu sync.Mutex
	var audited []string
	m := startMux(t, ca, func(_, what string) {
		mu.Lock()
		defer mu.Unlock()
		audited = append(audited, what)
	})
	pair, err := ca.Authority.Issue(mtls.Request{Role: mtls.RoleClient, Name: "someone", Valid: time.Hour})
	must(t, err)
	client, err := pair.TLS()
	must(t, err)
	base := ca.Issue(t, "x").ClientConfig(mtls.ProtoRaft)
	for name, certs := range map[string][]tls.Certificate{"none": nil, "of a client": {client}} {
		config := &tls.Config{RootCAs: base.RootCAs, NextProtos: []string{mtls.ProtoRaft}, Certificates: certs}
		conn, err := (&tls.Dialer{Config: config}).Dial("tcp", m.tcp.Addr().String())
		if err == nil { // in TLS 1.3 the client is done before the server has seen its certificate
			_, err = conn.Read(make([]byte, 1))
			conn.Close()
		}
		if err == nil || errors.Is(err, io.EOF) || !strings.Contains(err.Error(), "tls:") {
			t.Errorf("certificate %s: %v, want an alert", name, err)
		}
	}
	eventually(t, "the audit", func() error {
		mu.Lock()
		defer mu.Unlock()
		if len(audited) != 2 || !strings.Contains(audited[0], "node role") {
			return errors.New(strings.Join(audited, "; "))
		}
		return nil
	})
}

func TestMuxRefusesOtherProtocols(t *testing.T) {
	t.Parallel()
	ca := nodetest.NewCA(t)
	m := startMux(t, ca, nil)
	config := ca.Issue(t, "x").ClientConfig("something/1")
	if conn, err := (&tls.Dialer{Config: config}).Dial("tcp", m.tcp.Addr().String()); err == nil {
		conn.Close()
		t.Fatal("an unknown protocol was accepted")
	}
	config.NextProtos = nil
	conn, err := (&tls.Dialer{Config: config}).Dial("tcp", m.tcp.Addr().String())
	must(t, err)
	defer conn.Close()
	if _, err := conn.Read(make([]byte, 1)); err == nil {
		t.Fatal("a connection without a protocol stays open")
	}
}
