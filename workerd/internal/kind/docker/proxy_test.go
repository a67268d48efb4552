//go:build linux

package docker_test

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/internal/network/dial/dialtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/container/fetch/fetchtest"
	"github.com/weirbuild/weir/workerd/internal/kind/docker"
)

// Both names reach 127.0.0.1 through the proxy. Without it, only nearHost does.
const (
	nearHost = "near.weir.test"
	farHost  = "far.weir.test"
)

// addHostNames gives the test's mount namespace the two names. Programs see them only if their runner starts later.
func addHostNames(t *testing.T) {
	known, err := os.ReadFile("/etc/hosts")
	testenv.Must(t, err)
	hosts := filepath.Join(os.TempDir(), "hosts")
	testenv.Must(t, os.WriteFile(hosts, fmt.Appendf(known, "\n127.0.0.1 %s\n127.0.0.2 %s\n", nearHost, farHost), 0o644))
	testenv.Must(t, syscall.Mount(hosts, "/etc/hosts", "", syscall.MS_BIND, ""))
}

// useProxy gives the worker a proxy with a password.
func (b *fixture) useProxy() *dialtest.Proxy {
	proxy := dialtest.StartProxy(b, "Basic "+base64.StdEncoding.EncodeToString([]byte("worker:hunter2")))
	for _, name := range []string{"HTTPS_PROXY", "HTTP_PROXY", "NO_PROXY", "no_proxy"} {
		b.Setenv(name, "")
	}
	b.Setenv("https_proxy", "http://worker:hunter2@"+proxy.Address)
	b.Setenv("http_proxy", "http://worker:hunter2@"+proxy.Address)
	return proxy
}

// tokenService hands out the tokens for the registry's repositories below tokens/, behind nginx.
type tokenService struct {
	*fixture
	port     string
	refusals atomic.Int32 // how many of the next requests are refused
}

func (b *fixture) startTokenService() *tokenService {
	s := &tokenService{fixture: b}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if s.refusals.Add(-1) >= 0 {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		fmt.Fprint(w, `{"token":"granted","access_token":"granted"}`)
	}))
	b.Cleanup(server.Close)
	nginx := fetchtest.StartNginx(b, server.Listener.Addr().String())
	b.Setenv("SSL_CERT_FILE", nginx.CAFile)
	s.port = nginx.Port
	return s
}

// publishBehind returns a new image, whose tokens come from a host.
func (s *tokenService) publishBehind(host string) string {
	repository := "tokens/" + strings.ToLower(rand.Text())
	s.registry.publishVersion(s, repository+":1", repository)
	s.Cleanup(s.registry.addFault(&registryFault{
		left: math.MaxInt,
		when: func(r *http.Request) bool {
			return strings.Contains(r.URL.Path, repository) && r.Header.Get("Authorization") != "Bearer granted"
		},
		serve: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("WWW-Authenticate", fmt.Sprintf(`Bearer realm="https://%s:%s/token",service="registry"`, host, s.port))
			w.WriteHeader(http.StatusUnauthorized)
		}),
	}))
	return s.registry.host + "/" + repository + ":1"
}

// checkWays runs a job, and checks how it ends and in which order it has changed its way. It returns the log.
func (b *fixture) checkWays(job *pb.DockerJob, want pb.OutcomeKind, changes ...string) string {
	b.Helper()
	o, output := b.run(nil, job)
	var got []string
	for line := range strings.Lines(output) {
		if _, way, ok := strings.Cut(line, "; fetching the token "); ok {
			got = append(got, strings.TrimSuffix(way, " the proxy\n"))
		}
	}
	if o.Kind != want || fmt.Sprint(got) != fmt.Sprint(changes) || strings.Contains(output+o.Message, "hunter2") || strings.Contains(output, "trying again") {
		b.Errorf("%v after the changes %v, want %v after %v:\n%s", o, got, want, changes, output)
	}
	return output
}

func testTokensBehindProxy(b *fixture) {
	const succeeded, failed = pb.OutcomeKind_OUTCOME_SUCCEEDED, pb.OutcomeKind_OUTCOME_FAILED
	proxy, tokens := b.useProxy(), b.startTokenService()
	from := func(host string) *pb.DockerJob { return inlineJob("FROM " + tokens.publishBehind(host) + "\n") }

	job := inlineJob("FROM " + tokens.publishBehind(farHost) + "\nARG HTTPS_PROXY\nARG https_proxy\nARG SSL_CERT_FILE\n" +
		"RUN --mount=type=secret,id=HTTPS_PROXY env; cat /run/secrets/*; echo has-$((1))-run\n")
	job.BuildArgs = []*pb.EnvVar{{Name: "HTTPS_PROXY"}, {Name: "SSL_CERT_FILE"}}
	if output := b.checkWays(job, succeeded); !strings.Contains(output, "has-1-run") || strings.Contains(output, proxy.Address) || strings.Contains(output, ".pem") {
		b.Errorf("the step has seen the worker's variables:\n%s", output)
	}

	// A refusal through the proxy stands, unless the try without it gets a token.
	tokens.refusals.Store(1)
	b.checkWays(from(farHost), failed, "without")
	tokens.refusals.Store(1)
	b.checkWays(from(nearHost), succeeded, "without")

	// A build begins with the way that has last worked.
	proxy.Status.Store(http.StatusForbidden)
	b.checkWays(from(nearHost), succeeded)
	proxy.Status.Store(0)
	b.checkWays(from(farHost), succeeded, "through")

	// A cache beside the proxy is not lost, although the build could do without it.
	proxy.Status.Store(http.StatusForbidden)
	job = inlineJob("FROM busybox\nRUN echo " + rand.Text() + "\n")
	job.CacheFrom = []string{tokens.publishBehind(nearHost)}
	b.checkWays(job, succeeded, "without")
}

// An engine at a TCP address works although the proxy refuses everything.
func testEngineBesideProxy(b *fixture, socket string, open func(addr string) (docker.Engine, error)) {
	b.useProxy().Status.Store(http.StatusForbidden)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	testenv.Must(b, err)
	var forwarding sync.WaitGroup
	defer forwarding.Wait()
	defer listener.Close()
	forwarding.Go(func() {
		for {
			near, err := listener.Accept()
			if err != nil {
				return
			}
			far, err := net.Dial("unix", strings.TrimPrefix(socket, "unix://"))
			if err != nil {
				b.Error(err, near.Close())
				return
			}
			for _, ends := range [][2]net.Conn{{near, far}, {far, near}} {
				forwarding.Go(func() {
					_, _ = io.Copy(ends[0], ends[1]) // the client notices a broken connection
					_ = ends[0].Close()
				})
			}
		}
	})
	engine, err := open(fmt.Sprintf("tcp://%s:%d", nearHost, listener.Addr().(*net.TCPAddr).Port))
	testenv.Must(b, err)
	b.withEngine(engine).checkWays(inlineJob("FROM busybox\n"), pb.OutcomeKind_OUTCOME_SUCCEEDED)
}

// A layer that is too large for nginx fails its job at once.
func testPushTooLarge(b *fixture) {
	nginx := fetchtest.StartNginx(b, b.registry.localHost)
	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "https", Host: "127.0.0.1:" + nginx.Port})
	forward.Transport = &http.Transport{TLSClientConfig: &tls.Config{RootCAs: nginx.CAs, ServerName: nearHost}, DisableKeepAlives: true}
	const mark = "X-Has-Passed-Nginx"
	defer b.registry.addFault(&registryFault{
		left: math.MaxInt,
		when: func(r *http.Request) bool {
			return strings.Contains(r.URL.Path, "/app/large/") && r.Header.Get(mark) == ""
		},
		serve: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body) // an early answer would sometimes reach the engine as a broken pipe
			r.Body, r.ContentLength, r.TransferEncoding = io.NopCloser(bytes.NewReader(body)), int64(len(body)), nil
			r.Header.Set(mark, "1")
			forward.ServeHTTP(w, r)
		}),
	})()
	job := inlineJob(fmt.Sprintf("FROM busybox AS noise\nRUN head -c %d /dev/urandom >/noise\nFROM scratch\nCOPY --from=noise /noise /\n", 2*fetchtest.MaxUpload))
	job.Push = b.registry.host + "/app/large:1"
	o, output := b.run(nil, job)
	if o.Kind != pb.OutcomeKind_OUTCOME_FAILED || !strings.Contains(o.Message, "413 Request Entity Too Large") || strings.Contains(output, "trying again") {
		b.Errorf("%v\n%s", o, output)
	}
}
