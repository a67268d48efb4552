package identity

import (
	"encoding/base64"
	"fmt"
	"io"

	"github.com/weirbuild/weir/proto/mtls"
)

var encoding = base64.RawURLEncoding

// URI is the content of a capability file: an object's id, and its server's address and key digest.
type URI struct {
	Digest  string
	Address string // host:port
	ID      string // the object's id, which is a secret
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
