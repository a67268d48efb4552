//go:build linux

package processtest

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// testTimeout is how long anything that must happen may take on a slow machine.
const testTimeout = 60 * time.Second

// world is a cluster of real processes and its clients.
type world struct {
	weirtest.Fixture
	t       *testing.T
	ctx     context.Context
	shared  string // a directory that tests and builds may both write to
	ledger  *ledger
	nodes   map[string]*client.Client // for each node name, an admin client that knows only that node
	program string                    // path of the weir binary for client commands
}

// start starts a cluster, which is stopped when the test ends.
func start(t *testing.T, c local.Config) *world {
	t.Helper()
	return newWorld(t, weirtest.Start(t, c))
}

func newWorld(t *testing.T, f weirtest.Fixture) *world {
	t.Helper()
	w := &world{program: weirtest.Program(t), nodes: map[string]*client.Client{}}
	ctx, cancel := context.WithTimeout(context.Background(), 15*time.Minute)
	t.Cleanup(cancel)
	w.ctx, w.Fixture = ctx, f
	for _, n := range w.Nodes {
		w.nodes[n.Name] = w.Dial(w.Admin, n)
	}
	return w.forSubtest(t)
}

// withoutCluster returns a world that can only run commands.
func withoutCluster(t *testing.T) *world { return &world{Fixture: weirtest.Fixture{TB: t}, t: t} }

// forSubtest returns the same cluster for a subtest, with its own ledger and shared directory.
func (w *world) forSubtest(t *testing.T) *world {
	own := *w
	own.TB, own.t, own.shared = t, t, w.Path("shared-"+path.Base(t.Name()))
	own.Must(os.Mkdir(own.shared, 0o777))
	own.Must(os.Chmod(own.shared, 0o777))
	own.ledger = &ledger{w: &own, jobs: map[uint64]build{}}
	return &own
}

// withProgram returns the same world with a different weir binary for commands.
func (w *world) withProgram(program string) *world {
	own := *w
	own.program = program
	return &own
}

// adminFor returns an admin client that knows only one node.
func (w *world) adminFor(n *local.Node) *client.Client { return w.nodes[n.Name] }

// capabilityFor copies a capability file, restricted to some nodes, and returns the copy's path.
func (w *world) capabilityFor(file string, at ...*local.Node) string {
	w.t.Helper()
	c, err := capability.Load(file)
	w.Must(err)
	name := filepath.Base(file)
	for _, n := range at {
		name += "-" + n.Name
	}
	narrow := w.Path(name)
	w.Must(w.RestrictCapability(c, at...).Save(narrow))
	return narrow
}

// createPool makes a pool and returns the file of its worker capability.
func (w *world) createPool(name string, config *pb.PoolConfig) string {
	w.t.Helper()
	token := capability.NewToken()
	made, err := w.AdminClient.Admin().CreatePool(w.ctx, &pb.CreatePoolRequest{Name: name, Config: config, WorkerTokenSha256: client.TokenHash(token)})
	w.Must(err)
	return w.saveCapability(made.Worker, token, name+"-worker.cap")
}

// createClient makes a client and returns the file of its capability.
func (w *world) createClient(name string) string {
	w.t.Helper()
	token := capability.NewToken()
	made, err := w.AdminClient.Admin().AddClient(w.ctx, &pb.AddClientRequest{Name: name, Rate: proto.Float64(10), TokenSha256: client.TokenHash(token)})
	w.Must(err)
	return w.saveCapability(made, token, name+".cap")
}

// createCapability makes another capability and returns its file and its id.
func (w *world) createCapability(name string, req *pb.CreateCapabilityRequest) (file, id string) {
	w.t.Helper()
	token := capability.NewToken()
	req.TokenSha256 = client.TokenHash(token)
	made, err := w.AdminClient.Admin().CreateCapability(w.ctx, req)
	w.Must(err)
	return w.saveCapability(made, token, name+".cap"), made.Capability.Id
}

func (w *world) saveCapability(made *pb.NewCapability, token capability.Token, name string) string {
	w.t.Helper()
	c, err := client.Assemble(made, token)
	w.Must(err)
	file := w.Path(name)
	w.Must(c.Save(file))
	return file
}

// worker starts a worker and waits until it is connected.
func (w *world) worker(pool, name, capFile string, slots int, more ...string) *local.Process {
	w.t.Helper()
	p := w.startWorker(nil, pool, name, capFile, slots, more...)
	w.WaitForWorker(pool, name)
	return p
}

// startWorker starts a worker, and does not wait for it to connect. by is a prefix for its command
// line, or nil.
func (w *world) startWorker(by []string, pool, name, capFile string, slots int, more ...string) *local.Process {
	w.t.Helper()
	flags := []string{"--pool", pool, "--slots", fmt.Sprint(slots), "--log-level", "debug"}
	return w.StartHostWorker(by, name, capFile, append(flags, more...)...)
}

// waitForExit waits for a process to exit, and returns its exit code.
func (w *world) waitForExit(p *local.Process) int {
	w.t.Helper()
	select {
	case <-p.Done():
	case <-time.After(testTimeout):
		w.t.Fatalf("%s did not end within %v", p.Name, testTimeout)
	}
	return p.ExitCode()
}

func (w *world) workerState(pool, name string) string {
	k, err := w.FindWorker(pool, name)
	switch {
	case err != nil:
		return err.Error()
	case k == nil:
		return "unknown"
	}
	return k.State
}

// killNode ends a node with SIGKILL.
func (w *world) killNode(n *local.Node) {
	n.Process.Kill()
	n.Process = nil
}

// term returns a node's Raft term. It retries, because a busy node may not answer a status request
// in time.
func (w *world) term(n *local.Node) (term uint64) {
	w.t.Helper()
	w.WaitUntil("the term of "+n.Name, func() bool { term = w.NodeStatus(n).GetTerm(); return term > 0 })
	return term
}

func (w *world) job(id uint64) *pb.Job {
	w.t.Helper()
	j, err := w.AdminClient.Jobs().GetJob(w.ctx, &pb.GetJobRequest{Id: id})
	w.Must(err)
	return j
}

// awaitAttempt waits until a job's attempt is running.
func (w *world) awaitAttempt(id uint64, number int) *pb.Attempt {
	w.t.Helper()
	var a *pb.Attempt
	w.WaitUntil(fmt.Sprintf("attempt %d of job %d", number, id), func() bool {
		j := w.job(id)
		if len(j.Attempts) < number {
			return false
		}
		a = j.Attempts[number-1]
		return true
	})
	return a
}

// waitForJob waits for a job to finish.
func (w *world) waitForJob(id uint64) *pb.Job {
	w.t.Helper()
	var j *pb.Job
	w.WaitUntil(fmt.Sprintf("the end of job %d", id), func() bool {
		j = w.job(id)
		return j.State == pb.JobState_JOB_STATE_SETTLED
	})
	return j
}

// touch makes a file in the shared directory, for which a build waits.
func (w *world) touch(name string) {
	w.t.Helper()
	w.Must(os.WriteFile(filepath.Join(w.shared, name), nil, 0o666))
}

func (w *world) exists(name string) bool {
	_, err := os.Stat(filepath.Join(w.shared, name))
	return err == nil
}

// findProcesses returns the ids of this machine's processes whose command line contains text.
func findProcesses(text string) []int {
	var pids []int
	lines, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, file := range lines {
		if line, err := os.ReadFile(file); err == nil && bytes.Contains(line, []byte(text)) {
			var pid int
			fmt.Sscanf(file, "/proc/%d/", &pid)
			pids = append(pids, pid)
		}
	}
	return pids
}
