//go:build linux

package cachetest

import (
	"fmt"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/internal/testenv"
)

// setting holds the parameters of one history, which is a random sequence of builds.
type setting struct {
	tool        tool
	jobs        int
	registry    string // address of the image registry; if empty, all jobs run on the host
	sharesPaths bool   // workers can have the same --work-dir, as on separate machines; needs root
}

// cluster is a node, two workers and a git server.
type cluster struct {
	weirtest.Fixture
	setting
	t       *testing.T
	workers [2]*worker
	started int // number of workers started so far, including replaced ones

	repository workingTree
	gitURL     string
	commits    map[revision]string
}

type worker struct {
	*local.Process
	ownDir string // the worker's work directory, at the path that the test sees
}

func startCluster(t *testing.T, s setting) *cluster {
	t.Helper()
	c := &cluster{Fixture: weirtest.Start(t, local.Config{Nodes: 1}), setting: s, t: t, commits: map[revision]string{}}
	c.RunAsAdmin("pool", "create", "p", "--worker-cap", "worker.cap", "--lease-ttl", "2m")
	c.RunAsAdmin("client", "add", "ci", "--file", "ci.cap")
	for i := range c.workers {
		c.startWorker(i, s.sharesPaths)
	}
	c.serveRepository()
	return c
}

// clientCommand returns a weir command that runs with the capability of the client "ci".
func (c *cluster) clientCommand(args ...string) *exec.Cmd {
	cmd := c.WeirCommand(c.Path("ci.cap"), args...)
	cmd.Env = append(cmd.Env, "WEIR_POOL=p")
	return cmd
}

func (c *cluster) runWeir(args ...string) string {
	c.t.Helper()
	return c.mustRun(c.clientCommand(args...))
}

func (c *cluster) mustRun(cmd *exec.Cmd) string {
	c.t.Helper()
	return strings.TrimSpace(weirtest.MustRun(c.t, cmd))
}

// startWorker starts a worker with empty caches. With atCommonPath, the worker's work directory is
// mounted at a fixed path, so that jobs on both workers can see the same path.
func (c *cluster) startWorker(i int, atCommonPath bool) {
	c.t.Helper()
	c.started++
	name, ownDir := fmt.Sprint("w", c.started), c.Path(fmt.Sprint("work-", i))
	testenv.Must(c.t, os.Mkdir(ownDir, 0o711))
	var startedBy []string
	workDir := ownDir
	if c.sharesPaths {
		if atCommonPath {
			workDir = c.Path("work")
			testenv.Must(c.t, os.MkdirAll(workDir, 0o711))
		}
		// Workers with one work directory also need separate directories for secrets.
		const script = `mount -t tmpfs none /dev/shm && mount --bind "$0" "$1" && shift && exec "$@"`
		startedBy = []string{"unshare", "--mount", "sh", "-c", script, ownDir, workDir}
	}
	flags := []string{"--pool", "p", "--slots", "2", "--label", "name=" + name, "--work-dir", workDir}
	if c.registry != "" {
		flags = append(flags, "--allow-sandbox")
	}
	c.workers[i] = &worker{c.StartHostWorker(startedBy, name, c.Path("worker.cap"), flags...), ownDir}
}

// replaceWorker lets a worker save its caches and exit, and starts a new one in its place.
func (c *cluster) replaceWorker(i int, atCommonPath bool) {
	c.t.Helper()
	old := c.workers[i]
	testenv.Must(c.t, old.Signal(syscall.SIGTERM))
	testenv.WaitUntil(c.t, old.Name+" to exit", old.hasExited)
	testenv.Must(c.t, os.RemoveAll(old.ownDir))
	testenv.Must(c.t, os.RemoveAll(filepath.Join(c.WorkerDir(old.Name), "state")))
	c.startWorker(i, atCommonPath)
}

func (w *worker) hasExited() bool { return syncs.IsClosed(w.Done()) }

func (c *cluster) serveRepository() {
	c.t.Helper()
	c.repository.dir = c.Path("repository")
	testenv.Must(c.t, os.Mkdir(c.repository.dir, 0o755))
	c.runGit("init", "--quiet")
	server := httptest.NewServer(weirtest.GitHandler(c.t, c.repository.dir))
	c.t.Cleanup(server.Close)
	c.gitURL = server.URL + "/.git"
}

func (c *cluster) runGit(args ...string) string {
	c.t.Helper()
	return weirtest.RunGit(c.t, c.repository.dir, args...)
}

// commitRevision returns the git commit for a revision of the project. It creates the commit on
// first use.
func (c *cluster) commitRevision(r revision) string {
	c.t.Helper()
	if c.commits[r] == "" {
		c.repository.updateFiles(c.t, r.listFiles(c.tool))
		c.runGit("add", "--all")
		c.runGit("commit", "--quiet", "--message", r.String())
		c.commits[r] = c.runGit("rev-parse", "HEAD")
	}
	return c.commits[r]
}
