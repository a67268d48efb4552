package mtls

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/internal/sys/osfile"
)

// recheckInterval is the shortest time between two checks whether the files have changed.
const recheckInterval = time.Second

// Files names the PEM files of a node.
type Files struct {
	Cert string // the node's certificate; a chain is allowed
	Key  string // its key, which other users must not be able to read
	CA   string // the trusted authorities (two during a rotation) and their revocation lists
}

// Node is a node's identity: its certificate, its key, and the authorities that it trusts.
// Handshakes use the current files. If changed files cannot be used, for example because the key
// does not match, the previous content stays in use, and the reason is logged once. New revocations
// take effect even then.
type Node struct {
	files Files
	check *Check // nil if there is none; a pointer keeps Node comparable
	log   hclog.Logger

	mu      sync.Mutex
	checked time.Time
	stamps  [3]fs.FileInfo // state of the files from which current was read
	current *material
	refused string // why the files could not be used the last time, or ""
}

// material is an immutable snapshot of a node's certificate, key and CA files.
type material struct {
	cert    tls.Certificate // the chain ends with the authority that signed it
	pool    *x509.CertPool
	cas     []*x509.Certificate
	revoked map[serial]bool
}

// LoadNode reads the files. It refuses a certificate that is not signed by an
// authority in the CA file, is not valid now, was revoked, or lacks the node role.
func LoadNode(files Files, log hclog.Logger) (*Node, error) {
	return LoadCheckedNode(files, log, nil)
}

// Check returns an error if a valid certificate does not suit a node. inUse is the certificate that
// it would replace, or nil at the start.
type Check func(cert, inUse *x509.Certificate) error

// LoadCheckedNode is like LoadNode, but also refuses what check refuses, now and whenever the files
// change.
func LoadCheckedNode(files Files, log hclog.Logger, check Check) (*Node, error) {
	n := &Node{files: files, log: log, checked: time.Now(), stamps: files.statAll()}
	if check != nil {
		n.check = &check
	}
	var err error
	if n.current, err = n.loadChecked(n.checked, nil); err != nil {
		return nil, fmt.Errorf("load node certificate: %w", err)
	}
	return n, nil
}

// loadChecked reads the files and runs all checks, both at startup and on reload.
func (n *Node) loadChecked(now time.Time, inUse *x509.Certificate) (*material, error) {
	m, err := n.files.loadMaterial(now)
	switch {
	case err != nil:
		return nil, err
	case m.revoked[serialOf(m.cert.Leaf)]:
		return nil, fmt.Errorf("check %s: %w", n.files.Cert, newCertError(Revoked, m.cert.Leaf, nil))
	case n.check != nil:
		return m, (*n.check)(m.cert.Leaf, inUse)
	}
	return m, nil
}

// Certificate returns the certificate in use.
func (n *Node) Certificate() *x509.Certificate {
	return n.currentMaterial().cert.Leaf
}

// Pins returns the pins of the trusted authorities. New capabilities contain them.
func (n *Node) Pins() []Pin {
	var pins []Pin
	for _, ca := range n.currentMaterial().cas {
		pins = append(pins, Fingerprint(ca))
	}
	return pins
}

func (n *Node) currentMaterial() *material {
	return n.reloadIfChanged(time.Now())
}

// reloadIfChanged returns the content of the files. It reads them again if they have changed.
func (n *Node) reloadIfChanged(now time.Time) *material {
	n.mu.Lock()
	defer n.mu.Unlock()
	if now.Sub(n.checked) < recheckInterval {
		return n.current
	}
	n.checked = now
	stamps := n.files.statAll()
	if slices.EqualFunc(stamps[:], n.stamps[:], sameFile) {
		n.refused = ""
		return n.current
	}
	m, err := n.loadChecked(now, n.current.cert.Leaf)
	if err != nil {
		// Leave the stamps as they are, so that the next check tries again. The cause may lie
		// outside the files.
		if err.Error() != n.refused {
			n.log.Warn("keep using the previous certificate", "error", err)
		}
		n.refused = err.Error()
		n.current = n.current.withRevocations(n.files.CA)
		return n.current
	}
	n.stamps = stamps
	n.refused = ""
	n.log.Info("certificate files reloaded", "name", NodeName(m.cert.Leaf), "valid_until", m.cert.Leaf.NotAfter)
	n.current = m
	return m
}

// withRevocations adds the revocations in a CA file, so that a stolen key is shut out even while
// the node's other files are refused.
func (m *material) withRevocations(caFile string) *material {
	revoked, _ := readRevoked(caFile) // reloadIfChanged has already logged a damaged file
	maps.Copy(revoked, m.revoked)
	if len(revoked) == len(m.revoked) {
		return m
	}
	more := *m
	more.revoked = revoked
	return &more
}

func (f Files) loadMaterial(now time.Time) (*material, error) {
	cas, err := readCerts(f.CA)
	if err != nil {
		return nil, err
	}
	cert, err := f.loadPair()
	if err != nil {
		return nil, err
	}
	m := &material{cert: cert, cas: cas, pool: x509.NewCertPool()}
	for _, ca := range cas {
		m.pool.AddCert(ca)
	}
	if m.revoked, err = readRevoked(f.CA); err != nil {
		return nil, err
	}
	chain, err := m.verifyChain(now)
	if err != nil {
		return nil, fmt.Errorf("check %s: %w", f.Cert, err)
	}
	if !IsNode(cert.Leaf) || NodeName(cert.Leaf) == "" {
		return nil, fmt.Errorf("check %s: %w", f.Cert, newCertError(NotANode, cert.Leaf, nil))
	}
	m.cert.Certificate = nil
	for _, c := range chain { // clients that know only the CA's pin need the CA's certificate in the chain
		m.cert.Certificate = append(m.cert.Certificate, c.Raw)
	}
	return m, nil
}

func (f Files) loadPair() (tls.Certificate, error) {
	certs, err := osfile.ReadSmall(f.Cert)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := ReadSecret(f.Key)
	if err != nil {
		return tls.Certificate{}, err
	}
	pair, err := tls.X509KeyPair(certs, key)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("use %s with %s: %w", f.Cert, f.Key, err)
	}
	return pair, nil
}

func (m *material) verifyChain(now time.Time) ([]*x509.Certificate, error) {
	between := x509.NewCertPool()
	for _, der := range m.cert.Certificate[1:] {
		c, err := x509.ParseCertificate(der)
		if err != nil {
			return nil, err
		}
		between.AddCert(c)
	}
	chains, err := m.cert.Leaf.Verify(x509.VerifyOptions{
		Roots: m.pool, Intermediates: between, CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	})
	if err != nil {
		return nil, fromX509(err, m.cert.Leaf)
	}
	return chains[0], nil
}

// statAll returns size and time of the files, with nil for a missing one.
func (f Files) statAll() (stamps [3]fs.FileInfo) {
	for i, path := range []string{f.Cert, f.Key, f.CA} {
		if info, err := os.Stat(path); err == nil {
			stamps[i] = info
		}
	}
	return stamps
}

func sameFile(a, b fs.FileInfo) bool {
	if a == nil || b == nil {
		return a == b
	}
	return os.SameFile(a, b) && a.Size() == b.Size() && a.ModTime().Equal(b.ModTime())
}
