//go:build linux

package chaostest

import (
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/testenv"
)

// A soak's workers fetch from sshd, and pull from Docker's registry behind nginx. These servers are in a site of
// their own. The machine of sharedWorker reaches the registry only through a proxy in its own site.
const (
	serversSite  = "servers"
	registryName = "registry.weir.test"
	proxyPort    = 3128
	tokenLife    = time.Minute
)

// serverHosts is empty in the other layouts.
var serverHosts []string

func placeServerHosts() {
	serverHosts = []string{"forge", "registry", "proxy"}
	for i, host := range serverHosts {
		address[host], siteOf[host] = fmt.Sprint("192.0.2.", 41+i), serversSite
	}
	siteOf["proxy"] = "a"
}

// server is a program that workers depend on.
type server struct {
	name, host string
	port       int
	argv       []string
	process    *local.Process
}

func (s *soak) startServer(v *server) *server {
	var err error
	v.process, err = s.StartProgram(v.name, slices.Concat(hostCommand(v.host), v.argv)...)
	s.Must(err)
	s.WaitUntil(v.name+" listens", func() bool {
		s.Must(v.process.CheckStarted())
		sockets, err := exec.Command("ss", "--net", v.host, "--listening", "--tcp", "--no-header", "sport", fmt.Sprint(v.port)).Output()
		return err == nil && len(sockets) > 0
	})
	return v
}

// writeConfig writes a file in the directory of the servers, and returns its path. In the text, DIR stands for that directory.
func (s *soak) writeConfig(name, text string) (path string) {
	dir := s.Path("servers")
	s.Must(errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(dir+"/"+name, []byte(strings.ReplaceAll(text, "DIR", dir)), 0o644)))
	return dir + "/" + name
}

// sshdConfig leaves all limits at their defaults. While the file "forge-down" exists, sshd answers, but the forge behind it does not.
const sshdConfig = `HostKey DIR/host-key
AuthorizedKeysFile DIR/worker-key.pub
StrictModes no
PidFile none
AcceptEnv GIT_PROTOCOL
ForceCommand ! cat DIR/forge-down >&2 2>&- && exec git-shell -c "$SSH_ORIGINAL_COMMAND"
`

func (s *soak) startForge() {
	sshd := testenv.Need(s.t, "/usr/sbin/sshd", "openssh-server")
	users := s.writeConfig("passwd", "git:*:0:0::DIR:/bin/sh\nsshd:*:65534:65534::/run/sshd:/usr/sbin/nologin\n")
	s.runShell(`cd '%s'; for key in host-key worker-key; do ssh-keygen -q -t ed25519 -N '' -f $key; done`, s.Path("servers"))
	const prepare = `mount --bind "$0" /etc/passwd && mount -t tmpfs -o mode=755 none /run && mkdir /run/sshd && exec "$@"`
	s.sshd = s.startServer(&server{name: "sshd", host: "forge", port: 22,
		argv: []string{"unshare", "--mount", "sh", "-c", prepare, users, sshd, "-D", "-e", "-f", s.writeConfig("sshd_config", sshdConfig)}})
}

func (s *soak) forgeURL(repository string) string {
	return "git@" + hostName("forge") + ":" + s.Path("git", repository)
}

func (w *world) knownHostsFile(worker string) string { return w.Path("servers", "known-hosts-"+worker) }

func (s *soak) giveHostKey(worker string) {
	key, err := os.ReadFile(s.Path("servers", "host-key.pub"))
	s.Must(errors.Join(err, os.WriteFile(s.knownHostsFile(worker), fmt.Appendf(nil, "%s %s", hostName("forge"), key), 0o644)))
}

// machineCommand returns the prefix that runs a command on a worker's machine, with that machine's settings for the servers.
func (w *world) machineCommand(worker string) []string {
	ssh := fmt.Sprintf("ssh -F none -i %s -o UserKnownHostsFile=%s", w.Path("servers", "worker-key"), w.knownHostsFile(worker))
	command := append(hostCommand(machineOf(worker)), "env", "GIT_SSH_COMMAND="+ssh)
	if worker == sharedWorker {
		command = append(command, fmt.Sprintf("HTTPS_PROXY=http://%s:%d", address["proxy"], proxyPort))
	}
	return command
}

const registryConfig = `version: 0.1
log: {level: warn, accesslog: {disabled: true}}
storage: {filesystem: {rootdirectory: DIR/images}}
http: {addr: "127.0.0.1:5000"}
auth:
  token: {realm: "https://` + registryName + `/token", service: registry, issuer: soak, rootcertbundle: DIR/cert.pem}
`

const nginxConfig = `daemon off;
master_process off;
pid nginx.pid;
events {}
http {
	access_log access.log;
	client_body_temp_path body; proxy_temp_path proxy; fastcgi_temp_path fastcgi; uwsgi_temp_path uwsgi; scgi_temp_path scgi;
	server {
		listen 443 ssl;
		ssl_certificate cert.pem;
		ssl_certificate_key key.pem;
		client_max_body_size 0;
		proxy_set_header Host $http_host;
		proxy_set_header X-Forwarded-Proto $scheme;
		location /v2/ { proxy_pass http://127.0.0.1:5000; }
		location /token { proxy_pass ` + outsideURL + `; }
	}
}
`

// startRegistry makes all programs trust the registry's certificate, whose key also signs the tokens.
func (s *soak) startRegistry() {
	registry := testenv.Need(s.t, "docker-registry", "docker-registry")
	nginx := testenv.Need(s.t, "/usr/sbin/nginx", "nginx")
	proxy := testenv.Need(s.t, "tinyproxy", "tinyproxy-bin")
	dir := s.Path("servers")
	s.runShell("cd '%s'; openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout key.pem -out cert.pem "+
		"-subj /CN=registry -addext subjectAltName=DNS:%s", dir, registryName)
	s.t.Setenv("SSL_CERT_FILE", dir+"/cert.pem")
	s.registry = s.startServer(&server{name: "registry", host: "registry", port: 5000,
		argv: []string{registry, "serve", s.writeConfig("registry.yml", registryConfig)}})
	s.nginx = s.startServer(&server{name: "nginx", host: "registry", port: 443,
		argv: []string{nginx, "-p", dir, "-e", "stderr", "-c", s.writeConfig("nginx.conf", nginxConfig)}})
	s.startServer(&server{name: "proxy", host: "proxy", port: proxyPort,
		argv: []string{proxy, "-d", "-c", s.writeConfig("tinyproxy.conf", fmt.Sprintf("Port %d\nTimeout 600\nLogLevel Warning\n", proxyPort))}})
	s.runShell("ip -n %s route replace unreachable %s", machineOf(sharedWorker), address["registry"])
}

// serveToken grants every scope to everyone, for a short time.
func (s *soak) serveToken(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodGet { // Clients that have tried OAuth then use GET.
		w.WriteHeader(http.StatusNotFound)
		return
	}
	token, err := s.signToken(strings.Fields(strings.Join(r.URL.Query()["scope"], " ")))
	if err != nil {
		s.fail("sign a token: %v", err)
	}
	s.ledger.addCount("tokens of the registry", 1)
	fmt.Fprintf(w, `{"token": %q, "expires_in": %.0f}`, token, tokenLife.Seconds())
}

// signToken returns a JSON Web Token for scopes such as repository:team/app:pull,push.
func (s *soak) signToken(scopes []string) (string, error) {
	pair, err := tls.LoadX509KeyPair(s.Path("servers", "cert.pem"), s.Path("servers", "key.pem"))
	if err != nil {
		return "", err
	}
	type object = map[string]any
	var access []object
	for _, scope := range scopes {
		if parts := strings.Split(scope, ":"); len(parts) == 3 {
			access = append(access, object{"type": parts[0], "name": parts[1], "actions": strings.Split(parts[2], ",")})
		}
	}
	header, headerErr := json.Marshal(object{"typ": "JWT", "alg": "ES256", "x5c": pair.Certificate})
	claims, claimsErr := json.Marshal(object{"iss": "soak", "aud": "registry", "exp": time.Now().Add(tokenLife).Unix(), "access": access})
	encode := base64.RawURLEncoding.EncodeToString
	signed := encode(header) + "." + encode(claims)
	digest := sha256.Sum256([]byte(signed))
	first, second, err := ecdsa.Sign(rand.Reader, pair.PrivateKey.(*ecdsa.PrivateKey), digest[:])
	if err := errors.Join(headerErr, claimsErr, err); err != nil {
		return "", err
	}
	return signed + "." + encode(append(first.FillBytes(make([]byte, 32)), second.FillBytes(make([]byte, 32))...)), nil
}
