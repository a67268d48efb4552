//go:build linux

package fetchtest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/network/freeport"
	"github.com/weirbuild/weir/internal/testenv"
)

// Nginx is a reverse proxy on 127.0.0.1, with a certificate for all names below weir.test.
type Nginx struct {
	Port   string
	CAFile string
	CAs    *x509.CertPool

	t   testing.TB
	dir string
}

// MaxUpload is the size of the largest request body that Nginx accepts.
const MaxUpload = 64 << 10

const nginxConfig = `daemon off;
master_process off;
pid nginx.pid;
events {}
http {
	access_log off;
	client_body_temp_path body; proxy_temp_path proxy; fastcgi_temp_path fastcgi; uwsgi_temp_path uwsgi; scgi_temp_path scgi;
	server {
		listen %[1]s ssl;
		ssl_certificate cert.pem;
		ssl_certificate_key key.pem;
		client_max_body_size %[4]d;
		location / {
			if (-f %[2]s/unrouted) { return 404; }
			proxy_pass http://%[3]s;
			proxy_set_header Host $http_host;
		}
	}
}
`

// StartNginx runs nginx in front of the HTTP server at upstream, a host:port, until the test ends.
func StartNginx(t testing.TB, upstream string) *Nginx {
	t.Helper()
	program := testenv.Need(t, "/usr/sbin/nginx", "nginx")
	address, err := freeport.Find("127.0.0.1")
	testenv.Must(t, err)
	n := &Nginx{t: t, dir: t.TempDir()}
	_, n.Port, _ = net.SplitHostPort(address)
	n.writeCertificate()
	config := filepath.Join(n.dir, "nginx.conf")
	testenv.Must(t, os.WriteFile(config, fmt.Appendf(nil, nginxConfig, address, n.dir, upstream, MaxUpload), 0o600))
	log := filepath.Join(n.dir, "error.log")
	cmd := exec.Command(program, "-p", n.dir, "-c", config, "-e", log)
	testenv.Must(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGKILL) // it may have ended
		_ = cmd.Wait()                          // reports the signal
	})
	testenv.WaitForSuccess(t, "nginx to listen", func() error {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			output, _ := os.ReadFile(log)
			return fmt.Errorf("%w\n%s", err, output)
		}
		return conn.Close()
	})
	return n
}

// SetRouted decides whether nginx knows its upstream. If not, it answers 404 for all paths.
func (n *Nginx) SetRouted(isRouted bool) {
	file := filepath.Join(n.dir, "unrouted")
	err := os.RemoveAll(file)
	if !isRouted {
		err = os.WriteFile(file, nil, 0o600)
	}
	if err != nil {
		n.t.Error(err)
	}
}

func (n *Nginx) writeCertificate() {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	testenv.Must(n.t, err)
	template := &x509.Certificate{DNSNames: []string{"*.weir.test"}, NotAfter: time.Now().Add(24 * time.Hour)}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	testenv.Must(n.t, err)
	private, err := x509.MarshalPKCS8PrivateKey(key)
	testenv.Must(n.t, err)
	public := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})
	n.CAFile = filepath.Join(n.dir, "cert.pem")
	n.CAs = x509.NewCertPool()
	n.CAs.AppendCertsFromPEM(public)
	testenv.Must(n.t, errors.Join(os.WriteFile(n.CAFile, public, 0o600),
		os.WriteFile(filepath.Join(n.dir, "key.pem"), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}), 0o600)))
}
