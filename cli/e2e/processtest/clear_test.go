//go:build linux

package processtest

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/testsupport/dockertest"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

// TestSecretsNeverAppearInClear sends secrets from `weir submit` to jobs of every kind, to
// registries and to git servers. The secrets must appear nowhere else, during the jobs or
// afterwards: not in any file of a node or worker, Raft log, snapshot or build log, and not in any
// process's arguments or environment.
func TestSecretsNeverAppearInClear(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	w := start(t, local.Config{Flags: []string{"--snapshot-entries", "16"}})
	p := &leakCheck{vault: newVault(w, "vault"), secretSearch: newSecretSearch(), mark: "mark-" + rand.Text()}
	watching, end := context.WithCancel(t.Context())
	watched := make(chan struct{})
	go func() { // ends with the test
		defer close(watched)
		p.watch(watching)
	}()
	defer func() { end(); testenv.Receive(t, watched); p.checkNoLeaks("at any time") }()

	git := p.privateRepository()
	deploy := filepath.Join(p.shared, "deploy")
	w.Must(os.WriteFile(deploy, []byte(`#!/bin/sh
what=$(cat); v=$(cat "$WEIR_SECRETS/token")
echo "in $WEIR_SECRETS"; echo "$(wc -c < "$WEIR_SECRETS/token") bytes"; echo "$what $v"; echo "$v" >&2; echo "$v" >&3
test "$what" != holds || exec sleep 100002
`), 0o755))
	more := []string{"--git-credentials", git.credentials, "--custom", "deploy=" + deploy}
	root := os.Geteuid() == 0
	if root {
		testenv.Need(t, "runc", "runc")
		more = append(more, "--allow-obuilder", "--allow-sandbox", "--registry-mirror", "docker.io=http://"+enginetest.ServeBusybox(t))
	}
	w.worker("vault", "keeper", p.workerCap, 4, more...)

	t.Run("command", func(t *testing.T) { p.forSubtest(t).runCommandJob() })
	t.Run("custom", func(t *testing.T) { p.forSubtest(t).runCustomJob() })
	t.Run("git", func(t *testing.T) { p.forSubtest(t).searchDuringFetch(git) })
	t.Run("own git", func(t *testing.T) { p.forSubtest(t).searchDuringFetch(git, "--git-credentials", git.login) })
	if root {
		t.Run("spec", func(t *testing.T) { p.forSubtest(t).runOBuilderJob() })
		t.Run("container", func(t *testing.T) { p.forSubtest(t).runContainerJob() })
		t.Run("push", func(t *testing.T) { p.forSubtest(t).searchDuringPush() })
	}
	p.waitForSnapshots(false)
	p.searchEverywhere(afterwards, "snapshots", "logs", "log.db")
	left, err := filepath.Glob("/dev/shm/weir-secrets-*/*/token")
	if err != nil || slices.ContainsFunc(left, func(f string) bool { text, _ := os.ReadFile(f); return strings.HasPrefix(string(text), "s3cr3t-") }) {
		t.Errorf("secrets are left in memory: %q, %v", left, err)
	}
}

// afterwards names the phase after the jobs have ended. In this phase a secret must not be on a
// file system in memory either.
const afterwards = "afterwards"

// leakCheck combines a cluster that runs jobs with secrets and a search for leaks of those secrets.
type leakCheck struct {
	*vault
	*secretSearch
	mark string // a public text that appears wherever a job's spec or log is stored
}

func (p *leakCheck) forSubtest(t *testing.T) *leakCheck {
	own := *p
	v := *p.vault
	v.world = p.world.forSubtest(t)
	own.vault = &v
	return &own
}

// newSecret creates a secret and a file that holds it, and adds the secret to the values to search
// for.
func (p *leakCheck) newSecret(name string) (value, file string) {
	value, file = p.vault.newSecret(name)
	p.addValue(name, value)
	return value, file
}

func (p *leakCheck) checkNoLeaks(when string) {
	p.t.Helper()
	for _, found := range p.takeFindings() {
		p.t.Errorf("%s: %s", when, found)
	}
}

// searchEverywhere searches all files and processes for secrets. To prove that the search covers
// the named places, each must have a file with p.mark on every node (for logs, on two nodes).
func (p *leakCheck) searchEverywhere(when string, places ...string) {
	p.t.Helper()
	marked := p.searchFiles(p.t, p.Dir, p.mark, when == afterwards)
	p.searchProcesses()
	p.checkNoLeaks(when)
	for _, place := range places {
		want := len(p.Nodes)
		if place == "logs" {
			want = 2
		}
		if on := nodesWith(p.Cluster, marked, "/"+place); len(on) < want {
			p.t.Errorf("%s: what is no secret was found in %s of %q only, want %d nodes: %q", when, place, on, want, marked)
		}
	}
}

// searchWhileRunning checks that program is running, and searches all files and processes for
// secrets.
func (p *leakCheck) searchWhileRunning(program string) {
	p.t.Helper()
	if !slices.ContainsFunc(p.searchProcesses(), func(c string) bool { return strings.Contains(c, program) }) {
		p.t.Errorf("%s does not run now: this looks at the wrong moment", program)
	}
	p.searchEverywhere("while " + program + " runs")
}

// waitForSnapshots waits until every node has written a snapshot of the present state. If boxes is
// true, the snapshots must contain a job's sealed secrets. Otherwise they must contain none.
func (p *leakCheck) waitForSnapshots(boxes bool) {
	p.t.Helper()
	newest := func(n *local.Node) string {
		dirs, _ := filepath.Glob(filepath.Join(n.DataDir(), "*", "snapshots", "*-*"))
		more, _ := filepath.Glob(filepath.Join(n.DataDir(), "snapshots", "*-*"))
		dirs = slices.DeleteFunc(append(dirs, more...), func(d string) bool { return strings.HasSuffix(d, ".tmp") })
		if len(dirs) == 0 {
			return ""
		}
		// Snapshots are named TERM-INDEX-TIME, and only the time sorts correctly as text.
		made := func(dir string) string { return dir[strings.LastIndex(dir, "-"):] }
		return slices.MaxFunc(dirs, func(a, b string) int { return strings.Compare(made(a), made(b)) })
	}
	for _, n := range p.Nodes {
		i := 0
		// Wait for two snapshots, because the first may have been started before this call.
		for range 2 {
			before := newest(n)
			p.WaitUntil("a new snapshot of "+n.Name, func() bool {
				i++
				// Add a Raft log entry, to trigger a snapshot.
				p.createClient(fmt.Sprintf("filler-%s-%t-%d", n.Name, boxes, i))
				return newest(n) != before
			})
		}
		text, err := os.ReadFile(filepath.Join(newest(n), "state.bin"))
		p.Must(err)
		state := string(decompressSnapshot(p.t, text[snapshotHeader:]))
		if !strings.Contains(state, p.mark) || strings.Contains(state, "age-encryption.org/v1") != boxes {
			p.t.Errorf("a snapshot of %s: the job's description is in it: %v; a sealed box: %v, want %v", n.Name,
				strings.Contains(state, p.mark), !boxes, boxes)
		}
	}
}

// runCommandJob runs a job that prints its secret in two parts. Between the parts, it searches for
// leaks.
func (p *leakCheck) runCommandJob() {
	token, file := p.newSecret("token")
	job := p.startWeir(p.ci, "submit", "--pool", "vault", "--secret", "token:"+file, "--", "/bin/sh", "-c", fmt.Sprintf(
		`v=$(cat "$WEIR_SECRETS/token"); echo %s; echo "it has ${#v} bytes"; printf %%s "say ${v%%??????????}"; echo . > "%s/half"
		while ! test -e "%s/go"; do sleep 0.05; done; echo "${v#"${v%%??????????}"} said"; cat "$WEIR_SECRETS/token"`, p.mark, p.shared, p.shared))
	p.WaitUntil("half of the value to be written", func() bool { return p.exists("half") })
	p.waitForSnapshots(true)
	p.searchEverywhere("while a command runs", "snapshots", "log.db")
	p.touch("go")
	a := job.wait()
	p.checkOutputHas(a, fmt.Sprintf("%s\nit has %d bytes\nsay *** said\n***\nJob succeeded\n", p.mark, len(token)))
	id := regexp.MustCompile(`job (\d+) `).FindStringSubmatch(a.Err)[1]
	shown := p.ok(p.AdminFile, "job", "show", id, "-o", "json")
	p.searchText("weir job show", []byte(shown))
	p.searchText("weir logs", []byte(p.ok(p.AdminFile, "logs", id)))
	if strings.Contains(shown, `"box"`) {
		p.t.Errorf("a job is shown with its sealed box: %s", shown)
	}
}

// runCustomJob runs a job that leaks its secret in its log and its output. The job has the secret for as long as it
// runs, even if it is cancelled.
func (p *leakCheck) runCustomJob() {
	value, file := p.newSecret("token-of-custom")
	payload := filepath.Join(p.shared, "payload")
	p.Must(os.WriteFile(payload, []byte("deploys with"), 0o600))
	deploy := []string{"submit", "--pool", "vault", "--kind", "deploy", "--payload", payload, "--secret", "token:" + file}
	a := p.weir(p.ci, deploy...)
	p.checkOutputHas(a, fmt.Sprintf("\n%d bytes\ndeploys with ***\n***", len(value)+1))
	if !strings.Contains(a.Err, "output: ***\n") {
		p.t.Errorf("the output: %s", a.Err)
	}
	p.searchText("what weir submit says", []byte(a.Out+a.Err))

	p.Must(os.WriteFile(payload, []byte("holds"), 0o600))
	job := p.startWeir(p.ci, deploy...)
	p.WaitUntil("the job to hold its secret", func() bool {
		return (job.out.Contains("\nholds ***\n***\n") && len(findProcesses("sleep\x00100002")) > 0) || job.hasExited()
	})
	dir := regexp.MustCompile(`(?m)^in (/.*)$`).FindStringSubmatch(job.out.String())
	if dir == nil {
		p.t.Fatalf("the job does not say where its secret is:\n%s%s", job.out, job.err)
	}
	if text, err := os.ReadFile(filepath.Join(dir[1], "token")); err != nil || string(text) != value+"\n" || !local.InMemory(dir[1]) {
		p.t.Errorf("the secret of a job that runs: %d bytes in %s, %v; in memory: %v", len(text), dir[1], err, local.InMemory(dir[1]))
	}
	p.searchWhileRunning("sleep 100002")
	job.signal(syscall.SIGINT)
	p.checkRefused(job.wait(), 5)
	if left, err := os.ReadDir(filepath.Dir(dir[1])); err != nil || len(left) != 0 {
		p.t.Errorf("of jobs that are over there is left: %v, %v", left, err)
	}
}

// runOBuilderJob runs an OBuilder job, and searches for leaks while the job holds a secret.
func (p *leakCheck) runOBuilderJob() {
	_, file := p.newSecret("secret-of-spec")
	spec := filepath.Join(p.shared, "job.spec")
	p.Must(os.WriteFile(spec,
		[]byte(`((from busybox) (shell /bin/sh -c) (run (secrets (key (target /run/secrets/key))) (shell "echo got $(cat /run/secrets/key)")) `+
			`(run (secrets (key (target /run/secrets/key))) (shell "cat /run/secrets/key; sleep 100000")))`), 0o600))
	p.runHeldJob("sleep 100000", "\ngot ***\n", "submit", "--pool", "vault", "--obuilder", spec, "--secret", "key:"+file)
}

func (p *leakCheck) runContainerJob() {
	_, file := p.newSecret("secret-of-container")
	p.runHeldJob("sleep 100001", "\ngot ***\n", "submit", "--pool", "vault", "--image", "busybox", "--secret", "inside:"+file, "--",
		"sh", "-c", `echo "got $(cat $WEIR_SECRETS/inside)"; sleep 100001`)
}

func (p *leakCheck) runHeldJob(program, says string, argv ...string) {
	p.t.Helper()
	job := p.startWeir(p.ci, argv...)
	p.WaitUntil("the job to use its secret", func() bool {
		return (job.out.Contains(says) && len(findProcesses(strings.ReplaceAll(program, " ", "\x00"))) > 0) || job.hasExited()
	})
	p.searchWhileRunning(program)
	job.signal(syscall.SIGINT)
	a := job.wait()
	p.checkRefused(a, 5)
	p.searchText("what weir submit says", []byte(a.Out+a.Err))
}

// gate makes a server ask for a password, and holds requests until the test lets them pass.
type gate struct {
	user, password string
	open           chan struct{}
	waits          chan struct{} // receives a value for each waiting request
}

func newGate(password string) *gate {
	return &gate{user: "robot", password: password, open: make(chan struct{}), waits: make(chan struct{}, 100)}
}

// guard requires the password for requests that match asks, and holds requests that match stops.
func (g *gate) guard(next http.Handler, asks, stops func(*http.Request) bool) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if user, password, _ := r.BasicAuth(); asks(r) && (user != g.user || password != g.password) {
			w.Header().Set("WWW-Authenticate", `Basic realm="weir"`)
			http.Error(w, "who are you?", http.StatusUnauthorized)
			return
		}
		r.Header.Del("Authorization") // otherwise git's server shows the header in its environment
		if stops(r) {
			g.waits <- struct{}{}
			select {
			case <-g.open:
			case <-r.Context().Done():
				return
			}
		}
		next.ServeHTTP(w, r)
	})
}

// privateRepository is a git repository that requires a password, which the worker has.
type privateRepository struct {
	*repository
	*gate
	credentials string // file with the worker's git credentials
	login       string // file with a job's git credentials
}

func (p *leakCheck) privateRepository() *privateRepository {
	p.t.Helper()
	password, file := p.newSecret("git-password")
	r := &privateRepository{repository: newRepository(p.world), gate: newGate(password), credentials: file, login: file + "-login"}
	p.Must(os.WriteFile(r.login, []byte("robot:"+password), 0o600))
	p.Must(os.WriteFile(file, []byte("http://robot:"+password+"@"+r.address+"\n"), 0o600))
	r.repository.guard = func(next http.Handler) http.Handler {
		return r.gate.guard(next, func(*http.Request) bool { return true }, func(r *http.Request) bool {
			return strings.HasSuffix(r.URL.Path, "/git-upload-pack")
		})
	}
	return r
}

// searchDuringFetch searches for leaks while git is fetching with the credentials.
func (p *leakCheck) searchDuringFetch(r *privateRepository, flags ...string) {
	r.gate = newGate(r.password)
	defer r.serve()()
	job := p.startWeir(p.ci, slices.Concat([]string{"submit", "--pool", "vault", "--repo", r.url(), "--commit", r.commit}, flags,
		[]string{"--", "sh", "-c", "cat README; env; cat .git/config"})...)
	for _, program := range []string{"git ls-remote", "git fetch"} {
		testenv.Receive(p.t, r.waits)
		p.searchWhileRunning(program)
		r.open <- struct{}{}
	}
	close(r.open)
	a := job.wait()
	p.checkOutputHas(a, "\nhello from git\n")
	p.searchText("what weir submit says", []byte(a.Out+a.Err))
}

// searchDuringPush searches for leaks while an image is being pushed to a registry that requires a
// password.
func (p *leakCheck) searchDuringPush() {
	password, file := p.newSecret("registry-password")
	g := newGate(password)
	images := registry.New(registry.Logger(log.New(io.Discard, "", 0)))
	private := func(r *http.Request) bool { return strings.Contains(r.URL.Path, "/team/") }
	server := httptest.NewServer(g.guard(images, private, func(r *http.Request) bool {
		return private(r) && r.Method == http.MethodPut && strings.Contains(r.URL.Path, "/manifests/")
	}))
	defer server.Close()
	host := strings.TrimPrefix(server.URL, "http://")
	ref, err := name.ParseReference(host+"/library/busybox", name.Insecure)
	p.Must(err)
	p.Must(remote.Write(ref, enginetest.Busybox(p.t)))
	p.Must(os.WriteFile(file, fmt.Appendf(nil, `{"auths":{%q:{"auth":%q}}}`, host, base64.StdEncoding.EncodeToString([]byte("robot:"+password))), 0o600))
	printed, token := p.newSecret("secret-of-dockerfile")

	daemon := dockertest.StartBuildKit(p.t, host)
	p.t.Setenv("PATH", daemon.Bin+":"+os.Getenv("PATH"))
	p.worker("vault", "pusher", p.workerCap, 4, "--docker", "buildkit", "--buildkit-addr", daemon.Addr, "--allow-push", host+"/team")
	dockerfile := filepath.Join(p.shared, "Dockerfile")
	p.Must(os.WriteFile(dockerfile, []byte("FROM busybox\nRUN --mount=type=secret,id=token echo \"got $(cat /run/secrets/token)\"\n"), 0o600))
	job := p.startWeir(p.ci, "submit", "--pool", "vault", "--dockerfile-from", dockerfile, "--push", host+"/team/app:1",
		"--secret", "docker-config:"+file, "--secret", "token:"+token)
	select {
	case <-g.waits:
	case <-job.done:
	}
	p.searchWhileRunning("buildctl")
	close(g.open)
	a := job.wait()
	p.checkOutputHas(a, "\ngot ***\n")
	engine := newSecretSearch()
	engine.addValue("registry-password", password)
	engine.addValue("secret-of-dockerfile", printed)
	engine.searchFiles(p.t, filepath.Dir(strings.TrimPrefix(daemon.Addr, "unix://")), p.mark, true)
	for _, found := range engine.takeFindings() {
		p.t.Errorf("on the disk of the engine: %s", found)
	}
	if !strings.Contains(a.Err, "output: "+host+"/team/app@sha256:") {
		p.t.Errorf("exit code %d\n%s", a.Code, a.Err)
	}
	p.searchText("what weir submit says", []byte(a.Out+a.Err))
	p.privateBase(host+"/team/app:1", file)
}

// privateBase runs jobs whose base image requires a registry login.
func (p *leakCheck) privateBase(image, login string) {
	p.t.Helper()
	spec := filepath.Join(p.shared, "private.spec")
	p.Must(os.WriteFile(spec, []byte("((from "+image+") (shell /bin/sh -c) (run (shell \"echo on private\")))"), 0o600))
	for _, kind := range [][]string{{"--obuilder", spec}, {"--image", image, "--", "echo", "on private"}} {
		argv := []string{"submit", "--pool", "vault"}
		p.checkRefused(p.startWeir(p.ci, append(argv, kind...)...).wait(), 1, "the registry denied access")
		a := p.startWeir(p.ci, append(append(argv, "--secret", "docker-config:"+login), kind...)...).wait()
		p.checkOutputHas(a, "\non private\n")
		p.searchText("what weir submit says", []byte(a.Out+a.Err))
	}
}
