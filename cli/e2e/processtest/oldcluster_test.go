//go:build linux

package processtest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/network/freeport"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/gossipkey"
	"github.com/weirbuild/weir/proto/pb"
)

// The ids of the jobs that startOldCluster submits.
const (
	keptJob                   = "1"  // in the pool linux, with a log and an artifact
	expiredJob                = "2"  // in the pool "brief"; removed when it expires
	firstWaiting, lastWaiting = 3, 8 // in the pool queue, which has no worker; each with an upload and a secret
)

// startOldCluster starts a three-node cluster with a long history. The previous release has written
// several snapshots and compacted its log. A node has been replaced, all keys have been rotated,
// and the nodes have been upgraded. Some jobs and files have expired, and other jobs are waiting.
func startOldCluster(t *testing.T, store string) *runbook {
	r := startGossipingNodes(t, store, weirtest.ReleasedProgram(t))
	r.submitFirstJobs()
	r.growLogUntilCompacted()
	r.replaceNode(r.Nodes[2])
	r.rotateGossipKey()
	r.rotateCA()
	r.run("weir pool rotate-key queue --worker-cap queue.cap", "")
	r.upgradeNodes()
	r.passTime(40 * 24 * time.Hour)
	return r
}

// startGossipingNodes starts three nodes that run the given weir binary and use gossip. Their CA is
// in the directory tls.
func startGossipingNodes(t *testing.T, store, program string) *runbook {
	dir := weirtest.PublicDir(t)
	key := filepath.Join(dir, "tls", "gossip.key")
	gossip, err := freeport.Find("127.0.0.1")
	testenv.Must(t, errors.Join(err, os.Mkdir(filepath.Dir(key), 0o700), gossipkey.Create(key)))
	c := local.Config{
		Dir: dir, Binary: program, LogStore: store, Profile: "default",
		Flags: []string{"--snapshot-entries", "500"}, NodeFlags: map[string][]string{}, NodesBy: map[string][]string{},
	}
	for i := range 5 {
		host := fmt.Sprint("127.0.0.", i+1)
		c.Hosts = append(c.Hosts, host)
		c.NodeFlags[fmt.Sprint("n", i+1)] = []string{"--gossip-key-file", key, "--gossip-listen", strings.Replace(gossip, "127.0.0.1", host, 1)}
	}
	r := newRunbook(start(t, c).withProgram(program))
	r.Must(r.CA.Save(r.Path("tls/ca.pem"), r.Path("tls/ca-key.pem")))
	for i := range r.Nodes {
		r.issueCertificate(i)
	}
	r.here["n1.example.org:7000"] = r.Nodes[0].Address
	r.run("weir raft autopilot set --stable-after 1s", "1s")
	return r
}

func (r *runbook) submitFirstJobs() {
	r.run("weir pool create --worker-cap worker.cap linux", "worker.cap")
	r.run("weir pool set linux --keep-for 8760h --keep-files-for 8760h", "")
	r.run("weir pool create --worker-cap brief.cap brief", "brief.cap")
	r.run("weir pool create --worker-cap queue.cap queue", "queue.cap")
	r.run("weir client add ci --file ci.cap", "ci.cap")
	ci := r.Path("ci.cap")
	for _, pool := range []struct{ name, capFile string }{{"linux", "worker.cap"}, {"brief", "brief.cap"}} {
		worker := r.worker(pool.name, "first-"+pool.name, r.Path(pool.capFile), 1)
		r.ok(ci, "submit", "--pool", pool.name, "--artifact", "out", "--", "sh", "-c", "echo built; echo "+pool.name+" >out")
		r.Must(worker.Stop())
	}
	secret := filepath.Join(r.makeTree("echo hidden >token"), "token")
	for job := firstWaiting; job <= lastWaiting; job++ {
		r.ok(ci, "submit", "--pool", "queue", "--detach", "--upload", r.makeTree(fmt.Sprintf("echo input %d >in", job)), "--secret", "token:"+secret,
			"--", "sh", "-c", `cat in; wc -c <"$WEIR_SECRETS/token"`)
	}
}

// growLogUntilCompacted writes Raft log entries until every node has compacted its log.
func (r *runbook) growLogUntilCompacted() {
	for _, n := range r.Nodes {
		for !strings.Contains(nodeLog(n), "compacting logs") {
			for i := range 250 {
				_, err := r.AdminClient.Admin().SetClientRate(r.ctx, &pb.SetClientRateRequest{Name: "ci", Rate: float64(1 + i)})
				if err != nil { // expected during an election
					r.Must(r.ctx.Err())
				}
			}
		}
	}
}

// upgradeNodes upgrades one node to this build, downgrades it again, and then upgrades all nodes.
func (r *runbook) upgradeNodes() {
	install := func(program string, n *local.Node) {
		r.run("weir raft may-stop "+n.Name+" --votes-only --wait 10m", "build logs were not counted")
		r.Must(n.Process.Stop())
		r.Binary = program
		r.RestartNode(n)
	}
	released, current := r.program, weirtest.Program(r.t)
	r.program = current
	install(current, r.Nodes[0])
	install(released, r.Nodes[0])
	for _, n := range r.Nodes {
		install(current, n)
	}
	r.WaitUntil("the new feature level", func() bool { return r.NodeStatus(r.Nodes[0]).GetAgreedLevel() == fsm.FeatureLevel })
}

// passTime runs the nodes with their clocks ahead by d, until the job and the artifact in the pool
// "brief" have expired. Then it corrects the clocks and the cluster's time.
func (r *runbook) passTime(d time.Duration) {
	countPieces := func() (count int) {
		pieces, err := filepath.Glob(r.Path("n*/data/files/*/*"))
		r.Must(err)
		return len(pieces)
	}
	pieces, flags := countPieces(), r.Flags
	r.stopNodes()
	r.Binary, r.Flags = shiftedNodeProgram(r.t), slices.Concat(flags, []string{"--clock-shift", d.String()})
	r.startNodes()
	r.WaitUntil("a job to expire", func() bool { return r.weir(r.AdminFile, "job", "show", expiredJob).Code == 4 })
	r.WaitUntil("its artifact to be deleted", func() bool { return countPieces() < pieces })

	r.stopNodes()
	r.Binary, r.Flags = r.program, flags
	r.startNodes()
	r.WaitUntil("the time to be set back", func() bool { return r.startCommand("weir raft set-time").wait().Code == 0 })
}

// startNodes starts all nodes, and waits until they vote.
func (r *runbook) startNodes() {
	r.t.Helper()
	for i := range r.Nodes {
		r.Must(r.StartNode(i))
	}
	r.allReady()
}

// reloadAdmin makes the test's own clients use admin.cap as it is now.
func (r *runbook) reloadAdmin() {
	var err error
	r.Admin, err = capability.Load(r.AdminFile)
	r.Must(err)
	r.AdminClient.Close()
	r.AdminClient = r.Dial(r.Admin)
}

// checkNothingLost compares the jobs, logs and files with those of the old cluster.
func (r *runbook) checkNothingLost() {
	r.t.Helper()
	r.run("weir logs "+keptJob, "built\n")
	r.Must(os.RemoveAll(r.Path("download")))
	r.run("weir job download "+keptJob+" download", "")
	r.checkFileHolds(r.Path("download/out"), "linux\n")
	r.checkRefused(r.weir(r.AdminFile, "job", "show", expiredJob), 4, "removed")
	if list := r.run("weir jobs --pool queue", ""); strings.Count(list, "queued") != lastWaiting-firstWaiting+1 {
		r.t.Errorf("the waiting jobs are\n%s", list)
	}
}

// runWaitingJobs starts the first worker of the pool "queue", and checks the output of the jobs
// that were waiting there.
func (r *runbook) runWaitingJobs() {
	r.worker("queue", "late", r.Path("queue.cap"), 2)
	for job := firstWaiting; job <= lastWaiting; job++ {
		r.run(fmt.Sprint("weir logs -f ", job), fmt.Sprintf("input %d\n7\n", job))
	}
}
