//go:build linux

package clustersim

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"os"
	"path/filepath"
	"time"

	"github.com/weirbuild/weir/proto/mtls"
)

// newQuickAuthority makes a CA with a small RSA key. A history makes hundreds of handshakes, and this
// CA's signatures are checked several times faster than those of weir's own.
func newQuickAuthority(dir string) *mtls.Authority {
	key, err := rsa.GenerateKey(rand.Reader, 1024)
	must(err)
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "simulation"}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(1000 * time.Hour),
		KeyUsage: x509.KeyUsageCertSign, IsCA: true, BasicConstraintsValid: true,
	}
	certDER, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	must(err)
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	must(err)
	certFile, keyFile := filepath.Join(dir, "ca.pem"), filepath.Join(dir, "ca-key.pem")
	must(os.WriteFile(certFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certDER}), 0o600))
	must(os.WriteFile(keyFile, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}), 0o600))
	ca, err := mtls.LoadAuthority(certFile, keyFile)
	must(err)
	return ca
}
