//go:build linux

package weirtest

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// hangTimeout limits commands and waits that would otherwise hang for ever. It is long enough for a
// job that builds weir.
const hangTimeout = 14 * time.Minute

// Fixture is a test and its cluster. A subtest uses a copy with its own TB.
type Fixture struct {
	testing.TB
	*local.Cluster
	AdminClient *client.Client
	AdminFile   string // path of the admin capability
}

// Start starts a cluster, which stops when the test ends. By default it runs the binary from
// Program in a directory from PublicDir, with the profile wan, whose timeouts are so long that a busy
// machine causes no election.
func Start(t testing.TB, c local.Config) Fixture {
	t.Helper()
	if c.Binary == "" {
		c.Binary = Program(t)
	}
	if c.Dir == "" {
		c.Dir = PublicDir(t)
	}
	c.Profile = cmp.Or(c.Profile, "wan")
	cluster, err := local.Start(t.Context(), c)
	testenv.Must(t, err)
	return Adopt(t, cluster)
}

// Adopt returns the fixture of a cluster that the caller has made. The cluster stops when the test ends.
func Adopt(t testing.TB, cluster *local.Cluster) Fixture {
	t.Helper()
	f := Fixture{TB: t, Cluster: cluster, AdminFile: filepath.Join(cluster.Dir, "admin.cap")}
	t.Cleanup(f.stop)
	f.AdminClient = f.Dial(cluster.Admin)
	return f
}

func (f *Fixture) stop() {
	if f.Failed() {
		f.printLogs()
	}
	f.ResumeNodes() // a stopped process would not see SIGTERM
	f.Must(f.Close())
}

// ResumeNodes undoes SIGSTOP.
func (f *Fixture) ResumeNodes() {
	for _, n := range f.Nodes {
		if n.Process != nil {
			_ = n.Process.Signal(syscall.SIGCONT) // fails if the process has already ended
		}
	}
}

// printLogs prints the end of every process's log.
func (f *Fixture) printLogs() {
	files, _ := filepath.Glob(f.Path("*", "log"))
	for _, file := range files {
		text, _ := os.ReadFile(file) // if one log is unreadable, still print the others
		lines := strings.Split(strings.TrimSpace(string(text)), "\n")
		fmt.Fprintf(f.Output(), "the end of %s:\n%s\n", file, strings.Join(lines[max(0, len(lines)-60):], "\n"))
	}
}

// Must ends the test if err is not nil.
func (f *Fixture) Must(err error) {
	f.Helper()
	testenv.Must(f.TB, err)
}

// WaitUntil waits for a condition, and returns how long that took.
func (f *Fixture) WaitUntil(what string, isTrue func() bool) time.Duration {
	f.Helper()
	return testenv.WaitUntil(f.TB, what, isTrue)
}

// Path returns a path in the cluster's directory.
func (f *Fixture) Path(name ...string) string { return filepath.Join(f.Dir, filepath.Join(name...)) }

// WeirCommand returns a command that runs in the cluster's directory, with the capability in a file.
func (f *Fixture) WeirCommand(capFile string, args ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(f.Context(), hangTimeout)
	f.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, f.Binary, args...)
	cmd.Dir = f.Dir
	cmd.Env = append(os.Environ(), "WEIR_CAPABILITY="+capFile, "XDG_CACHE_HOME="+f.Path("user-cache"))
	return cmd
}

// RunAsAdmin runs a weir command that must succeed, and returns its standard output.
func (f *Fixture) RunAsAdmin(args ...string) string {
	f.Helper()
	return MustRun(f.TB, f.WeirCommand(f.AdminFile, args...))
}

// Dial returns a client that knows only the nodes in at, or all nodes if at is empty.
func (f *Fixture) Dial(with capability.Capability, at ...*local.Node) *client.Client {
	f.Helper()
	if len(at) > 0 {
		with = f.RestrictCapability(with, at...)
	}
	cl, err := client.New(with, client.Options{RetryFor: time.Minute, FixedAddresses: len(at) > 0})
	f.Must(err)
	f.Cleanup(func() { cl.Close() })
	return cl
}

// DialFile returns a client for the capability in a file.
func (f *Fixture) DialFile(file string) *client.Client {
	f.Helper()
	c, err := capability.Load(file)
	f.Must(err)
	return f.Dial(c)
}

// RestrictCapability returns a capability with the addresses of some nodes only.
func (f *Fixture) RestrictCapability(c capability.Capability, at ...*local.Node) capability.Capability {
	f.Helper()
	var addresses []string
	for _, n := range at {
		addresses = append(addresses, n.Address)
	}
	restricted, err := capability.New(c.Token(), addresses, c.Pins())
	f.Must(err)
	return restricted
}

// FindLeader waits for a leader, and returns it and the other nodes.
func (f *Fixture) FindLeader() (leader *local.Node, others []*local.Node) {
	f.Helper()
	ctx, cancel := context.WithTimeout(f.Context(), hangTimeout)
	defer cancel()
	leader, err := f.Leader(ctx, f.AdminClient)
	f.Must(err)
	return leader, slices.DeleteFunc(slices.Clone(f.Nodes), func(n *local.Node) bool { return n == leader })
}

// NodeStatus returns a node's status, or nil if the node does not answer.
func (f *Fixture) NodeStatus(n *local.Node) *pb.NodeStatus {
	for _, r := range f.AdminClient.Survey(f.Context()) {
		if r.Address == n.Address {
			return r.Status
		}
	}
	return nil
}

// RestartNode starts a node that is down, and waits until it is ready.
func (f *Fixture) RestartNode(n *local.Node) {
	f.Helper()
	f.Must(f.StartNode(slices.Index(f.Nodes, n)))
	f.WaitUntil("node "+n.Name+" to be ready", func() bool { return f.NodeStatus(n).GetReady() })
}

// StartHostWorker starts a worker that runs commands on its host, as the user nobody if the test
// runs as root. It does not wait for the worker to connect. For by, see StartWorkerBy.
// Unless the flags isolate them, its jobs share /tmp with the test.
func (f *Fixture) StartHostWorker(by []string, name, capFile string, flags ...string) *local.Process {
	f.Helper()
	all := []string{"--allow-command"}
	if os.Geteuid() == 0 {
		all = append(all, "--job-user", "nobody")
	}
	if !slices.Contains(flags, "--teams") && !slices.Contains(flags, "--isolate") {
		all = append(all, "--isolate=false")
	}
	p, err := f.StartWorkerBy(by, name, capFile, append(all, flags...)...)
	f.Must(err)
	return p
}

// FindWorker returns the named worker, or nil if the cluster does not know it.
func (f *Fixture) FindWorker(pool, name string) (*pb.Worker, error) {
	list, err := f.AdminClient.Admin().ListWorkers(f.Context(), &pb.ListWorkersRequest{Pool: pool})
	for _, w := range list.GetWorkers() {
		if w.Name == name {
			return w, nil
		}
	}
	return nil, err
}

// WaitForWorker waits until a worker is ready.
func (f *Fixture) WaitForWorker(pool, name string) {
	f.Helper()
	f.WaitUntil("worker "+name+" to be ready", func() bool {
		w, _ := f.FindWorker(pool, name)
		return w.GetState() == statename.WorkerReady
	})
}
