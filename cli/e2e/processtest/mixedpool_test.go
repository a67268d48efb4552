//go:build linux

package processtest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/cli/internal/ocluster/oclustertest"
	"github.com/weirbuild/weir/internal/testenv"
)

// OCluster's workers lack these features, but never get a job that needs them.
func TestRunKeepsItsFeaturesBesideWorkerOfOCluster(t *testing.T) {
	testenv.Slow(t, "runs a cluster and a gateway as processes")
	t.Parallel()
	c := startGatewayCluster(t, local.Config{Nodes: 1})
	oclustertest.StartGateway(&c.Fixture, []string{weirtest.Program(t)}, "g1", c.ports[0])
	c.startWorker()
	c.StartHostWorker(nil, "w1", c.Path("worker.cap"))
	c.WaitForWorker("p", "o1")
	c.WaitForWorker("p", "w1")

	project := t.TempDir()
	c.Must(os.WriteFile(filepath.Join(project, ".weir.yaml"), []byte("pool: p\nprepare: echo by-prepare >prepared\n"), 0o666))
	weirtest.RunGit(t, project, "init", "-q", "-b", "main")
	weirtest.RunGit(t, project, "add", ".")
	weirtest.RunGit(t, project, "commit", "-qm", "the-only-commit")
	runFor := func(branch, script string) string {
		cmd := c.WeirCommand(c.Path("ci.cap"), "run", "--cache", "out", "--cache-branch", "main", "--", "sh", "-ec", script)
		cmd.Dir = project
		cmd.Env = append(cmd.Env, "GITLAB_CI=true", "CI_COMMIT_BRANCH="+branch, "CI_PIPELINE_SOURCE=push")
		return weirtest.MustRun(t, cmd)
	}

	runFor("main", "echo from-main >out/built")
	said := runFor("topic", "git log --format=%s; cat prepared out/built")
	for _, want := range []string{"the-only-commit\n", "by-prepare\n", "from-main\n"} {
		if !strings.Contains(said, want) {
			t.Errorf("the job has not printed %q:\n%s", want, said)
		}
	}
}
