//go:build linux

package git

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"

	"github.com/weirbuild/weir/internal/network/freeport"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
)

// startDaemon runs a server until the test ends, and waits until it listens.
func startDaemon(t *testing.T, address string, argv ...string) {
	t.Helper()
	cmd := exec.Command(argv[0], argv[1:]...)
	testenv.Must(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM) // it may have failed to start
		_ = cmd.Wait()
	})
	testenv.WaitUntil(t, argv[0]+" listens", func() bool {
		conn, err := net.Dial("tcp", address)
		if err == nil {
			conn.Close()
		}
		return err == nil
	})
}

// forge is an sshd that runs the script dir/before, if there is one, before each git command.
// Its host is "forge", or "behind" through a jump host.
type forge struct{ dir string }

func startForge(t *testing.T, options ...string) forge {
	testenv.NeedRoot(t)
	testenv.Need(t, "/usr/sbin/sshd", "openssh-server")
	me, err := user.Current()
	testenv.Must(t, err)
	dir, address := t.TempDir(), findAddress(t)
	hostKey, host := newKey(t)
	key, signer := newKey(t)
	testenv.Must(t, errors.Join(os.WriteFile(dir+"/host", hostKey, 0o600), os.WriteFile(dir+"/key", key, 0o600)))
	write(t, dir+"/authorized", string(ssh.MarshalAuthorizedKey(signer.PublicKey())))
	write(t, dir+"/known_hosts", knownhosts.Line([]string{address}, host.PublicKey())+"\n")
	write(t, dir+"/before", "")
	_, port, _ := net.SplitHostPort(address)
	write(t, dir+"/config", fmt.Sprintf("Host behind\nProxyJump forge\nHost *\nHostName 127.0.0.1\nPort %s\nUser %s\nIdentityFile %s/key\n"+
		"UserKnownHostsFile %[3]s/known_hosts\nKexAlgorithms curve25519-sha256\n", port, me.Username, dir))
	write(t, dir+"/sshd_config", strings.Join(append(options, "ListenAddress "+address, "HostKey "+dir+"/host", "PidFile none", "StrictModes no",
		"AuthorizedKeysFile "+dir+"/authorized", "AcceptEnv GIT_PROTOCOL", "ForceCommand . "+dir+`/before; eval "$SSH_ORIGINAL_COMMAND"`), "\n"))
	startDaemon(t, address, "unshare", "--mount", "sh", "-c", `mount -t tmpfs -o mode=755 none /run && mkdir /run/sshd && exec "$@"`, "sh",
		"/usr/sbin/sshd", "-D", "-f", dir+"/sshd_config", "-E", dir+"/log")
	return forge{dir}
}

func (f forge) newWorker(t *testing.T, sshOptions string) *fixture {
	b := newLoginFixture(t, Config{Env: []string{"GIT_SSH_COMMAND=ssh -F " + f.dir + "/config " + sshOptions}, Clients: allClients})
	b.outage.Limit, b.tags = outage.DefaultLimit, true
	return b
}

// watchedJob is a job whose waits a test follows.
type watchedJob struct {
	outage.Watch
	waits int
}

// prepareWatched fetches for a job, and calls repair when the job first waits. Without repair, the job must not wait.
func (b *fixture) prepareWatched(t *testing.T, url, commit string, repair func()) (*watchedJob, error) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	j := &watchedJob{}
	j.OnMovable = func() {}
	j.OnWait = func(_ string, isFirst bool) {
		j.waits++
		if repair == nil {
			t.Errorf("the job waits for %s", url)
			cancel()
		} else if isFirst {
			repair()
		}
	}
	r := Request{URL: url, Commits: []string{commit}, Tags: b.tags, NeedsAll: true, Client: b.client}
	return j, b.Prepare(outage.WithWatch(ctx, &j.Watch), r, t.TempDir()+"/checkout", io.Discard)
}

func (b *fixture) wantWaitAndSuccess(t *testing.T, url, commit string, repair func()) {
	t.Helper()
	if j, err := b.prepareWatched(t, url, commit, repair); err != nil || j.waits == 0 {
		t.Errorf("%s: %v after %d waits", url, err, j.waits)
	}
}

func (b *fixture) wantFailureAtOnce(t *testing.T, url, commit, words string, lacksAccess bool) {
	t.Helper()
	j, err := b.prepareWatched(t, url, commit, nil)
	wantFailure(t, err, words)
	if j.LacksAccess() != lacksAccess {
		t.Errorf("%v: the worker lacks access: %v", err, j.LacksAccess())
	}
}

func TestForgeRestartIsRetriedOverSSH(t *testing.T) {
	f := startForge(t)
	r := newServer(t).repo(t, "project")
	commit := r.commitAndPush("file", "x")
	b := f.newWorker(t, "")
	for _, host := range []string{"forge:", "behind:"} {
		write(t, f.dir+"/before", "echo 'Gitea: Internal Server Connection Error' >&2; exit 1")
		b.wantWaitAndSuccess(t, host+r.bare, commit, func() { write(t, f.dir+"/before", "") })
	}
	write(t, f.dir+"/before", "echo 'go away' >&2; exit 1")
	b.outage.Limit = time.Millisecond
	_, _, err := b.checkout(t.Context(), "forge:"+r.bare, commit)
	wantFailure(t, err, "this worker cannot read", "go away")
}

func TestSSHRefusalsAndLackOfAccessEndAtOnce(t *testing.T) {
	f := startForge(t)
	r := newServer(t).repo(t, "project")
	commit, url := r.commitAndPush("file", "x"), "forge:"+r.bare
	b := f.newWorker(t, "")
	b.mustCheckout(t, url, commit)
	b.wantFailureAtOnce(t, url+"-typo", commit, "does not appear to be a git repository", false)
	b.wantFailureAtOnce(t, url, strings.Repeat("a", 40), "does not exist", false)
	otherKey, _ := newKey(t)
	b.client = bob.with(otherKey)
	b.wantFailureAtOnce(t, url, commit, "Permission denied", false)
	f.newWorker(t, "-o UserKnownHostsFile=none").wantFailureAtOnce(t, url, commit, "Host key verification failed", true)
	f.newWorker(t, "-o PubkeyAuthentication=no").wantFailureAtOnce(t, url, commit, "Permission denied", true)
}

// The server drops all logins beyond a few, and sends nothing for one repository until the others are done.
func TestBurstSharesFewLogins(t *testing.T) {
	f := startForge(t, "MaxStartups 4")
	s := newServer(t)
	r, slow := s.repo(t, "project"), s.repo(t, "slow")
	commit, slowCommit := r.commitAndPush("file", "x"), slow.commitAndPush("file", "y")
	b := f.newWorker(t, "")
	write(t, f.dir+"/before", fmt.Sprintf(`echo >>%[1]s/logins
case $SSH_ORIGINAL_COMMAND in *slow*) eval "$SSH_ORIGINAL_COMMAND"; flock %[1]s/busy true; exit; esac`, f.dir))
	busy, err := os.Create(f.dir + "/busy")
	testenv.Must(t, err)
	defer busy.Close()
	testenv.Must(t, syscall.Flock(int(busy.Fd()), syscall.LOCK_EX))
	countLogins := func() int {
		text, _ := os.ReadFile(f.dir + "/logins") // missing before the first login
		return len(text)
	}
	prepare := func(url, commit string) {
		if _, err := b.prepareWatched(t, url, commit, func() {}); err != nil {
			t.Error(err)
		}
	}
	var slowJobs, burst sync.WaitGroup
	for n := range maxLogins {
		slowJobs.Go(func() { prepare("forge:"+slow.bare, slowCommit) })
		testenv.WaitUntil(t, "a slow job logs in", func() bool { return countLogins() > n })
	}
	const jobs = 24
	for range jobs {
		burst.Go(func() { prepare("forge:"+r.bare, commit) })
	}
	burst.Wait()
	if n := countLogins(); n > jobs/2 {
		t.Errorf("%d logins for %d jobs", n, jobs)
	}
	busy.Close()
	slowJobs.Wait()
}

// Only calls that wait together, with equal keys, share a result.
func TestSharedCallBeginsAfterItsCallers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls sharedCalls[string, int]
		var begun atomic.Int64
		turns, release := make(chan struct{}), make(chan struct{})
		results := map[string]chan int{}
		ask := func(ctx context.Context, name, key string) {
			result := make(chan int, 1)
			results[name] = result
			go func() {
				n, _ := calls.shareCall(ctx, key, func(ctx context.Context) (*loginTurn, error) {
					select {
					case <-turns:
						return &loginTurn{func() {}}, nil
					case <-ctx.Done():
						return nil, ctx.Err()
					}
				}, func(*loginTurn) int {
					n := begun.Add(1)
					<-release
					return int(n)
				})
				result <- n
			}()
			synctest.Wait()
		}
		ctx, cancel := context.WithCancel(t.Context())
		ask(ctx, "cancelled", "ann")
		ask(t.Context(), "first", "ann")
		ask(t.Context(), "second", "ann")
		cancel()
		synctest.Wait()
		turns <- struct{}{}
		synctest.Wait()
		ask(t.Context(), "late", "ann")
		ask(t.Context(), "other", "bob")
		for range 2 {
			turns <- struct{}{}
			synctest.Wait()
		}
		close(release)
		for name, want := range map[string]int{"cancelled": 0, "first": 1, "second": 1, "late": 2, "other": 3} {
			if got := <-results[name]; got != want {
				t.Errorf("%s got the result of call %d, want %d", name, got, want)
			}
		}
	})
}

// startReverseProxy starts nginx in front of a server. It answers 404 while the returned file exists.
func startReverseProxy(t *testing.T, s *server) (url, unrouted string) {
	nginx := testenv.Need(t, "/usr/sbin/nginx", "nginx")
	dir, address := t.TempDir(), findAddress(t)
	write(t, dir+"/nginx.conf", fmt.Sprintf(`daemon off; master_process off; pid %[1]s/pid; events {}
http { access_log off; client_body_temp_path %[1]s; proxy_temp_path %[1]s; fastcgi_temp_path %[1]s; uwsgi_temp_path %[1]s; scgi_temp_path %[1]s;
	server { listen %[2]s; location / { if (-f %[1]s/unrouted) { return 404; } proxy_pass %[3]s; } } }`, dir, address, s.URL))
	startDaemon(t, address, nginx, "-e", dir+"/log", "-c", dir+"/nginx.conf")
	return "http://" + address, dir + "/unrouted"
}

func TestNotFoundIsRetriedOnlyIfRepositoryHasWorked(t *testing.T) {
	s, b := newServer(t), newFixture(t)
	proxy, unrouted := startReverseProxy(t, s)
	commit, url := s.repo(t, "project").commitAndPush("file", "x"), proxy+"/project.git"
	b.outage.Limit = outage.DefaultLimit
	write(t, unrouted, "")
	for range 2 { // the first job leaves an empty clone
		b.wantFailureAtOnce(t, url, commit, "not found", false)
	}
	testenv.Must(t, os.Remove(unrouted))
	b.mustCheckout(t, url, commit)
	testenv.Must(t, b.PruneUntil(t.Context(), 0, func() bool { return false }))

	restarted, err := New(t.Context(), Config{Dir: b.dir, Runner: runner})
	testenv.Must(t, err)
	b.Source, b.tags = restarted, true
	write(t, unrouted, "")
	b.wantWaitAndSuccess(t, url, commit, func() { testenv.Must(t, os.Remove(unrouted)) })

	testenv.Must(t, os.RemoveAll(filepath.Join(s.root, "project.git")))
	b.outage.Limit = time.Millisecond
	_, _, err = b.checkout(t.Context(), url, commit)
	wantFailure(t, err, "this worker cannot read", "not found")
}

func TestLFSTroubleIsRetriedUnlessRefused(t *testing.T) {
	needLFS(t)
	s, b := newServer(t), newFixture(t)
	l, r := s.startLFS(), s.repo(t, "project")
	b.outage.Limit = outage.DefaultLimit
	commitFile := func(content string, isKept bool) string {
		return r.commitAndPush(".gitattributes", tracked, "a.bin", l.pointer(content, isKept))
	}
	const refusal = "not all Git LFS files"
	commit := commitFile("first", true)
	l.status.Store(http.StatusNotFound)
	b.wantFailureAtOnce(t, r.url, commit, refusal, false) // a server without LFS
	l.status.Store(http.StatusInsufficientStorage)
	b.wantWaitAndSuccess(t, r.url, commit, func() { l.status.Store(0) })
	b.wantFailureAtOnce(t, r.url, commitFile("missing", false), refusal, false)
	l.status.Store(http.StatusNotFound)
	b.wantWaitAndSuccess(t, r.url, commitFile("second", true), func() { l.status.Store(0) })

	l.status.Store(http.StatusNotFound)
	b.outage.Limit = time.Millisecond
	_, _, err := b.checkout(t.Context(), r.url, commitFile("third", true))
	wantFailure(t, err, "a.bin")
}

func findAddress(t *testing.T) string {
	address, err := freeport.Find("127.0.0.1")
	testenv.Must(t, err)
	return address
}
