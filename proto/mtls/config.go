package mtls

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"net"
	"strings"
	"time"
)

// Application protocols (ALPN) that share one port.
const (
	ProtoGRPC = "h2"
	ProtoRaft = "raft/1"
	// ProtoWorker is never negotiated. Workers offer it in addition to gRPC, so that a node can
	// tell them from clients before it spends time on a handshake.
	ProtoWorker = "weir-worker"
	// ProtoSpare is never negotiated. Workers also offer it on a spare connection. A node that is
	// short of file descriptors refuses spare connections first.
	ProtoSpare = "weir-spare"
)

// Busy reports whether a node has refused a handshake because it has too many handshakes in
// progress or too many connections. TLS has no alert for that, so the refusal arrives as an
// internal error alert.
func Busy(err error) bool {
	return err != nil && strings.Contains(err.Error(), "remote error: tls: internal error")
}

// ServerConfig returns the configuration for a node's port. It offers gRPC and Raft by ALPN. A
// client need not have a certificate, but an invalid one is refused. The protocols decide what a
// client may do without a certificate, and who must be a node; see [IsNode].
//
// There are no session tickets: every connection makes a full handshake, with the certificates as
// they are now.
func (n *Node) ServerConfig() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13,
		NextProtos: []string{ProtoGRPC, ProtoRaft},
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
			m := n.currentMaterial()
			return &tls.Config{
				MinVersion:             tls.VersionTLS13,
				NextProtos:             []string{ProtoGRPC, ProtoRaft},
				Certificates:           []tls.Certificate{m.cert},
				ClientAuth:             tls.VerifyClientCertIfGiven,
				ClientCAs:              m.pool,
				SessionTicketsDisabled: true,
				VerifyConnection:       m.checkPeer,
			}, nil
		},
	}
}

// ClientConfig returns the configuration for a node that dials another node. It presents this
// node's certificate, and requires a node certificate for the dialled host. Callers should get a
// new configuration for each dial, so that changes to the CA file take effect. The host is
// config.ServerName, which tls.Dialer and gRPC set.
func (n *Node) ClientConfig(protocol string) *tls.Config {
	m := n.currentMaterial()
	return &tls.Config{
		MinVersion: tls.VersionTLS13,
		NextProtos: []string{protocol},
		RootCAs:    m.pool,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			m := n.currentMaterial()
			return &m.cert, nil
		},
		VerifyConnection: func(state tls.ConnectionState) error {
			return cmp.Or(m.checkPeer(state), demandNode(state.PeerCertificates[0]))
		},
	}
}

// PinnedConfig returns the configuration for workers and clients. They have no certificate, and
// know an authority only by its pin. The server must send an authority with one of the pins in its
// chain. This authority must have signed the server's certificate, which must be valid now, belong
// to a node, and name the host of addr (host or host:port).
func PinnedConfig(pins []Pin, addr, protocol string) *tls.Config {
	host := hostOf(addr)
	return &tls.Config{
		MinVersion: tls.VersionTLS13,
		NextProtos: []string{protocol},
		ServerName: host,
		// The standard check needs the CA's certificate in advance, so VerifyConnection does all of
		// it with the CA that the server sends.
		InsecureSkipVerify: true,
		VerifyConnection: func(state tls.ConnectionState) error {
			return verifyPinned(state.PeerCertificates, pins, host)
		},
	}
}

func verifyPinned(chain []*x509.Certificate, pins []Pin, host string) error {
	if len(chain) == 0 {
		return newCertError(PinMismatch, nil, nil)
	}
	leaf := chain[0]
	if host == "" { // x509 would accept any host
		return newCertError(WrongName, leaf, nil)
	}
	ca, ok := findPinnedAuthority(chain[1:], pins)
	if !ok {
		return newCertError(PinMismatch, leaf, nil)
	}
	roots := x509.NewCertPool()
	between := x509.NewCertPool()
	roots.AddCert(ca)
	for _, c := range chain[1:] {
		between.AddCert(c)
	}
	_, err := leaf.Verify(x509.VerifyOptions{
		Roots: roots, Intermediates: between, DNSName: host, CurrentTime: time.Now(),
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	})
	if err != nil {
		return fromX509(err, leaf)
	}
	return demandNode(leaf)
}

func demandNode(cert *x509.Certificate) error {
	if !IsNode(cert) {
		return newCertError(NotANode, cert, nil)
	}
	return nil
}

// hostOf returns the host in host, host:port, [v6] or [v6]:port.
func hostOf(addr string) string {
	if host, _, err := net.SplitHostPort(addr); err == nil {
		return host
	}
	if len(addr) > 2 && addr[0] == '[' && addr[len(addr)-1] == ']' {
		return addr[1 : len(addr)-1]
	}
	return addr
}
