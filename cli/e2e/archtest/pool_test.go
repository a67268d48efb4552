//go:build linux && !quick

package archtest

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/cli/internal/local/weirtest"
)

func TestMain(m *testing.M) { os.Exit(weirtest.Main(m)) }

// pool is a cluster with one node, and with one worker in the pool p.
type pool struct{ weirtest.Fixture }

// startPool starts a pool whose worker and client are the given program.
func startPool(t *testing.T, program string, workerFlags ...string) pool {
	p := pool{weirtest.Start(t, local.Config{Nodes: 1})}
	p.Binary = program
	p.RunAsAdmin("pool", "create", "p", "--lease-ttl", "5m", "--worker-cap", "worker.cap")
	p.RunAsAdmin("client", "add", "ci", "--file", "ci.cap")
	p.StartHostWorker(nil, "w", p.Path("worker.cap"), workerFlags...)
	p.WaitForWorker("p", "w")
	return p
}

// checkCommand runs weir as the client, and checks its exit code and a part of its output.
func (p pool) checkCommand(code int, part string, args ...string) {
	p.Helper()
	p.Log("weir", strings.Join(args, " ")) // shows progress, since an emulated job takes many seconds
	r := weirtest.Run(p, p.WeirCommand(p.Path("ci.cap"), args...))
	if r.Code != code || !strings.Contains(r.Out+r.Err, part) {
		p.Errorf("weir %q: exit code %d; want %d and %q\n%s%s", args, r.Code, code, part, r.Out, r.Err)
	}
}

// checkJob is checkCommand for a job. flags are separated by spaces, and script may be empty.
func (p pool) checkJob(code int, part, flags, script string) {
	p.Helper()
	args := slices.Concat([]string{"submit", "--pool", "p", "--wait-limit", "3m"}, strings.Fields(flags))
	if script != "" {
		args = append(args, "--", "sh", "-ec", script)
	}
	p.checkCommand(code, part, args...)
}
