// Package identity handles the identities of Cap'n Proto programs. It reads and writes a server's
// key, and capability files, which name the key, an address and an object.
//
// It reads OCluster's own files, so existing files stay valid. It checks only the key in a
// certificate, because Cap'n Proto programs have no certificate authority.
package identity

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"time"

	"github.com/weirbuild/weir/proto/mtls"
)

// Key is a server's identity.
type Key struct {
	certificate tls.Certificate
	digest      string
	fileHash    [sha256.Size]byte // hash of the key file, from which OCluster derives its service ids
	keyHash     [sha256.Size]byte // hash of the private key, whatever the white space in its file
}

// Load reads a key, or generates one if the file does not exist.
func Load(file string) (Key, error) {
	k, err := Read(file)
	if errors.Is(err, fs.ErrNotExist) {
		return createKey(file)
	}
	return k, err
}

// Read reads a key from a PEM file in OCluster's format (--capnp-secret-key-file).
func Read(file string) (Key, error) {
	text, err := mtls.ReadSecret(file)
	if err != nil {
		return Key{}, fmt.Errorf("read the server's key: %w", err)
	}
	k, err := parseKey(text)
	if err != nil {
		return Key{}, fmt.Errorf("read the server's key %s: %w", file, err)
	}
	return k, nil
}

func createKey(file string) (Key, error) {
	own, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return Key{}, err
	}
	der, err := x509.MarshalPKCS8PrivateKey(own)
	if err != nil {
		return Key{}, err
	}
	text := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})
	if err := mtls.CreateSecret(file, text); err != nil {
		return Key{}, fmt.Errorf("make the gateway's key: %w", err)
	}
	return parseKey(text)
}

func parseKey(text []byte) (Key, error) {
	block, _ := pem.Decode(text)
	if block == nil {
		return Key{}, errors.New("not a PEM file with a private key")
	}
	private, err := parsePrivateKey(block)
	if err != nil {
		return Key{}, err
	}
	signer, ok := private.(crypto.Signer)
	if !ok {
		return Key{}, errors.New("a key of this kind cannot sign")
	}
	k := Key{fileHash: sha256.Sum256(text), keyHash: sha256.Sum256(block.Bytes)}
	if k.certificate, err = selfSignedCertificate(signer); err != nil {
		return Key{}, err
	}
	k.digest = publicKeyDigest(k.certificate.Leaf)
	return k, nil
}

func parsePrivateKey(block *pem.Block) (any, error) {
	if block.Type == "RSA PRIVATE KEY" {
		return x509.ParsePKCS1PrivateKey(block.Bytes)
	}
	return x509.ParsePKCS8PrivateKey(block.Bytes)
}

func selfSignedCertificate(key crypto.Signer) (tls.Certificate, error) {
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "capnp"},
		NotBefore: time.Unix(0, 0), NotAfter: time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC),
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("make a certificate: %w", err)
	}
	leaf, err := x509.ParseCertificate(der)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}, err
}

func publicKeyDigest(c *x509.Certificate) string {
	sum := sha256.Sum256(c.RawSubjectPublicKeyInfo)
	return encoding.EncodeToString(sum[:])
}

// Digest identifies the key in capabilities.
func (k Key) Digest() string { return k.digest }

// ServiceID returns the object id that OCluster's scheduler derives from its key for a built-in service:
// "admin", or "pool-" followed by a pool's name.
func (k Key) ServiceID(name string) string {
	mac := hmac.New(sha256.New, k.fileHash[:])
	mac.Write([]byte(name))
	return string(mac.Sum(nil))
}

// DeriveSecret returns 32 bytes that depend only on the private key and the purpose.
func (k Key) DeriveSecret(purpose string) []byte {
	mac := hmac.New(sha256.New, k.keyHash[:])
	mac.Write([]byte(purpose))
	return mac.Sum(nil)
}

// ServerTLS returns the TLS configuration for a server with this key. It requests no client certificate,
// because object ids authorize clients.
func (k Key) ServerTLS() *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{k.certificate}}
}

// FetchDigest returns the digest of the key of the server at an address. The result is not authenticated:
// anyone who can intercept the connection can substitute a key.
func FetchDigest(ctx context.Context, address string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	d := tls.Dialer{Config: &tls.Config{MinVersion: tls.VersionTLS12, InsecureSkipVerify: true}} // the key is not known yet
	conn, err := d.DialContext(ctx, "tcp", address)
	if err != nil {
		return "", fmt.Errorf("ask the gateway for its key: %w", err)
	}
	defer conn.Close()
	return publicKeyDigest(conn.(*tls.Conn).ConnectionState().PeerCertificates[0]), nil
}
