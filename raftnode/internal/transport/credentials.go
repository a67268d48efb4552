package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"

	"google.golang.org/grpc/credentials"

	"github.com/weirbuild/weir/internal/network/grpcconn"
)

// ServerCredentials are for a gRPC server behind a Mux, which has already made the handshake.
// Handlers find the client's certificate, if any, in the peer's credentials.TLSInfo.
func ServerCredentials() credentials.TransportCredentials { return muxCredentials{} }

type muxCredentials struct{}

func (muxCredentials) ServerHandshake(conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	c, ok := conn.(*tls.Conn)
	if !ok || !c.ConnectionState().HandshakeComplete {
		return nil, nil, fmt.Errorf("connection from %s has no TLS: it must come from the mux", conn.RemoteAddr())
	}
	if below, ok := c.NetConn().(*untrackingConn); ok {
		conn = below.Above(c)
	}
	return grpcconn.ServerWithReceipts(conn), credentials.TLSInfo{
		State:          c.ConnectionState(),
		CommonAuthInfo: credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity},
	}, nil
}

func (muxCredentials) ClientHandshake(context.Context, string, net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return nil, nil, errors.New("these credentials are for servers only")
}

func (muxCredentials) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "tls"}
}

func (muxCredentials) Clone() credentials.TransportCredentials { return muxCredentials{} }

func (muxCredentials) OverrideServerName(string) error { return nil }
