//go:build linux

package docker_test

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/cgi"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/container/fetch/fetchtest"
	"github.com/weirbuild/weir/workerd/internal/dirs/secretdir"
	"github.com/weirbuild/weir/workerd/internal/git"
	"github.com/weirbuild/weir/workerd/internal/jobdir"
	"github.com/weirbuild/weir/workerd/internal/kind/docker"
	"github.com/weirbuild/weir/workerd/supervise"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

func TestMain(m *testing.M) {
	supervise.Main()
	os.Exit(m.Run())
}

const subprocessEnv = "WEIR_DOCKERTEST_APART"

// runInSubprocess runs a test in its own process, in parallel with the tests of other engines, because it
// changes environment variables that the engines' programs read. It reports whether this is that process.
// Its temporary files are in memory, since the engines sync their databases many times in each build.
func runInSubprocess(t *testing.T) bool {
	t.Helper()
	if os.Getenv(subprocessEnv) == t.Name() {
		testenv.Must(t, syscall.Mount("weir-test", os.TempDir(), "tmpfs", 0, "mode=755"))
		addHostNames(t)
		return true
	}
	testenv.Slow(t, "needs Docker")
	testenv.NeedRoot(t)
	t.Parallel()
	program, err := os.Executable()
	testenv.Must(t, err)
	cmd := exec.CommandContext(t.Context(), program, "-test.v", "-test.parallel=4", "-test.run=^"+t.Name()+"$")
	if end, ok := t.Deadline(); ok {
		cmd.Args = append(cmd.Args, "-test.timeout="+(time.Until(end)*9/10).String())
	}
	tmp, err := os.MkdirTemp("", "") // shorter than t.TempDir, for the paths of sockets
	testenv.Must(t, err)
	defer os.Remove(tmp)
	cmd.Env = append(os.Environ(), subprocessEnv+"="+t.Name(), "TMPDIR="+tmp)
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
	out, err := cmd.CombinedOutput()
	switch {
	case strings.Contains(string(out), "--- SKIP: "+t.Name()+" "):
		t.Skipf("%s", out)
	case err != nil || !strings.Contains(string(out), "--- PASS: "+t.Name()+" "):
		t.Errorf("%v\n%s", err, out)
	default:
		t.Logf("%s", out)
	}
	return false
}

// fixture is an executor on a real engine, with a registry and a git server.
type fixture struct {
	*testing.T
	executor           *docker.Executor
	config             docker.Config // the executor's configuration
	runner             *supervise.Runner
	registry           *flakyRegistry
	measured           *prometheus.Registry
	dir                string
	lease              *atomic.Uint64
	engineRetries      bool // its engine retries registry requests itself
	hasContainerdStore bool // Docker keeps images in containerd's store, and cannot squash them
	scope              string
}

// unreachableAddr is an address at which nobody listens.
const unreachableAddr = "127.0.0.1:1"

// newFixture returns a fixture that may push to REGISTRY/app and below.
func newFixture(t *testing.T, open func(*fixture) docker.Engine) *fixture {
	t.Helper()
	testenv.NeedRoot(t)
	b := &fixture{T: t, dir: t.TempDir(), registry: newFlakyRegistry(t), lease: new(atomic.Uint64)}
	var err error
	if b.runner, err = supervise.New(t.Context()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.runner.Close)
	source, err := git.New(t.Context(), git.Config{Dir: filepath.Join(b.dir, "git"), Runner: b.runner})
	testenv.Must(t, err)
	engine := open(b)
	t.Setenv("PASSED", b.registry.host) // differs in each run
	b.config = docker.Config{Settings: jobdir.Settings{PassEnv: []string{"PASSED", "NOT_SET", "ftp_proxy"}, Source: source}, Engine: engine,
		AllowPush: []string{b.registry.host + "/app", unreachableAddr, "docker.io/someone"}, Grace: time.Minute, Outage: time.Minute}
	b.openExecutor(filepath.Join(b.dir, "work"))
	return b
}

// openExecutor gives the fixture a new executor, whose attempts must leave nothing behind.
func (b *fixture) openExecutor(work string) {
	b.Helper()
	secrets, err := secretdir.Open(work)
	testenv.Must(b, err)
	b.Cleanup(func() {
		if left, err := os.ReadDir(secrets.Dir()); err != nil || len(left) != 0 {
			b.Errorf("left in memory: %v, %v", left, err)
		}
		secrets.Close()
	})
	b.measured = prometheus.NewRegistry()
	b.config.WorkDir, b.config.Secrets, b.config.Metrics = work, secrets, docker.NewMetrics(b.measured)
	b.executor, err = docker.New(b.config)
	testenv.Must(b, err)
	b.Cleanup(func() {
		if left, err := os.ReadDir(work); err != nil || len(left) != 0 {
			b.Errorf("left of attempts: %v, %v", left, err)
		}
	})
}

// subtests are tests on one engine, by name.
type subtests map[string]func(*fixture)

// runWithSharedExecutor runs subtests in turn on the fixture's executor.
func (b *fixture) runWithSharedExecutor(tests subtests) {
	for name, test := range tests {
		b.Run(name, func(t *testing.T) { test(b.forSubtest(t)) })
	}
}

// runWithOwnExecutors runs subtests in turn, each with an executor of its own. They do not run in parallel,
// since BuildKit then sometimes misses its cache (see docs/design/docker.md), which many of them check.
func (b *fixture) runWithOwnExecutors(tests subtests) {
	for name, test := range tests {
		b.Run(name, func(t *testing.T) {
			own := b.forSubtest(t)
			own.openExecutor(filepath.Join(t.TempDir(), "work"))
			test(own)
		})
	}
}

// forSubtest returns the same fixture for a subtest.
func (b *fixture) forSubtest(t *testing.T) *fixture {
	own := *b
	own.T = t
	return &own
}

// withEngine is the same fixture with another engine.
func (b *fixture) withEngine(e docker.Engine) *fixture {
	b.Helper()
	own := *b
	own.config.Engine = e
	var err error
	if own.executor, err = docker.New(own.config); err != nil {
		b.Fatal(err)
	}
	return &own
}

// withPassedEnv returns the same fixture with a different value of a passed variable.
func (b *fixture) withPassedEnv(name, value string) *fixture {
	b.Helper()
	b.Setenv(name, value)
	return b.withEngine(b.config.Engine)
}

// withScope is the same fixture with jobs of another client.
func (b *fixture) withScope(scope string) *fixture {
	own := *b
	own.scope = scope
	return &own
}

// withOutageLimit returns the same fixture with a worker that waits only this long during an outage.
func (b *fixture) withOutageLimit(d time.Duration) *fixture {
	b.Helper()
	own := *b
	own.config.Outage = d
	return own.withEngine(b.config.Engine)
}

// flakyRegistry is a registry that fails the requests that a test selects.
type flakyRegistry struct {
	host      string // as the engine sees it
	localHost string // as the test sees it

	mu      sync.Mutex
	faults  []*registryFault
	hang    func(*http.Request) bool // selects the requests that get no answer; nil: none
	user    string                   // the only user who may write to /private; empty: everybody
	pass    string
	refused string // requests whose paths contain this are denied; empty: none
	real    http.Handler
}

// registryFault fails some requests.
type registryFault struct {
	left int
	when func(*http.Request) bool
	cuts bool // close the connection instead of returning an error

	status int
	body   string
	serve  http.Handler // answers in place of the above; may be nil
}

func (s *flakyRegistry) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !s.isAuthorized(r) {
		w.Header().Set("WWW-Authenticate", `Basic realm="registry"`)
		http.Error(w, `{"errors":[{"code":"UNAUTHORIZED"}]}`, http.StatusUnauthorized)
		return
	}
	if s.shouldStall(r) {
		<-r.Context().Done()
		return
	}
	if fault := s.nextFault(r); fault != nil && fault.serve != nil {
		fault.serve.ServeHTTP(w, r)
		return
	} else if fault != nil && fault.cuts {
		panic(http.ErrAbortHandler) // closes the connection without an answer
	} else if fault != nil {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(fault.status)
		fmt.Fprint(w, fault.body)
		return
	}
	s.real.ServeHTTP(w, r)
}

func newFlakyRegistry(t *testing.T) *flakyRegistry {
	t.Helper()
	s := &flakyRegistry{real: registry.New(registry.Logger(log.New(io.Discard, "", 0)))}
	server := httptest.NewServer(s)
	t.Cleanup(server.Close)
	s.localHost = strings.TrimPrefix(server.URL, "http://")
	s.host = s.localHost
	testenv.Must(t, remote.Write(s.ref(t, "library/busybox"), enginetest.Busybox(t)))
	return s
}

// isAuthorized reports whether a request may be served: a private repository has one user.
func (s *flakyRegistry) isAuthorized(r *http.Request) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	user, pass, _ := r.BasicAuth()
	// Docker learns only from /v2/ whether it must log in
	asks := r.URL.Path == "/v2/" || strings.Contains(r.URL.Path, "/private/")
	if s.refused != "" && strings.Contains(r.URL.Path, s.refused) {
		return false
	}
	return s.user == "" || !asks || (user == s.user && pass == s.pass)
}

// denyPaths denies all requests with a text in their paths.
func (s *flakyRegistry) denyPaths(text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refused = text
}

// requireLogin gives private repositories a user, and returns the docker configuration
// with the credentials.
func (s *flakyRegistry) requireLogin(user, pass string) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.user, s.pass = user, pass
	auth := base64.StdEncoding.EncodeToString([]byte(user + ":" + pass))
	return []byte(`{"auths":{"` + s.host + `":{"auth":"` + auth + `"}}}`)
}

// failNext fails the next n requests for which when returns true, until end is called.
func (s *flakyRegistry) failNext(n int, when func(*http.Request) bool) (end func()) {
	return s.addFault(&registryFault{left: n, when: when, status: http.StatusInternalServerError, body: "stumbled"})
}

// disconnectNext is like failNext, but closes the connections of the requests.
func (s *flakyRegistry) disconnectNext(n int, when func(*http.Request) bool) (end func()) {
	return s.addFault(&registryFault{left: n, when: when, cuts: true})
}

func (s *flakyRegistry) addFault(fault *registryFault) (end func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.faults = append(s.faults, fault)
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		fault.left = 0
	}
}

// isManifestPush selects the requests that push a manifest to a repository.
func isManifestPush(repository string) func(*http.Request) bool {
	return func(r *http.Request) bool {
		return r.Method == http.MethodPut && strings.HasPrefix(r.URL.Path, "/v2/"+repository+"/manifests/")
	}
}

// stallRequests never answers the requests for which when returns true.
func (s *flakyRegistry) stallRequests(when func(*http.Request) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hang = when
}

func (s *flakyRegistry) shouldStall(r *http.Request) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.hang != nil && s.hang(r)
}

func (s *flakyRegistry) nextFault(r *http.Request) *registryFault {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, fault := range s.faults {
		if fault.left > 0 && fault.when(r) {
			fault.left--
			return fault
		}
	}
	return nil
}

// publishVersion pushes busybox with the file /version.
func (s *flakyRegistry) publishVersion(t testing.TB, image, version string) {
	t.Helper()
	layers, err := fetchtest.Image(t, nil, []fetchtest.Entry{fetchtest.File("version", version, 0o644)}).Layers()
	testenv.Must(t, err)
	img, err := mutate.AppendLayers(enginetest.Busybox(t), layers...)
	if err == nil {
		err = remote.Write(s.ref(t, image), img)
	}
	if err != nil {
		t.Error(err) // not Fatal: a job's log may call this
	}
}

func (s *flakyRegistry) ref(t testing.TB, text string) name.Reference {
	t.Helper()
	ref, err := name.ParseReference(s.localHost+"/"+text, name.Insecure)
	testenv.Must(t, err)
	return ref
}

// digest returns the digest of an image in the registry.
func (s *flakyRegistry) digest(t testing.TB, text string) string {
	t.Helper()
	d, err := remote.Head(s.ref(t, text))
	testenv.Must(t, err)
	return d.Digest.String()
}

// project is a repository on a git server. In the files given to commit, a content that begins with
// "->" makes a symbolic link.
type project struct {
	*fixture
	work, bare, url string
}

func (b *fixture) newProject() *project {
	b.Helper()
	root := b.TempDir()
	p := &project{fixture: b, work: b.TempDir(), bare: filepath.Join(root, "project.git")}
	p.git("init", "--quiet", "--initial-branch=main", ".")
	p.git("init", "--quiet", "--bare", p.bare)
	server := httptest.NewServer(&cgi.Handler{Path: filepath.Join(p.git("--exec-path"), "git-http-backend"),
		Env: []string{"GIT_PROJECT_ROOT=" + root, "GIT_HTTP_EXPORT_ALL=1"}, Stderr: io.Discard})
	b.Cleanup(server.Close)
	p.url = server.URL + "/project.git"
	return p
}

func (p *project) git(args ...string) string {
	p.Helper()
	cmd := exec.Command("git", args...)
	cmd.Dir = p.work
	cmd.Env = append(os.Environ(), "GIT_CONFIG_NOSYSTEM=1", "GIT_CONFIG_GLOBAL=/dev/null", "GIT_AUTHOR_NAME=a", "GIT_AUTHOR_EMAIL=a@b",
		"GIT_COMMITTER_NAME=a", "GIT_COMMITTER_EMAIL=a@b")
	out, err := cmd.CombinedOutput()
	if err != nil {
		p.Fatalf("git %q: %v\n%s", args, err, out)
	}
	return strings.TrimSpace(string(out))
}

// commit adds files and returns the new commit as a job's context.
func (p *project) commit(files map[string]string) *pb.GitContext {
	p.Helper()
	for file, content := range files {
		path := filepath.Join(p.work, file)
		err := os.MkdirAll(filepath.Dir(path), 0o755)
		if target, link := strings.CutPrefix(content, "->"); link {
			err = errors.Join(err, os.Symlink(target, path))
		} else {
			err = errors.Join(err, os.WriteFile(path, []byte(content), 0o644))
		}
		if err != nil {
			p.Fatal(err)
		}
	}
	p.git("add", ".")
	p.git("commit", "--quiet", "--allow-empty", "--message", "next")
	p.git("push", "--quiet", "--force", p.bare, "HEAD:main")
	return &pb.GitContext{Url: p.url, Commits: []string{p.git("rev-parse", "HEAD")}}
}

func inlineJob(text string) *pb.DockerJob {
	return &pb.DockerJob{Dockerfile: &pb.DockerJob_Contents{Contents: text}}
}

func pathJob(path string) *pb.DockerJob {
	return &pb.DockerJob{Dockerfile: &pb.DockerJob_Path{Path: path}}
}

func (b *fixture) nextLease() uint64 { return b.lease.Add(1) }

func (b *fixture) task(git *pb.GitContext, job *pb.DockerJob) executor.Task {
	return executor.Task{Lease: b.nextLease(), Job: "7", Attempt: 1, Pool: "p", CacheScope: b.scope,
		Spec: &pb.JobSpec{Git: git, Kind: &pb.JobSpec_Docker{Docker: job}}}
}

// run runs a job to its end.
func (b *fixture) run(git *pb.GitContext, job *pb.DockerJob) (*pb.Outcome, string) {
	b.Helper()
	var out bytes.Buffer
	o, err := b.executor.Run(b.Context(), b.task(git, job), &out)
	if err != nil {
		b.Fatalf("%v\n%s", err, out.String())
	}
	return o, out.String()
}

// mustBuild runs a job that must succeed, and whose log must contain all the given texts.
func (b *fixture) mustBuild(git *pb.GitContext, job *pb.DockerJob, says ...string) *pb.Outcome {
	b.Helper()
	o, output := b.run(git, job)
	if o.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED {
		b.Errorf("%v", o)
	}
	for _, part := range says {
		if !strings.Contains(output, part) {
			b.Errorf("the log does not say %q:\n%s", part, output)
		}
	}
	return o
}

// mustFail runs a job that must fail through its own fault.
func (b *fixture) mustFail(git *pb.GitContext, job *pb.DockerJob, says string) *pb.Outcome {
	b.Helper()
	o, output := b.run(git, job)
	if o.Kind != pb.OutcomeKind_OUTCOME_FAILED || !strings.Contains(o.Message, says) {
		b.Errorf("%v, want %q\n%s", o, says, output)
	}
	return o
}

// watchedLog is a log that calls a function once it contains a text.
type watchedLog struct {
	mu   sync.Mutex
	text bytes.Buffer
	want string
	once sync.Once
	then func()
}

func (w *watchedLog) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.text.Write(p)
	if strings.Contains(w.text.String(), w.want) {
		w.once.Do(w.then)
	}
	return len(p), nil
}

// checkTimeLimit lets a build reach its time limit during its second step.
func (b *fixture) checkTimeLimit() {
	b.Helper()
	ctx, cancel := context.WithCancelCause(b.Context())
	out := &watchedLog{want: "late-1\n", then: func() { cancel(&executor.TimeLimitError{Limit: time.Hour}) }}
	o, err := b.executor.Run(ctx, b.task(nil, inlineJob("FROM busybox\nRUN echo early\nRUN echo late-$((1)); sleep 1000\n")), out)
	_, steps, _ := strings.Cut(out.text.String(), "Steps that were still running:\n")
	if o.GetKind() != pb.OutcomeKind_OUTCOME_TIMED_OUT || !strings.Contains(steps, "sleep 1000") || strings.Contains(steps, "early") {
		b.Errorf("%v, %v\n%s", o, err, out.text.String())
	}
}

// runAndCancel runs a job and cancels it once its log contains a text.
func (b *fixture) runAndCancel(job *pb.DockerJob, at string) {
	b.Helper()
	ctx, cancel := context.WithCancelCause(b.Context())
	out := &watchedLog{want: at, then: func() { cancel(executor.ErrCancelled) }}
	o, err := b.executor.Run(ctx, b.task(nil, job), out)
	if err != nil || o.Kind != pb.OutcomeKind_OUTCOME_CANCELLED {
		b.Errorf("%v, %v\n%s", o, err, out.text.String())
	}
}

// waitUntil waits for a condition.
func (b *fixture) waitUntil(what string, holds func() bool) {
	b.Helper()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for began := time.Now(); !holds(); <-tick.C {
		if time.Since(began) > time.Minute {
			b.Fatalf("waited a minute for %s", what)
		}
	}
}

// isProcessRunning reports whether any process has a text in its command line.
func isProcessRunning(text string) bool {
	lines, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, file := range lines {
		if line, err := os.ReadFile(file); err == nil && strings.Contains(strings.ReplaceAll(string(line), "\x00", " "), text) {
			return true
		}
	}
	return false
}

// countLayers returns the number of layers of an image.
func (s *flakyRegistry) countLayers(t testing.TB, text string) int {
	t.Helper()
	img, err := remote.Image(s.ref(t, text))
	testenv.Must(t, err)
	layers, err := img.Layers()
	testenv.Must(t, err)
	return len(layers)
}
