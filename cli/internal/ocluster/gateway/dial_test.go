//go:build linux

package gateway_test

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"net"
	"net/url"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/ocluster/identity"
)

// dialPinned connects as OCluster's clients do: it accepts only the server key with this digest.
func dialPinned(ctx context.Context, address, digest string) (net.Conn, error) {
	d := tls.Dialer{NetDialer: &net.Dialer{Timeout: time.Minute}, Config: &tls.Config{
		InsecureSkipVerify: true, // skips names, dates and authorities; VerifyConnection checks the key
		VerifyConnection: func(s tls.ConnectionState) error {
			sum := sha256.Sum256(s.PeerCertificates[0].RawSubjectPublicKeyInfo)
			if base64.RawURLEncoding.EncodeToString(sum[:]) != digest {
				return errors.New("the server's key does not match the capability")
			}
			return nil
		},
	}}
	return d.DialContext(ctx, "tcp", address)
}

// parseURI parses a capability as OCluster's clients do.
func parseURI(text string) (identity.URI, error) {
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "capnp" || u.User.Username() != "sha-256" {
		return identity.URI{}, errors.New("not a capability: want capnp://sha-256:DIGEST@HOST:PORT/ID")
	}
	digest, _ := u.User.Password()
	id, err := base64.RawURLEncoding.DecodeString(strings.TrimPrefix(u.Path, "/"))
	return identity.URI{Digest: digest, Address: u.Host, ID: string(id)}, err
}
