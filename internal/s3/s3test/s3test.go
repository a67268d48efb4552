// Package s3test runs S3 servers for tests: a real one, and a fake one that can misbehave.
package s3test

import (
	"crypto/x509"
	"encoding/pem"
	"net"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/network/freeport"
	"github.com/weirbuild/weir/internal/testenv"
)

// UseKeys makes the given keys the only AWS settings of the test.
func UseKeys(t *testing.T, id, secret string) {
	for _, v := range os.Environ() {
		if name, _, _ := strings.Cut(v, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	for name, value := range map[string]string{
		"AWS_ACCESS_KEY_ID": id, "AWS_ACCESS_KEY": id, "AWS_SECRET_ACCESS_KEY": secret, "AWS_SECRET_KEY": secret, "AWS_SESSION_TOKEN": "",
		"AWS_REGION": "", "AWS_SHARED_CREDENTIALS_FILE": os.DevNull, "AWS_CONFIG_FILE": os.DevNull,
	} {
		t.Setenv(name, value)
	}
}

// FindProgram returns the path of versitygw.
func FindProgram(t *testing.T) string {
	cache, err := os.UserCacheDir()
	testenv.Must(t, err)
	program := filepath.Join(cache, "weir", "versitygw-v1.12.0", "versitygw") // the path where .ci/s3 installs it
	if _, err := os.Stat(program); err != nil {
		testenv.Missing(t, "an S3 server: run make test-deps")
	}
	return program
}

// Start runs versitygw with TLS on loopback, and names its certificate in SSL_CERT_FILE. It accepts the
// key "weir" with the secret "right". Buckets are directories in dir, and objects are files.
func Start(t *testing.T) (endpoint, dir string) {
	testenv.Slow(t, "needs an S3 server")
	program := FindProgram(t)
	cert, key := writeCertificate(t)
	dir = t.TempDir()
	t.Setenv("SSL_CERT_FILE", cert)
	address, err := freeport.Find("127.0.0.1")
	testenv.Must(t, err)
	server := exec.CommandContext(t.Context(), program, "--quiet", "--port", address, "--cert", cert, "--key", key,
		"--iam-dir", t.TempDir(), "posix", "--sidecar", t.TempDir(), dir)
	server.Env = []string{"ROOT_ACCESS_KEY=weir", "ROOT_SECRET_KEY=right"}
	server.Stderr = os.Stderr
	testenv.Must(t, server.Start())
	t.Cleanup(func() { _ = server.Wait() })
	for begun, tick := time.Now(), time.Tick(20*time.Millisecond); ; <-tick {
		conn, err := net.Dial("tcp", address)
		if err == nil {
			conn.Close()
			return "https://" + address, dir
		}
		if time.Since(begun) > time.Minute {
			t.Fatal(err)
		}
	}
}

// writeCertificate writes httptest's certificate for the loopback address, and its key.
func writeCertificate(t *testing.T) (certFile, keyFile string) {
	server := httptest.NewTLSServer(nil)
	defer server.Close()
	key, err := x509.MarshalPKCS8PrivateKey(server.TLS.Certificates[0].PrivateKey)
	testenv.Must(t, err)
	certFile = filepath.Join(t.TempDir(), "cert")
	keyFile = filepath.Join(t.TempDir(), "key")
	testenv.Must(t, os.WriteFile(certFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))
	testenv.Must(t, os.WriteFile(keyFile, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}), 0o600))
	return certFile, keyFile
}
