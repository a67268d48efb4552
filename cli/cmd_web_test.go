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
	"syscall"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/mtls"
)

// With a certificate, weir web serves TLS. It never serves others without TLS or a proxy.
func TestWebServesTLS(t *testing.T) {
	nowhere, err := capability.New(capability.NewToken(), []string{"127.0.0.1:1"}, []mtls.Pin{{}})
	testenv.Must(t, err)
	t.Setenv(cmdenv.CapabilityEnv, nowhere.Reveal())
	t.Setenv("STATE_DIRECTORY", t.TempDir())
	for _, c := range []struct{ args, says string }{
		{"--tls-cert x", "must be given together"},
		{"--tls-cert x --tls-key y", "also give --base-url"},
		{"--public", "also give --base-url"},
		{"--public-jobs", "also give --base-url"},
		{"--base-url https://ci.example.org --public --public-jobs", "give one of them"},
		{"--base-url https://ci.example.org --session-key-file /dev/null", "fewer than 32 bytes"},
		{"--listen 0.0.0.0:0 --base-url https://ci.example.org", "give --tls-cert and --tls-key"},
		{"--base-url https://ci.example.org --proxy 10.0.0.1", "want a network"},
		{"--base-url ci.example.org", "want one like https://"},
	} {
		if code, _, said := run(t, append([]string{"web"}, strings.Fields(c.args)...)...); code != cmdenv.ExitUsage || !strings.Contains(said, c.says) {
			t.Errorf("weir web %s: exit code %d, said %q; want %q", c.args, code, said, c.says)
		}
	}

	// This server only supplies a certificate, and a client that trusts the certificate.
	known := httptest.NewTLSServer(http.NotFoundHandler())
	defer known.Close()
	made := known.TLS.Certificates[0]
	secret, err := x509.MarshalPKCS8PrivateKey(made.PrivateKey)
	testenv.Must(t, err)
	cert, key := filepath.Join(t.TempDir(), "cert.pem"), filepath.Join(t.TempDir(), "key.pem")
	for file, block := range map[string]*pem.Block{cert: {Type: "CERTIFICATE", Bytes: made.Certificate[0]}, key: {Type: "PRIVATE KEY", Bytes: secret}} {
		testenv.Must(t, os.WriteFile(file, pem.EncodeToMemory(block), 0o600))
	}
	ctx, stop := context.WithCancel(t.Context())
	said, stderr := io.Pipe()
	ended := make(chan int, 1)
	go func() {
		ended <- Main(ctx,
			[]string{"web", "--listen", "127.0.0.1:0", "--base-url", "https://ci.example.org", "--tls-cert",
				cert, "--tls-key", key}, strings.NewReader(""), io.Discard, stderr)
		stderr.Close()
	}()
	line, err := bufio.NewReader(said).ReadString('\n')
	said.Close()
	_, address, ok := strings.Cut(strings.TrimSpace(line), "serving https://ci.example.org on ")
	if !ok {
		t.Fatalf("it said %q, %v", line, err)
	}
	reply, err := known.Client().Get("https://" + address + "/healthz")
	testenv.Must(t, err)
	reply.Body.Close()
	if reply.StatusCode != http.StatusOK {
		t.Errorf("the answer is %s", reply.Status)
	}
	stop()
	if code := testenv.Receive(t, ended); code != cmdenv.ExitOK {
		t.Errorf("exit code %d", code)
	}
}

// weir web reads a configuration file, starts without a place for its key, and says what --public shows.
func TestWebReadsConfigurationAndWarns(t *testing.T) {
	nowhere, err := capability.New(capability.NewToken(), []string{"127.0.0.1:1"}, []mtls.Pin{{}})
	testenv.Must(t, err)
	config := filepath.Join(t.TempDir(), "web.yaml")
	testenv.Must(t, os.WriteFile(config, []byte("connect: "+nowhere.Reveal()+"\nlisten: 127.0.0.1:0\npublic: yes\n"), 0o600))
	t.Setenv("STATE_DIRECTORY", filepath.Join(config, "no directory"))
	t.Setenv("WEIR_BASE_URL", "https://ci.example.org")
	t.Setenv("WEIR_CONFIG", "node.yaml")
	ctx, stop := context.WithCancel(t.Context())
	stop() // makes weir web stop as soon as it has started
	var said strings.Builder
	code := Main(ctx, []string{"web", "--config", config}, strings.NewReader(""), io.Discard, &said)
	for _, want := range []string{"serving https://ci.example.org", "warning: a restart will sign everybody out", "warning: --public shows", "the audit"} {
		if code != cmdenv.ExitOK || !strings.Contains(said.String(), want) {
			t.Errorf("exit code %d, said %q; want %q", code, said.String(), want)
		}
	}
	if kept := webEnvironment([]string{"WEIR_LISTEN=:7000", "WEIR_CONNECT=worker.cap"}, false); len(kept) > 0 {
		t.Errorf("weir web takes %q from a node or a worker", kept)
	}
}

func TestWebSaysThatSIGHUPChangesNothing(t *testing.T) {
	nowhere, err := capability.New(capability.NewToken(), []string{"127.0.0.1:1"}, []mtls.Pin{{}})
	testenv.Must(t, err)
	config := filepath.Join(t.TempDir(), "web.yaml")
	testenv.Must(t, os.WriteFile(config, []byte("connect: "+nowhere.Reveal()+"\nlisten: 127.0.0.1:0\nno-browser: yes\n"), 0o600))
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	said, stderr := io.Pipe()
	go func() {
		Main(ctx, []string{"web", "--config", config}, strings.NewReader(""), io.Discard, stderr)
		stderr.Close()
	}()
	explained := false
	for lines := bufio.NewScanner(said); lines.Scan(); {
		if strings.Contains(lines.Text(), "works once") {
			if err := syscall.Kill(os.Getpid(), syscall.SIGHUP); err != nil {
				t.Error(err)
			}
		} else if strings.Contains(lines.Text(), "restart weir web") {
			explained = true
			stop()
		}
	}
	if !explained {
		t.Error("weir web said nothing about SIGHUP")
	}
}
