package setup

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/sshshell"
	"github.com/weirbuild/weir/proto/mtls"
)

// NodeTLS is what decides whether a node on another machine will accept a new certificate.
type NodeTLS struct {
	Certificate *x509.Certificate // in its file
	Pins        []mtls.Pin        // of the CAs that it trusts
	Trust       []byte            // its ca.pem
	ClockSkew   time.Duration     // how far its clock is ahead of this machine's

	dir string
}

// ReadNodeTLS reads the public files of the machine's node.
func (r *Remote) ReadNodeTLS() (t NodeTLS, err error) {
	read := func(file string) []byte {
		text, failure := r.readFile(file)
		err = cmp.Or(err, failure)
		return []byte(text)
	}
	t.dir = cmp.Or(parseSettings(read(configDir + "/" + NodeConfig))["tls-dir"].Value, tlsDir)
	t.Trust = read(t.dir + "/" + caFile)
	t.Pins = PinsOf(t.Trust)
	certs := parseCertificates(read(t.dir + "/" + certFile))
	if err != nil {
		return t, err
	}
	if len(certs) == 0 {
		return t, fmt.Errorf("%s/%s has no certificate", t.dir, certFile)
	}
	t.Certificate = certs[0]
	said, err := r.shell.Run("date +%s")
	if err != nil {
		return t, err
	}
	seconds, err := strconv.ParseInt(said, 10, 64)
	t.ClockSkew = time.Until(time.Unix(seconds, 0))
	return t, err
}

// IsRevoked reports whether a revocation list in the text of a ca.pem has the certificate.
func IsRevoked(cert *x509.Certificate, trust []byte) bool {
	hasSerial := func(e x509.RevocationListEntry) bool { return e.SerialNumber.Cmp(cert.SerialNumber) == 0 }
	for block, rest := pem.Decode(trust); block != nil; block, rest = pem.Decode(rest) {
		list, err := x509.ParseRevocationList(block.Bytes) // other blocks are certificates
		if err == nil && bytes.Equal(list.AuthorityKeyId, cert.AuthorityKeyId) && slices.ContainsFunc(list.RevokedCertificateEntries, hasSerial) {
			return true
		}
	}
	return false
}

// IsSignedByAny reports whether a CA in the text of a ca.pem has issued the certificate.
func IsSignedByAny(cert *x509.Certificate, trust []byte) bool {
	return slices.ContainsFunc(parseCertificates(trust), func(ca *x509.Certificate) bool { return cert.CheckSignatureFrom(ca) == nil })
}

// MergeTrust returns the text of a ca.pem with the CAs and revocation lists of several, each once.
func MergeTrust(texts ...[]byte) (merged []byte) {
	for block, rest := pem.Decode(bytes.Join(texts, []byte("\n"))); block != nil; block, rest = pem.Decode(rest) {
		encoded := pem.EncodeToMemory(block)
		if !strings.Contains(block.Type, "KEY") && !bytes.Contains(merged, encoded) {
			merged = append(merged, encoded...)
		}
	}
	return merged
}

// replacePair gives the new files the places, owners and modes of the old ones: a link may lead to an encrypted disk.
// Both are on disk before the first replaces anything, since a node cannot start with only one of them. printf is
// built into sh, so the key appears in no arguments.
const replacePair = `key_file=$(readlink -f "$dir/node-key.pem"); cert_file=$(readlink -f "$dir/node.pem")
trap 'rm -f "$key_file.new" "$cert_file.new"' EXIT
write_like() { rm -f "$1.new"; install $(stat -c '-o %u -g %g -m %a' "$1") /dev/stdin "$1.new"; sync "$1.new"; }
printf %s "$key" | write_like "$key_file"
printf %s "$certificate" | write_like "$cert_file"
mv -f "$key_file.new" "$key_file"; mv -f "$cert_file.new" "$cert_file"; sync "${key_file%/*}" "${cert_file%/*}"`

// ReplaceCertificate gives the machine's node a new certificate and key. A running node notices them by itself.
func (r *Remote) ReplaceCertificate(t NodeTLS, pair mtls.Pair) error {
	_, err := r.shell.Run(fmt.Sprintf("dir=%s key=%s certificate=%s\n%s",
		sshshell.Quote(t.dir), sshshell.Quote(string(pair.KeyPEM)), sshshell.Quote(string(pair.CertPEM)), replacePair))
	if err != nil {
		return fmt.Errorf("write the new certificate to %s: %w", t.dir, err)
	}
	return nil
}
