package peers

import (
	"context"
	"errors"
	"fmt"
	"net"

	"google.golang.org/grpc/credentials"

	"github.com/weirbuild/weir/proto/mtls"
)

// namedCredentials accepts a connection only if the peer's certificate has the expected node name.
// After an address change, another member may answer at the old address. It would be counted twice,
// for example as the holder of two copies of a build log.
type namedCredentials struct {
	credentials.TransportCredentials
	name string
}

func (c namedCredentials) ClientHandshake(ctx context.Context, authority string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, info, err := c.TransportCredentials.ClientHandshake(ctx, authority, raw)
	if err != nil {
		return nil, nil, err
	}
	name := ""
	if tls, ok := info.(credentials.TLSInfo); ok && len(tls.State.PeerCertificates) > 0 {
		name = mtls.NodeName(tls.State.PeerCertificates[0])
	}
	if name != c.name {
		return nil, nil, errors.Join(fmt.Errorf("node %s answers at %s, not %s", name, authority, c.name), conn.Close())
	}
	return conn, info, nil
}

func (c namedCredentials) Clone() credentials.TransportCredentials {
	return namedCredentials{c.TransportCredentials.Clone(), c.name}
}
