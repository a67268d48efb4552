//go:build linux

package citest

import (
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/network/dial/dialtest"
	"github.com/weirbuild/weir/internal/network/netsim"
	"github.com/weirbuild/weir/internal/testenv"
)

// meteredCluster counts the bytes that its runners send, and those that its worker downloads.
type meteredCluster struct {
	weirtest.Fixture
	sent, downloaded netsim.Link
	runnerProxy      string
}

func startMeteredCluster(t testing.TB, c local.Config, runnerRoundTrip time.Duration) *meteredCluster {
	tunnel := dialtest.StartProxy(t, "")
	startProxy := func(path netsim.Path) string {
		proxy, err := netsim.StartProxy(tunnel.Address, path)
		testenv.Must(t, err)
		t.Cleanup(proxy.Close)
		return proxy.Address
	}
	m := &meteredCluster{}
	m.runnerProxy = startProxy(netsim.Path{RoundTrip: runnerRoundTrip, Up: &m.sent})
	workerProxy := startProxy(netsim.Path{Down: &m.downloaded})
	m.Fixture = weirtest.Start(t, c)
	m.RunAsAdmin("pool", "create", pool, "--worker-cap", "worker.cap", "--lease-ttl", "2m")
	m.RunAsAdmin("client", "add", "ci", "--file", "ci.cap")
	m.StartHostWorker(nil, "w1", m.Path("worker.cap"), "--pool", pool, "--slots", "2", "--http-proxy", workerProxy)
	m.WaitForWorker(pool, "w1")
	return m
}

// checkOutCommit makes a fresh runner's home, with a shallow checkout in its directory app.
func checkOutCommit(t testing.TB, repository, commit string) (home string) {
	home = t.TempDir()
	weirtest.RunGit(t, home, "init", "-q", "app")
	weirtest.RunGit(t, home, "-C", "app", "fetch", "-q", "--depth", "1", "file://"+repository, commit+":refs/remotes/origin/main")
	weirtest.RunGit(t, home, "-C", "app", "remote", "add", "origin", "https://example.org/app")
	weirtest.RunGit(t, home, "-C", "app", "checkout", "-q", "-B", "main", "origin/main")
	return home
}

// newBuild returns the command with which a runner submits a script.
func (m *meteredCluster) newBuild(home, client, script string) *exec.Cmd {
	cmd := m.WeirCommand(m.Path(client+".cap"), "run", "--ci", "github", "--pool", pool, "--http-proxy", m.runnerProxy, "--", "sh", "-ec", script)
	cmd.Dir = filepath.Join(home, "app")
	cmd.Env = append(cmd.Env, "XDG_CACHE_HOME="+home)
	return cmd
}

const (
	randomTreeBytes = 4 << 20
	// checkTree fails unless the job's files are exactly those of a sound commit.
	checkTree = `git fsck --no-dangling; rm .git/index; git reset -q; test -z "$(git status --porcelain)"; `
)

// randomProject is a repository with files that do not compress.
type randomProject struct {
	testing.TB
	dir     string
	version int
}

func newRandomProject(t testing.TB) *randomProject {
	p := &randomProject{TB: t, dir: t.TempDir()}
	weirtest.RunGit(t, p.dir, "init", "-q")
	p.writeRandomFiles(64)
	return p
}

// writeRandomFiles replaces the first of the project's 64 files.
func (p *randomProject) writeRandomFiles(count int) {
	random := rand.NewChaCha8([32]byte{byte(p.version)})
	content := make([]byte, randomTreeBytes/64)
	for i := range count {
		_, _ = random.Read(content) // never fails
		writeFile(p, filepath.Join(p.dir, fmt.Sprint("data", i)), string(content))
	}
}

// push commits a small change. It returns a fresh runner, and a script that passes only for that commit.
func (p *randomProject) push() (home, script string) {
	p.version++
	writeFile(p, filepath.Join(p.dir, "version"), strconv.Itoa(p.version))
	weirtest.RunGit(p, p.dir, "add", ".")
	weirtest.RunGit(p, p.dir, "commit", "-qm", "change")
	return checkOutCommit(p, p.dir, "HEAD"), fmt.Sprintf("%s grep -x %d version", checkTree, p.version)
}

func TestFreshRunnerSendsWhatTheClusterLacks(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	m, p := startMeteredCluster(t, local.Config{Nodes: 1}, 0), newRandomProject(t)
	check := func(what, client, home, script string, sendsAll bool) {
		t.Helper()
		before := m.sent.Sent()
		weirtest.MustRun(t, m.newBuild(home, client, script))
		if sent := m.sent.Sent() - before; (sent > randomTreeBytes/2) != sendsAll {
			t.Errorf("%s sent %d bytes of a tree of %d", what, sent, randomTreeBytes)
		}
	}
	home, _ := p.push()
	writeFile(t, filepath.Join(home, "app/stray"), "secret")
	check("the first runner", "ci", home, "test -e stray", true)
	home, script := p.push()
	check("a fresh runner", "ci", home, script, false)
	writeFile(t, filepath.Join(home, "app/version"), "edited")
	check("a kept runner", "ci", home, "grep edited version", false)

	m.RunAsAdmin("client", "add", "other", "--file", "other.cap")
	home, script = p.push()
	check("another client", "other", home, script, true)

	m.Must(m.Nodes[0].Process.Stop())
	m.Must(os.RemoveAll(filepath.Join(m.Nodes[0].DataDir(), "files")))
	m.RestartNode(m.Nodes[0])
	m.WaitForWorker(pool, "w1")
	home, script = p.push()
	check("a runner after the loss of all files", "ci", home, script, true)
}

func TestDonorsNeverCostAJob(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	m, p := startMeteredCluster(t, local.Config{Nodes: 1}, 0), newRandomProject(t)
	m.RunAsAdmin("pool", "set", pool, "--attempts", "1")
	build := func() string {
		t.Helper()
		home, script := p.push()
		return weirtest.MustRun(t, m.newBuild(home, "ci", script))
	}
	build()
	build() // the leader now has the donors in its index
	m.damageLargePieces()
	if log := build(); strings.Contains(log, "::error") || strings.Contains(log, " failed") {
		t.Errorf("a damaged donor looks like a failure of the build:\n%s", log)
	}
	if log := build(); strings.Contains(log, "has lost") {
		t.Errorf("a damaged donor is lent again:\n%s", log)
	}

	// The tree and .git take 8 MiB, and an untracked file 3. The half-used donors would add 4.
	m.RunAsAdmin("pool", "set", pool, "--max-stored-per-client", "13MiB")
	p.writeRandomFiles(32)
	home, script := p.push()
	untracked := make([]byte, 3<<20)
	_, _ = rand.NewChaCha8([32]byte{0xff}).Read(untracked) // never fails
	writeFile(t, filepath.Join(home, "app/untracked"), string(untracked))
	weirtest.MustRun(t, m.newBuild(home, "ci", "rm untracked; "+script))
}

// damageLargePieces changes a byte in each large piece on the node, and in the worker's copies.
func (m *meteredCluster) damageLargePieces() {
	count := 0
	m.Must(filepath.Walk(m.Path("."), func(file string, info fs.FileInfo, err error) error {
		isPiece := strings.Contains(file, "/files/") || strings.Contains(file, "/weir-files/uploads/")
		if err != nil || !isPiece || info.Size() < 1<<20 { // temporary files come and go
			return nil
		}
		content, err := os.ReadFile(file)
		m.Must(err)
		content[len(content)/2]++
		count++
		return os.WriteFile(file, content, 0o600)
	}))
	if count == 0 {
		m.Fatal("there is no large piece")
	}
}

func TestTwentyFreshRunnersSurviveTheLeader(t *testing.T) {
	testenv.ReleaseOnly(t)
	m, p := startMeteredCluster(t, local.Config{}, 50*time.Millisecond), newRandomProject(t)
	var builds []*exec.Cmd
	for range 21 {
		home, script := p.push()
		builds = append(builds, m.newBuild(home, "ci", script))
	}
	weirtest.MustRun(t, builds[0])
	leader, _ := m.FindLeader()
	before := m.sent.Sent()
	var runners sync.WaitGroup
	defer runners.Wait()
	for _, build := range builds[1:] {
		runners.Go(func() {
			if log, err := build.CombinedOutput(); err != nil {
				t.Errorf("a build failed: %v\n%s", err, log)
			}
		})
	}
	m.WaitUntil("the uploads to begin", func() bool { return m.sent.Sent() > before+1<<20 })
	leader.Process.Kill()
	runners.Wait()
	t.Logf("the first runner sent %d bytes, and the others %d", before, m.sent.Sent()-before)
}
