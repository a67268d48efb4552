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

	"github.com/weirbuild/weir/internal/text/shellquote"
	"github.com/weirbuild/weir/proto/mtls"
)

// NodeTLS holds a remote node's public TLS files and its clock skew. They decide whether the node
// will accept a new certificate.
type NodeTLS struct {
	Certificate *x509.Certificate // the certificate in the node's node.pem
	Pins        []mtls.Pin        // fingerprints of the CAs that the node trusts
	Trust       []byte            // the content of the node's ca.pem
	ClockSkew   time.Duration     // how far the node's clock is ahead of this machine's

	dir string
}

// ReadNodeTLS reads the certificate and the trusted CAs of the machine's node, and measures its
// clock skew.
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
	output, err := r.shell.Run("date +%s")
	if err != nil {
		return t, err
	}
	seconds, err := strconv.ParseInt(output, 10, 64)
	t.ClockSkew = time.Until(time.Unix(seconds, 0))
	return t, err
}

// IsRevoked reports whether a revocation list in the text of a ca.pem has the certificate.
func IsRevoked(cert *x509.Certificate, trust []byte) bool {
	hasSerial := func(e x509.RevocationListEntry) bool { return e.SerialNumber.Cmp(cert.SerialNumber) == 0 }
	for block, rest := pem.Decode(trust); block != nil; block, rest = pem.Decode(rest) {
		// This fails for the PEM blocks that are certificates, which are skipped.
		list, err := x509.ParseRevocationList(block.Bytes)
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

// MergeTrust combines the texts of several ca.pem files. The result has each CA and revocation list
// once, and no keys.
func MergeTrust(texts ...[]byte) (merged []byte) {
	for block, rest := pem.Decode(bytes.Join(texts, []byte("\n"))); block != nil; block, rest = pem.Decode(rest) {
		encoded := pem.EncodeToMemory(block)
		if !strings.Contains(block.Type, "KEY") && !bytes.Contains(merged, encoded) {
			merged = append(merged, encoded...)
		}
	}
	return merged
}

// replacePair is a script that replaces a node's key and certificate. The new files keep the owners
// and modes of the old ones, and symbolic links are followed, because a link may lead to an
// encrypted disk. Both files are synced before either is renamed into place, because a node cannot
// start with a mismatched pair. printf is a shell builtin, so the key never appears in a process's
// arguments.
const replacePair = `key_file=$(readlink -f "$dir/node-key.pem"); cert_file=$(readlink -f "$dir/node.pem")
trap 'rm -f "$key_file.new" "$cert_file.new"' EXIT
write_like() { rm -f "$1.new"; install $(stat -c '-o %u -g %g -m %a' "$1") /dev/stdin "$1.new"; sync "$1.new"; }
printf %s "$key" | write_like "$key_file"
printf %s "$certificate" | write_like "$cert_file"
mv -f "$key_file.new" "$key_file"; mv -f "$cert_file.new" "$cert_file"; sync "${key_file%/*}" "${cert_file%/*}"`

// ReplaceCertificate gives the machine's node a new certificate and key. A running node notices them by itself.
func (r *Remote) ReplaceCertificate(t NodeTLS, pair mtls.Pair) error {
	_, err := r.shell.Run(fmt.Sprintf("dir=%s key=%s certificate=%s\n%s",
		shellquote.Word(t.dir), shellquote.Word(string(pair.KeyPEM)), shellquote.Word(string(pair.CertPEM)), replacePair))
	if err != nil {
		return fmt.Errorf("write the new certificate to %s: %w", t.dir, err)
	}
	return nil
}
