//go:build linux

package cli

import (
	"bufio"
	"context"
	"crypto/x509"
	"encoding/pem"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/mtls"
)

// With a certificate, weir web serves TLS. It never serves others without TLS or a proxy.
func TestWebServesTLS(t *testing.T) {
	nowhere, err := capability.New(capability.NewToken(), []string{"127.0.0.1:1"}, []mtls.Pin{{}})
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv(capabilityEnv, nowhere.Reveal())
	for _, c := range []struct{ args, says string }{
		{"--tls-cert x", "must be given together"},
		{"--tls-cert x --tls-key y", "also give --base-url"},
		{"--public", "also give --base-url"},
		{"--listen 0.0.0.0:0 --base-url https://ci.example.org", "give --tls-cert and --tls-key"},
		{"--base-url https://ci.example.org --proxy 10.0.0.1", "want a network"},
		{"--base-url ci.example.org", "want one like https://"},
	} {
		if code, _, said := run(t, append([]string{"web"}, strings.Fields(c.args)...)...); code != exitUsage || !strings.Contains(said, c.says) {
			t.Errorf("weir web %s: exit code %d, said %q; want %q", c.args, code, said, c.says)
		}
	}

	known := httptest.NewTLSServer(http.NotFoundHandler()) // for its certificate, which its client trusts
	defer known.Close()
	made := known.TLS.Certificates[0]
	secret, err := x509.MarshalPKCS8PrivateKey(made.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	cert, key := filepath.Join(t.TempDir(), "cert.pem"), filepath.Join(t.TempDir(), "key.pem")
	for file, block := range map[string]*pem.Block{cert: {Type: "CERTIFICATE", Bytes: made.Certificate[0]}, key: {Type: "PRIVATE KEY", Bytes: secret}} {
		if err := os.WriteFile(file, pem.EncodeToMemory(block), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	ctx, stop := context.WithCancel(t.Context())
	said, stderr := io.Pipe()
	ended := make(chan int, 1)
	go func() {
		ended <- Main(ctx, []string{"web", "--listen", "127.0.0.1:0", "--base-url", "https://ci.example.org", "--tls-cert", cert, "--tls-key", key}, strings.NewReader(""), io.Discard, stderr)
		stderr.Close()
	}()
	line, err := bufio.NewReader(said).ReadString('\n')
	said.Close()
	_, address, ok := strings.Cut(strings.TrimSpace(line), "serving https://ci.example.org on ")
	if !ok {
		t.Fatalf("it said %q, %v", line, err)
	}
	reply, err := known.Client().Get("https://" + address + "/healthz")
	if err != nil {
		t.Fatal(err)
	}
	reply.Body.Close()
	if reply.StatusCode != http.StatusOK {
		t.Errorf("the answer is %s", reply.Status)
	}
	stop()
	if code := <-ended; code != exitOK {
		t.Errorf("exit code %d", code)
	}
}
