//go:build linux

package chaostest

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/network/dial/dialtest"
	"github.com/weirbuild/weir/internal/s3/s3test"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/testsupport/dockertest"
)

// testTimeout is the longest that any expected event may take on a slow machine.
const testTimeout = 5 * time.Minute

// The default hosts, which placeHosts replaces for other layouts. Clients run in the test's own
// process.
var (
	nodes        = []string{"n1", "n2", "n3"}
	workers      = []string{"w1", "w2"}
	otherWorkers []string // those outside the pool p
	address      = map[string]string{"clients": "192.0.2.1", "n1": "192.0.2.11", "n2": "192.0.2.12", "n3": "192.0.2.13", "w1": "192.0.2.21", "w2": "192.0.2.22"}
)

// world is a cluster and its workers.
type world struct {
	weirtest.Fixture
	t        *testing.T
	workers  map[string]*local.Process
	direct   map[string]*client.Client // for each node, a client that connects only to that node
	failures atomic.Int64

	nameServers   []*dialtest.NameServer
	abandonedLogs []string // logs that a follower abandoned during an outage

	wan           *wan                 // nil if the layout has only one site
	balancer      *balancer            // nil unless isCrowded
	gateways      *gateways            // nil unless hasGateways
	buildKit      *dockertest.BuildKit // nil unless isSoak
	hasLargeState bool                 // see padState

	// These fields are used only by moreFaults.
	disks     map[string]*disk // each host's disk, by host name
	clocks    map[string]*atomic.Int64
	gossipKey string // id of the current gossip key
	bucket    s3test.Fake
	bucketURL string
	flipped   map[string]bool // names of the pieces that flipBits has corrupted
	wipedOut  map[string]bool // names of the pieces whose only copy wipeNode has deleted
	powerCuts int             // number of power cuts, counting each host separately
	lossyCuts int             // number of power cuts that lost the unsynced control file

	// Faults whose expected effects the final checks must not count as violations.
	deaths    []death
	blackouts []blackout
	stopped   map[uint64]bool // jobs whose first attempt ran during a restore
	forgotten map[uint64]bool // jobs submitted between a snapshot and its restore
}

// death is a period in which the cluster considered a worker dead.
type death struct {
	worker   string
	from, to time.Time
	diskLost bool
	powerCut bool
}

// prepareWorld makes the hosts and their network, and returns the configuration of a cluster on them.
func prepareWorld(t *testing.T) (*world, local.Config) {
	w := &world{Fixture: weirtest.Fixture{TB: t}, t: t, workers: map[string]*local.Process{}, direct: map[string]*client.Client{},
		disks: map[string]*disk{}, clocks: map[string]*atomic.Int64{}, stopped: map[uint64]bool{}, forgotten: map[uint64]bool{},
		flipped: map[string]bool{}, wipedOut: map[string]bool{}}
	dir, err := os.MkdirTemp("", "weir-chaostest-")
	w.Must(errors.Join(err, os.Chmod(dir, 0o755), os.Mkdir(dir+"/account", 0o777), os.Chmod(dir+"/account", 0o777)))
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the logs of all processes are in %s", dir)
		} else {
			w.Must(os.RemoveAll(dir))
		}
	})
	w.makeNetwork()
	w.startNameServers(dir)
	c := local.Config{Dir: dir, Nodes: len(nodes), Binary: os.Getenv(programEnv), Profile: "default", Proxy: advertiseByName, NodesBy: map[string][]string{},
		Flags: []string{"--snapshot-entries", "500"}, NodeFlags: map[string][]string{"n3": {"--log-store", "wal"}}}
	for _, n := range nodes {
		c.Hosts, c.NodesBy[n] = append(c.Hosts, hostName(n)), hostCommand(n)
	}
	if isAcrossSites() {
		w.prepareSites(&c)
	}
	return w, c
}

func (w *world) startNodes(c local.Config) {
	w.Fixture = weirtest.Start(w.t, c)
	w.AdminClient = w.dial(testTimeout, w.Addresses()...)
	for _, n := range w.Nodes {
		w.direct[n.Name] = w.dial(testTimeout, n.Address)
	}
}

func startWorld(t *testing.T) *world {
	w, c := prepareWorld(t)
	if isCrowded() {
		c.AlsoHosts = []string{balancerHost}
	}
	if !hasMoreFaults() {
		for _, n := range nodes {
			w.mountTmpfs(filepath.Join(c.Dir, n, "data"))
		}
		// Set a fixed budget. The default depends on the disk's size, and the test shrinks its
		// tmpfs, which never happens to a real disk.
		c.Flags = append(c.Flags, "--files-budget", "1GiB")
	} else {
		w.prepareMoreFaults(&c)
	}
	w.startNodes(c)
	if hasMoreFaults() {
		w.startBucket()
	}
	w.runWeirUntilDone("pool create p --attempts 10 --keep-jobs 1000000 --worker-cap worker.cap")
	w.runWeirUntilDone("client add ci --rate 10 --file ci.cap")
	if isAcrossSites() {
		w.runWeirUntilDone(fmt.Sprint("raft autopilot set --stable-after ", stableAfter))
	}
	w.Binary = os.Getenv(programEnv)
	if isCrowded() {
		w.startCrowd()
	}
	for _, name := range workers {
		w.startWorker(name)
	}
	w.waitUntilHealthy()
	return w
}

func (w *world) prepareMoreFaults(c *local.Config) {
	c.Binary = releasedProgram()
	w.gossipKey = w.newGossipKey(c.Dir)
	w.copyGossipKey(c.Dir)
	for _, n := range nodes {
		clock := filepath.Join(c.Dir, n, "clock")
		w.disks[n], w.clocks[n] = w.makeDisk(filepath.Join(c.Dir, n, "data"), 0o700), w.makeClock(clock)
		c.NodesBy[n] = append(hostCommand(n), "env", clockEnv+"="+clock)
	}
	for _, name := range workers {
		w.Must(os.Mkdir(filepath.Join(c.Dir, name), 0o755))
		w.disks[name] = w.makeDisk(filepath.Join(c.Dir, name, "disk"), 0o755)
	}
	// In half of the runs two nodes use the wal log store, so that an entry can be committed on wal
	// stores alone.
	if *seed%2 == 0 {
		c.NodeFlags["n2"] = c.NodeFlags["n3"]
	}
}

func (w *world) makeNetwork() {
	w.Must(errors.Join(os.MkdirAll("/run/netns", 0o755), syscall.Mount("weir", "/run/netns", "tmpfs", 0, "")))
	// Allow binding to other hosts' addresses, so that this process can check whether the nodes'
	// ports are free.
	w.Must(os.WriteFile("/proc/sys/net/ipv4/ip_nonlocal_bind", []byte("1"), 0))
	w.runShell("ip link set lo up; ip link add lan type bridge; ip address add %s/24 dev lan; ip link set lan up", address["clients"])
	for _, host := range slices.Concat(nodes, workers, gatewayHosts, otherWorkers, serverHosts) {
		w.runShell(`ip netns add %[1]s; ip link add %[1]s type veth peer name eth0 netns %[1]s; ip link set %[1]s master lan up
			ip -n %[1]s address add %[2]s/24 dev eth0; ip -n %[1]s link set eth0 up; ip -n %[1]s link set lo up`, host, address[host])
	}
}

// hostCommand returns the prefix that runs a command on a host.
func hostCommand(host string) []string { return []string{"nsenter", "--net=/run/netns/" + host} }

// fail marks the test as failed. Fault injection continues until shouldAbort reports true.
func (w *world) fail(format string, args ...any) {
	w.t.Helper()
	w.failures.Add(1)
	w.t.Errorf(format, args...)
}

func (w *world) shouldAbort() bool { return w.failures.Load() >= 50 || (isShortRun() && w.t.Failed()) }

func (w *world) runShell(format string, args ...any) {
	w.t.Helper()
	weirtest.MustRun(w.t, exec.Command("sh", "-ec", fmt.Sprintf(format, args...)))
}

// runWeirUntilDone repeats an operator's command until it succeeds or prints one of the texts in done.
func (w *world) runWeirUntilDone(line string, done ...string) {
	w.t.Helper()
	w.waitFor(func() error { return w.tryWeir(line, done...) })
}

func (w *world) tryWeir(line string, done ...string) error {
	c := exec.Command(w.Binary, append(strings.Fields(line), "--connect", "admin.cap")...)
	c.Dir = w.Dir
	c.Env = append(c.Environ(), "XDG_CACHE_HOME="+w.Path("user-cache")) // a restore saves the earlier state there
	said, err := c.CombinedOutput()
	if err != nil && !slices.ContainsFunc(done, func(text string) bool { return strings.Contains(string(said), text) }) {
		return fmt.Errorf("weir %s: %w: %s", line, err, said)
	}
	return nil
}

// waitFor waits for a check to pass.
func (w *world) waitFor(check func() error) {
	w.t.Helper()
	for begun, tick := time.Now(), time.Tick(100*time.Millisecond); ; <-tick {
		err := check()
		if err == nil {
			return
		}
		if time.Since(begun) > testTimeout {
			w.t.Fatalf("after %v: %v", testTimeout, err)
		}
	}
}

// waitUntilHealthy waits for all nodes and workers, as an operator would before touching the next machine.
func (w *world) waitUntilHealthy() {
	w.t.Helper()
	w.waitFor(w.checkHealth)
}

func (w *world) checkHealth() error {
	for _, r := range w.AdminClient.Survey(w.t.Context()) {
		if !r.Status.GetReady() {
			return fmt.Errorf("the node at %s is not ready: %s, %v", r.Address, r.Status.GetWhy(), r.Err)
		}
	}
	if isCrowded() {
		return errors.Join(w.checkWorkers(), w.checkCrowd())
	}
	return w.checkWorkers()
}

func (w *world) checkWorkers() error {
	list, err := w.AdminClient.Admin().ListWorkers(w.t.Context(), &pb.ListWorkersRequest{Pool: "p"})
	if all := list.GetWorkers(); len(all) != len(workers) || slices.ContainsFunc(all, func(k *pb.Worker) bool { return !k.Connected }) {
		return fmt.Errorf("not all workers are connected: %v, %v", all, err)
	}
	return nil
}

func (w *world) dial(retryFor time.Duration, addresses ...string) *client.Client {
	c, err := w.Admin.At(addresses, w.Admin.Pins())
	w.Must(err)
	cl, err := client.New(c, client.Options{RetryFor: retryFor, FixedAddresses: len(addresses) == 1})
	w.Must(err)
	w.t.Cleanup(func() { cl.Close() })
	return cl
}

func (w *world) status(n *local.Node) (status *pb.NodeStatus) {
	w.waitFor(func() error {
		r := w.direct[n.Name].Survey(w.t.Context())[0]
		status = r.Status
		return r.Err
	})
	return status
}

func (w *world) stopNode(n *local.Node) {
	w.Must(n.Process.Signal(syscall.SIGTERM))
	w.exitCode(n.Process)
}

func (w *world) exitCode(p *local.Process) int {
	select {
	case <-p.Done():
	case <-time.After(testTimeout):
		w.t.Fatalf("%s has not exited after %v", p.Name, testTimeout)
	}
	return p.ExitCode()
}

func (w *world) startNode(n *local.Node) { w.Must(w.StartNode(slices.Index(w.Nodes, n))) }

func (w *world) startWorker(name string) {
	if isSoak() {
		w.startSoakWorker(name)
		return
	}
	capFile := "worker.cap"
	if isCrowded() && name == hiddenWorker {
		capFile = "balanced.cap"
	}
	w.workers[name] = w.StartHostWorker(w.bootCommand(name), name, w.Path(capFile), "--pool", "p", "--slots", "4",
		"--state-dir", filepath.Join(w.WorkerDir(name), "disk", "state"), "--label", "host="+name, "--min-free", "0", "--log-level", "debug")
}
