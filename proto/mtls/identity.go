package mtls

import (
	"crypto/x509"
	"fmt"
	"net/url"
	"strings"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
)

// Role says what the holder of a certificate may do. The certificate contains the role as the URI
// weir://role/ROLE, a subject alternative name.
type Role string

const (
	// RoleNode may serve clients, speak the Raft protocol and call
	// node-to-node services.
	RoleNode Role = "node"
	// RoleClient may only dial. It cannot pose as a server.
	RoleClient Role = "client"
)

const (
	uriScheme = "weir"
	roleHost  = "role"
	nameHost  = "name"
)

var validName = lazyregexp.New(`^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$`)

// IsNode reports whether the certificate has the node role. It does not check who signed it, so TLS
// must have verified the certificate before.
func IsNode(cert *x509.Certificate) bool {
	return HasRole(cert, RoleNode)
}

// HasRole reports whether the certificate has the role.
func HasRole(cert *x509.Certificate, role Role) bool {
	if cert == nil {
		return false
	}
	for _, u := range cert.URIs {
		if value, ok := identityValue(u, roleHost); ok && value == string(role) {
			return true
		}
	}
	return false
}

// NodeName returns the name in a node's certificate. It returns "" if the certificate does not
// belong to a node or does not have exactly one valid name.
func NodeName(cert *x509.Certificate) string {
	if !IsNode(cert) {
		return ""
	}
	return certName(cert)
}

// certName returns the only name in the certificate, or "".
func certName(cert *x509.Certificate) string {
	found := ""
	for _, u := range cert.URIs {
		value, ok := identityValue(u, nameHost)
		if !ok {
			continue
		}
		if found != "" || !validName.MatchString(value) {
			return ""
		}
		found = value
	}
	return found
}

// identityValue returns VALUE of weir://kind/VALUE, or "" if the URI contains anything else, such
// as a user, a port or a query.
func identityValue(u *url.URL, kind string) (string, bool) {
	value := strings.TrimPrefix(u.Path, "/")
	if value == "" || u.String() != identityURI(kind, value).String() {
		return "", false
	}
	return value, true
}

func identityURI(kind, value string) *url.URL {
	return &url.URL{Scheme: uriScheme, Host: kind, Path: "/" + value}
}

// describeCert describes a certificate for an error message.
func describeCert(cert *x509.Certificate) string {
	if n := certName(cert); n != "" {
		return n
	}
	if cert.Subject.CommonName != "" {
		return sanitizeForLog(cert.Subject.CommonName)
	}
	return fmt.Sprintf("serial %x", cert.SerialNumber)
}
