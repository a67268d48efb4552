package mtls

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"time"

	"github.com/weirbuild/weir/internal/sys/osfile"
)

// A CA file says whom a node trusts: it has the certificates of authorities, and their revocation
// lists. The file itself is trusted, so nobody checks the signatures of the lists.

// revokedBlock is the PEM type of a revocation list.
const revokedBlock = "X509 CRL"

// serial identifies a certificate.
type serial struct{ authority, number string }

func serialOf(c *x509.Certificate) serial {
	return serial{string(c.AuthorityKeyId), c.SerialNumber.String()}
}

// Trusts returns an error if the other side's certificate has been revoked since the handshake,
// or its authority has left the CA file.
func (n *Node) Trusts(state tls.ConnectionState) error { return n.currentMaterial().checkPeer(state) }

func (m *material) checkPeer(state tls.ConnectionState) error {
	if len(state.VerifiedChains) == 0 {
		return nil // the peer presented no certificate
	}
	leaf := state.PeerCertificates[0]
	if m.revoked[serialOf(leaf)] {
		return newCertError(Revoked, leaf, nil)
	}
	for _, chain := range state.VerifiedChains {
		if slices.ContainsFunc(m.cas, chain[len(chain)-1].Equal) {
			return nil
		}
	}
	return newCertError(OtherCA, leaf, nil)
}

func readRevoked(caFile string) (map[serial]bool, error) {
	lists, err := readLists(caFile)
	revoked := map[serial]bool{}
	for _, l := range lists {
		for _, e := range l.RevokedCertificateEntries {
			revoked[serial{string(l.AuthorityKeyId), e.SerialNumber.String()}] = true
		}
	}
	return revoked, err
}

func readLists(caFile string) (lists []*x509.RevocationList, err error) {
	data, err := osfile.ReadSmall(caFile)
	if err != nil {
		return nil, fmt.Errorf("read revocation lists: %w", err)
	}
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != revokedBlock {
			continue
		}
		l, err := x509.ParseRevocationList(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("read a revocation list in %s: %w", caFile, err)
		}
		lists = append(lists, l)
	}
	return lists, nil
}

// changeTrust reads a CA file, lets change edit its content, and writes it to a file.
func changeTrust(from, to string, change func(*trustBundle) error) error {
	text, err := encodeTrust(from, change)
	if err != nil {
		return err
	}
	return writeFile(to, text, publicMode, 0)
}

// ReadTrust returns the authorities and revocation lists in a CA file as PEM, and nothing else.
func ReadTrust(caFile string) ([]byte, error) {
	return encodeTrust(caFile, func(*trustBundle) error { return nil })
}

func encodeTrust(from string, change func(*trustBundle) error) (text []byte, err error) {
	var t trustBundle
	if t.cas, err = readCerts(from); err != nil {
		return nil, err
	}
	if t.lists, err = readLists(from); err != nil {
		return nil, err
	}
	if err := change(&t); err != nil {
		return nil, err
	}
	for _, ca := range t.cas {
		text = append(text, certPEM(ca)...)
	}
	for _, l := range t.lists {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: revokedBlock, Bytes: l.Raw})...)
	}
	return text, nil
}

// trustBundle is the content of a CA file.
type trustBundle struct {
	cas   []*x509.Certificate
	lists []*x509.RevocationList
}

// CopyTrust copies the authorities and revocation lists in a CA file, and nothing else.
func CopyTrust(from, to string) error {
	return changeTrust(from, to, func(*trustBundle) error { return nil })
}

// Revoke adds the certificate in certFile to this authority's revocation list in caFile, and
// returns the certificate.
func (a *Authority) Revoke(caFile, certFile string) (*x509.Certificate, error) {
	certs, err := readCerts(certFile)
	if err != nil {
		return nil, err
	}
	cert := certs[0]
	now := time.Now()
	if cert.IsCA || cert.CheckSignatureFrom(a.Cert) != nil {
		return nil, fmt.Errorf("revoke %s: %w", certFile, ErrNotIssued)
	}
	return cert, changeTrust(caFile, caFile, func(t *trustBundle) error {
		entries := []x509.RevocationListEntry{{SerialNumber: cert.SerialNumber, RevocationTime: now}}
		for _, l := range t.lists {
			for _, e := range l.RevokedCertificateEntries {
				if a.isIssuerOf(l) && e.SerialNumber.Cmp(cert.SerialNumber) != 0 {
					entries = append(entries, e)
				}
			}
		}
		der, err := x509.CreateRevocationList(rand.Reader, &x509.RevocationList{
			Number: big.NewInt(now.UnixMilli()), ThisUpdate: now, NextUpdate: a.Cert.NotAfter, RevokedCertificateEntries: entries,
		}, a.Cert, a.key)
		if err != nil {
			return fmt.Errorf("revoke %s: %w", certFile, err)
		}
		t.lists = append(slices.DeleteFunc(t.lists, a.isIssuerOf), &x509.RevocationList{Raw: der})
		return nil
	})
}

// ErrNotIssued means that an authority cannot revoke a certificate because it did not issue it.
var ErrNotIssued = errors.New("it is not a certificate that this CA issued: name a node's node.pem")

func (a *Authority) isIssuerOf(l *x509.RevocationList) bool {
	return bytes.Equal(l.AuthorityKeyId, a.Cert.SubjectKeyId)
}

// Succeed makes this authority the successor of the current one: it puts its certificate first in caFile, and
// overwrites keyFile with its key. The other authorities in caFile stay trusted. The caller must keep a copy
// of the old key.
func (a *Authority) Succeed(caFile, keyFile string) error {
	der, err := x509.MarshalPKCS8PrivateKey(a.key)
	if err != nil {
		return fmt.Errorf("encode CA key: %w", err)
	}
	err = changeTrust(caFile, caFile, func(t *trustBundle) error {
		t.cas = slices.Insert(t.cas, 0, a.Cert)
		return nil
	})
	if err != nil {
		return err
	}
	return WriteSecret(keyFile, pem.EncodeToMemory(&pem.Block{Type: keyBlock, Bytes: der}))
}

// RetireOthers removes all other authorities from caFile. It refuses while one of nodeFiles has a
// certificate of another authority that was not revoked.
func (a *Authority) RetireOthers(caFile string, nodeFiles []string) error {
	revoked, err := readRevoked(caFile)
	if err != nil {
		return err
	}
	for _, file := range nodeFiles {
		certs, err := readCerts(file)
		if err != nil {
			return err
		}
		if certs[0].CheckSignatureFrom(a.Cert) != nil && !revoked[serialOf(certs[0])] {
			return fmt.Errorf("%s is still signed by the old CA: "+
				"renew it with 'weir tls cert create' and copy it to its node, or delete it if that node is gone", file)
		}
	}
	return changeTrust(caFile, caFile, func(t *trustBundle) error {
		t.cas = []*x509.Certificate{a.Cert}
		t.lists = slices.DeleteFunc(t.lists, func(l *x509.RevocationList) bool { return !a.isIssuerOf(l) })
		return nil
	})
}
