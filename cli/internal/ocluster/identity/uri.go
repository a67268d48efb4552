package identity

import (
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"strings"

	"github.com/weirbuild/weir/proto/mtls"
)

var encoding = base64.RawURLEncoding

// URI is the content of a capability file: an object's id, and its server's address and key digest.
type URI struct {
	Digest  string
	Address string // host:port
	ID      string // of the object: a secret
}

const scheme = "capnp"

// Reveal returns the text with its secret.
func (u URI) Reveal() string {
	return scheme + "://sha-256:" + u.Digest + "@" + u.Address + "/" + encoding.EncodeToString([]byte(u.ID))
}

// String hides the secret.
func (u URI) String() string { return scheme + "://sha-256:" + u.Digest + "@" + u.Address + "/HIDDEN" }

// GoString hides the secret.
func (u URI) GoString() string { return u.String() }

// Format hides the secret under every verb.
func (u URI) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, u.String()) }

// Save writes a capability file, which must not exist.
func (u URI) Save(file string) error { return mtls.CreateSecret(file, []byte(u.Reveal()+"\n")) }

// ParseURI parses the output of Reveal. Its errors never quote the text.
func ParseURI(text string) (URI, error) {
	u, err := url.Parse(strings.TrimSpace(text))
	if err != nil || u.Scheme != scheme || u.User == nil {
		return URI{}, errors.New("not a capability: want capnp://sha-256:DIGEST@HOST:PORT/ID")
	}
	digest, _ := u.User.Password()
	if u.User.Username() != "sha-256" || digest == "" {
		return URI{}, errors.New("the capability has no sha-256 digest of its server's key")
	}
	if _, _, err := net.SplitHostPort(u.Host); err != nil {
		return URI{}, fmt.Errorf("the capability's address: %w", err)
	}
	id, err := encoding.DecodeString(strings.TrimRight(strings.TrimPrefix(u.Path, "/"), "="))
	if err != nil {
		return URI{}, errors.New("the capability's object id is damaged")
	}
	return URI{Digest: strings.TrimRight(digest, "="), Address: u.Host, ID: string(id)}, nil
}
