//go:build linux

package git

import (
	"bytes"
	"crypto/tls"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
	"github.com/weirbuild/weir/workerd/logins"
)

const sesame = "open sesame: 100%"

var (
	ann = Client{Name: "ann", Scope: "client/ann/1", Credentials: []byte("robot:" + sesame + "\n")}
	bob = Client{Name: "bob", Scope: "client/bob/1"}

	allClients = logins.Clients{logins.All}
)

func (c Client) with(credentials []byte) Client {
	c.Credentials = credentials
	return c
}

// requireLogin makes the server refuse paths that contain word, unless the request has the password
// sesame. It returns a counter of the requests with that password.
func (s *server) requireLogin(word string) *atomic.Int64 {
	next, count := s.before.Load(), new(atomic.Int64)
	if next == nil {
		next = new(http.HandlerFunc(s.answer))
	}
	s.before.Store(new(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, password, _ := r.BasicAuth(); password == sesame {
			count.Add(1)
		} else if strings.Contains(r.URL.Path, word) {
			w.Header().Set("WWW-Authenticate", "Basic")
			http.Error(w, "who are you?", http.StatusUnauthorized)
			return
		}
		(*next)(w, r)
	})))
	return count
}

// newLoginFixture returns a fixture whose jobs see no .git, so that only their rights make them ask a server.
func newLoginFixture(t *testing.T, c Config) *fixture {
	t.Helper()
	b := newConfiguredFixture(t, c)
	b.bare = true
	return b
}

// wantRefused checks that a client gets neither a checkout nor a fingerprint, which would find cached steps.
func (b *fixture) wantRefused(t *testing.T, c Client, words, url string, commits ...string) {
	t.Helper()
	b.client = c
	_, _, err := b.checkout(t.Context(), url, commits...)
	wantFailure(t, err, words)
	if sums, _ := b.Fingerprint(t.Context(), Request{URL: url, Commits: commits, Bare: true, Client: c}, []Selection{{Path: "."}}, io.Discard); sums.Selections != nil || sums.Checkout != "" {
		t.Errorf("%s gets a fingerprint of %s", c.Name, url)
	}
}

func (b *fixture) wantAdmitted(t *testing.T, c Client, url string, commits ...string) (dir string) {
	t.Helper()
	b.client = c
	dir, log := b.mustCheckout(t, url, commits...)
	if strings.Contains(log, sesame) {
		t.Errorf("the log shows the password: %s", log)
	}
	if sums, err := b.Fingerprint(t.Context(), Request{URL: url, Commits: commits, Bare: true, Client: c},
		[]Selection{{Path: "."}}, io.Discard); len(sums.Selections) != 1 {
		t.Errorf("%s gets no fingerprint of %s: %v", c.Name, url, err)
	}
	return dir
}

// commitSubmodule publishes a commit that has only a submodule, lib.
func (r *repo) commitSubmodule(url, commit string) string {
	r.t.Helper()
	write(r.t, r.work+"/.gitmodules", "[submodule \"lib\"]\n\tpath = lib\n\turl = "+url+"\n")
	r.git("add", ".gitmodules")
	r.git("update-index", "--add", "--cacheinfo", "160000,"+commit+",lib")
	r.git("commit", "--quiet", "--message", "with a submodule")
	r.push("refs/heads/main")
	return r.head()
}

func writeCredentials(t *testing.T, s *server) (file string) {
	t.Helper()
	file = filepath.Join(t.TempDir(), "credentials")
	testenv.Must(t, os.WriteFile(file, []byte("http://robot:open%20sesame%3A%20100%25@"+s.Listener.Addr().String()+"\n"), 0o600))
	return file
}

func TestJobCredentialsOpenNothingForOtherJobs(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	b, s := newLoginFixture(t, Config{}), newServer(t)
	s.requireLogin("private")
	private, public := s.repo(t, "private"), s.repo(t, "public")
	first, commit := private.commitAndPush("a", "1"), private.commitAndPush("README", "private\n")
	outer := public.commitSubmodule("../private.git", commit)

	wantFile(t, b.wantAdmitted(t, ann, public.url, outer), "lib/README", "private\n")
	fetches := s.fetches.Load()
	b.wantAdmitted(t, ann, private.url, commit)
	if s.fetches.Load() != fetches {
		t.Error("the client's clone was not used again")
	}
	b.wantAdmitted(t, ann, private.url, commit, first)
	for _, c := range []Client{bob, ann.with(nil), ann.with([]byte("wrong"))} {
		b.wantRefused(t, c, "cannot read", private.url, commit)
		b.wantRefused(t, c, "cannot read", private.url, commit, first)
		b.wantRefused(t, c, "submodule lib", public.url, outer)
	}
	wantNowhere(t, sesame, b.dir, b.work)
}

func TestJobCredentialsGoOnlyToTheirServer(t *testing.T) {
	b, own, other := newLoginFixture(t, Config{}), newServer(t), newServer(t)
	leaked := other.requireLogin("")
	lib, app := other.repo(t, "lib"), own.repo(t, "app")
	commit := lib.commitAndPush("a", "1")
	b.wantRefused(t, ann, "submodule lib", app.url, app.commitSubmodule(lib.url, commit))

	own.before.Store(new(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		http.Redirect(w, r, other.URL+r.URL.RequestURI(), http.StatusFound)
	})))
	own.requireLogin("")
	b.wantRefused(t, ann, "cannot read", own.URL+"/lib.git", commit)
	if leaked.Load() > 0 {
		t.Error("another server got the job's credentials")
	}
}

func TestJobCredentialsOpenLFS(t *testing.T) {
	needLFS(t)
	b, s, other := newLoginFixture(t, Config{}), newServer(t), newServer(t)
	l, r := s.startLFS(), s.repo(t, "public")
	s.requireLogin("/lfs/")
	commit := r.commitAndPush(".gitattributes", tracked, "a.bin", l.pointer("large", true))
	wantFile(t, b.wantAdmitted(t, ann, r.url, commit), "a.bin", "large")
	b.wantRefused(t, bob, "Git LFS", r.url, commit)

	leaked := other.requireLogin("")
	commit = r.commitAndPush(".lfsconfig", "[lfs]\n\turl = "+other.URL+"/lfs\n", "a.bin", l.pointer("larger", true))
	b.wantRefused(t, ann, "Git LFS", r.url, commit)
	if leaked.Load() > 0 {
		t.Error("the server in .lfsconfig got the job's credentials")
	}
	wantNowhere(t, sesame, b.dir, b.work)
}

func TestWorkerCredentialsAreOnlyForNamedClients(t *testing.T) {
	s := newServer(t)
	s.requireLogin("private")
	b := newLoginFixture(t, Config{Credentials: writeCredentials(t, s), Clients: []string{"ann"}})
	private, public := s.repo(t, "private"), s.repo(t, "public")
	commit, open := private.commitAndPush("a", "1"), public.commitAndPush("a", "2")
	b.wantAdmitted(t, ann.with(nil), private.url, commit)
	b.wantRefused(t, bob, "may not use the worker's credentials", private.url, commit)
	b.wantRefused(t, Client{}, "may not use the worker's credentials", private.url, commit)
	b.wantRefused(t, bob.with([]byte("wrong")), "the job's git credentials", private.url, commit)
	b.wantAdmitted(t, bob, public.url, open)
}

func TestPrivateClonesNeedWorkingCredentials(t *testing.T) {
	s := newServer(t)
	s.requireLogin("private")
	b := newLoginFixture(t, Config{Credentials: writeCredentials(t, s)})
	private, public := s.repo(t, "private"), s.repo(t, "public")
	commit, open := private.commitAndPush("a", "1"), public.commitAndPush("a", "2")
	b.wantAdmitted(t, bob, private.url, commit)
	b.wantAdmitted(t, bob, public.url, open)
	marks, _ := filepath.Glob(filepath.Join(b.dir, "*", publicMark))
	if len(marks) != 1 || !strings.Contains(marks[0], "/public-") {
		t.Fatalf("the clones that count as public: %q", marks)
	}
	if err := os.Remove(marks[0]); err != nil { // now both clones are as an earlier release left them
		t.Fatal(err)
	}
	b.wantAdmitted(t, bob, private.url, commit)
	b.wantAdmitted(t, bob, public.url, open)
	if now, _ := filepath.Glob(filepath.Join(b.dir, "*", publicMark+"*")); !slices.Equal(now, marks) {
		t.Errorf("after a job for each clone of an earlier release, the marks are %q, want %q", now, marks)
	}
	b.credentials = ""
	b.wantRefused(t, bob, "requires a login", private.url, commit)
	s.Close()
	b.wantAdmitted(t, bob, public.url, open)
}

func TestServerIsAskedOnceForPrivateClone(t *testing.T) {
	b, s := newLoginFixture(t, Config{}), newServer(t)
	var visits atomic.Int64
	s.before.Store(new(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/info/refs") {
			visits.Add(1)
		}
		s.answer(w, r)
	})))
	s.requireLogin("")
	r := s.repo(t, "private")
	commit := r.commitAndPush("a", "1")
	b.client = ann
	for _, clone := range []string{"new", "cached"} {
		b.mustCheckout(t, r.url, commit)
		if n := visits.Swap(0); n != 1 {
			t.Errorf("for a %s clone, git logged in %d times", clone, n)
		}
	}
}

// startSSHD serves the current user's files with OpenSSH, to whoever has a key from the file authorized.
func startSSHD(t *testing.T, dir, authorized string) (address string) {
	t.Helper()
	private, host := newKey(t)
	testenv.Must(t, os.WriteFile(dir+"/host", private, 0o600))
	address = listen(t, func(conn *net.TCPConn) {
		defer conn.Close()
		socket, err := conn.File()
		if err != nil {
			t.Error(err)
			return
		}
		defer socket.Close()
		sshd := exec.Command("unshare", "--mount", "sh", "-c", `mount -t tmpfs -o mode=755 none /run && mkdir /run/sshd && exec "$@"`, "sh",
			"/usr/sbin/sshd", "-i", "-e", "-f", "/dev/null", "-h", dir+"/host", "-o", "AuthorizedKeysFile="+authorized, "-o", "StrictModes=no")
		sshd.Stdin, sshd.Stdout = socket, socket
		_ = sshd.Run() // it fails when it refuses a key
	})
	write(t, dir+"/known_hosts", knownhosts.Line([]string{address}, host.PublicKey())+"\n")
	return address
}

func TestJobKeyReplacesTheWorkersKeys(t *testing.T) {
	testenv.Slow(t, "starts sshd")
	testenv.NeedRoot(t)
	testenv.Need(t, "/usr/sbin/sshd", "openssh-server")
	me, err := user.Current()
	testenv.Must(t, err)
	dir := t.TempDir()
	workerKey, worker := newKey(t)
	jobKey, job := newKey(t)
	otherKey, _ := newKey(t)
	write(t, dir+"/authorized", string(ssh.MarshalAuthorizedKey(worker.PublicKey()))+string(ssh.MarshalAuthorizedKey(job.PublicKey())))
	testenv.Must(t, os.WriteFile(dir+"/key", workerKey, 0o600))
	_, port, _ := net.SplitHostPort(startSSHD(t, dir, dir+"/authorized"))
	write(t, dir+"/config",
		fmt.Sprintf("Host behind\nProxyJump forge\nHost *\nHostName 127.0.0.1\nPort %s\nUser %s\nIdentityFile %s/key\n"+
			"UserKnownHostsFile %[3]s/known_hosts\n", port, me.Username, dir))
	b := newLoginFixture(t, Config{Env: []string{"GIT_SSH_COMMAND=ssh -F " + dir + "/config"}, Clients: []string{"ann"}})
	r := newServer(t).repo(t, "private")
	commit, url := r.commitAndPush("a", "1"), "forge:"+r.bare

	b.client = ann.with(nil)
	b.mustCheckout(t, url, commit)
	b.wantRefused(t, bob, "may not use the worker's credentials", url, commit)
	b.client = bob.with(bytes.TrimSpace(jobKey))
	b.mustCheckout(t, url, commit)
	b.mustCheckout(t, "behind:"+r.bare, commit)
	b.wantRefused(t, bob.with(otherKey), "Permission denied", url, commit)
	wantNowhere(t, strings.Split(string(jobKey), "\n")[3], b.dir, b.work)

	b.clients = nil // The clone that the worker's key has fetched is still there.
	b.wantRefused(t, ann.with(nil), "--git-credentials-for", url, commit)
	b.client = bob.with(jobKey)
	b.mustCheckout(t, "behind:"+r.bare, commit)
}

func TestJobWithSSHAddressMovesUnlessThereIsAList(t *testing.T) {
	for _, clients := range []logins.Clients{nil, {}, {"ann"}} {
		b := newLoginFixture(t, Config{Clients: clients})
		b.client = bob
		watch := new(outage.Watch)
		_, _, err := b.checkout(outage.WithWatch(t.Context(), watch), "git@forge.test:app.git", strings.Repeat("a", 40))
		wantFailure(t, err, "--git-credentials-for")
		if moves := watch.LacksAccess(); moves != (clients == nil) {
			t.Errorf("with the clients %#v, the job moves: %v", clients, moves)
		}
	}
}

// The server's refusal comes during the handshake with TLS 1.2, and after it with TLS 1.3.
func TestClientCertificateIsOnlyForNamedClients(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	ca, err := mtls.NewAuthority("test", time.Hour)
	testenv.Must(t, err)
	pair, err := ca.Issue(mtls.Request{Role: mtls.RoleNode, Name: "worker", Hosts: []string{"127.0.0.1"}, Valid: time.Hour})
	testenv.Must(t, err)
	dir := t.TempDir()
	testenv.Must(t, pair.Save(dir+"/cert.pem", dir+"/key.pem"))
	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		s := newServer(t)
		secure := httptest.NewUnstartedServer(http.HandlerFunc(s.serve))
		secure.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert, MaxVersion: version}
		secure.Config.ErrorLog = log.New(io.Discard, "", 0)
		secure.StartTLS()
		t.Cleanup(secure.Close)
		public := s.repo(t, "public")
		s.URL = secure.URL
		private := s.repo(t, "private")
		commit, open := private.commitAndPush("a", "1"), public.commitAndPush("a", "2")
		write(t, dir+"/ca.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secure.Certificate().Raw})))
		env := []string{"SSL_CERT_FILE=" + dir + "/ca.pem", "GIT_SSL_CERT=" + dir + "/cert.pem", "GIT_SSL_KEY=" + dir + "/key.pem"}
		b := newLoginFixture(t, Config{Env: env, Clients: allClients})
		b.wantAdmitted(t, bob, private.url, commit)
		b.wantAdmitted(t, bob, public.url, open)

		b.clients = nil
		b.outage.Limit = time.Minute
		fetches := s.fetches.Load()
		b.wantRefused(t, bob, "requires a client certificate", private.url, commit)
		b.wantAdmitted(t, bob, public.url, open)
		if s.fetches.Load() != fetches {
			t.Error("a stored commit was fetched again")
		}
	}
}

func TestStartLogsWhoMayUseCredentials(t *testing.T) {
	for want, clients := range map[string][]string{`"all clients"`: allClients, `"no client"`: nil, `"ann,bob"`: {"ann", "bob"}} {
		var log strings.Builder
		newLoginFixture(t, Config{Clients: clients, Log: hclog.New(&hclog.LoggerOptions{Output: &log})})
		if !strings.Contains(log.String(), "clients="+want) {
			t.Errorf("%#v: the log is %q", clients, &log)
		}
	}
}

func TestCheckoutAfterFingerprintLogsInOnlyOnce(t *testing.T) {
	t.Parallel()
	s, b := newServer(t), newLoginFixture(t, Config{})
	logins := s.requireLogin("private")
	repo := s.repo(t, "private")
	r := Request{URL: repo.url, Commits: []string{repo.commitAndPush("a", "1")}, Bare: true, Client: ann}
	found, err := b.Fingerprint(t.Context(), r, []Selection{{Path: "."}}, io.Discard)
	testenv.Must(t, err)
	for _, proven := range [][]string{found.ProvenClones, nil} {
		before := logins.Load()
		r.Client.ProvenClones = proven
		testenv.Must(t, b.Prepare(t.Context(), r, filepath.Join(t.TempDir(), "checkout"), io.Discard))
		if hasAsked := logins.Load() > before; hasAsked != (proven == nil) {
			t.Errorf("with the proof %q, the server was asked: %v", proven, hasAsked)
		}
	}
}
