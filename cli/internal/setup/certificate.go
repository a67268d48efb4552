package setup

import (
	"cmp"
	"crypto/x509"
	"fmt"
	"strconv"
	"time"

	"github.com/weirbuild/weir/cli/internal/sshshell"
	"github.com/weirbuild/weir/proto/mtls"
)

// NodeTLS is what decides whether a node on another machine will accept a new certificate.
type NodeTLS struct {
	Certificate *x509.Certificate // in its file
	Pins        []mtls.Pin        // of the CAs that it trusts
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
	t.Pins = pinsOf(read(t.dir + "/" + caFile))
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

// replacePair gives the new files the owners and modes of the old ones. Both are on disk before the first
// replaces anything, since a node cannot start with only one of them. printf is built into sh, so the key
// appears in no arguments.
const replacePair = `cd "$dir"; trap 'rm -f node-key.pem.new node.pem.new' EXIT
write_like() { install $(stat -L -c '-o %u -g %g -m %a' "$1") /dev/stdin "$1.new"; sync "$1.new"; }
printf %s "$key" | write_like node-key.pem
printf %s "$certificate" | write_like node.pem
mv -f node-key.pem.new node-key.pem; mv -f node.pem.new node.pem; sync .`

// ReplaceCertificate gives the machine's node a new certificate and key. A running node notices them by itself.
func (r *Remote) ReplaceCertificate(t NodeTLS, pair mtls.Pair) error {
	_, err := r.shell.Run(fmt.Sprintf("dir=%s key=%s certificate=%s\n%s",
		sshshell.Quote(t.dir), sshshell.Quote(string(pair.KeyPEM)), sshshell.Quote(string(pair.CertPEM)), replacePair))
	if err != nil {
		return fmt.Errorf("write the new certificate to %s: %w", t.dir, err)
	}
	return nil
}
