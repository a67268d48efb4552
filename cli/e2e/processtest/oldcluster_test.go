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
	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/freeport"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/gossipkey"
	"github.com/weirbuild/weir/proto/pb"
)

// The jobs of an old cluster.
const (
	keptJob                   = "1"  // in the pool linux, with a log and an artifact
	expiredJob                = "2"  // in the pool brief
	firstWaiting, lastWaiting = 3, 8 // in the pool queue, which has no worker; each with an upload and a secret
)

// startOldCluster starts three nodes that have lived. The previous release has written several snapshots and compacted
// its log. A node has been replaced, all keys rotated and the nodes upgraded. Jobs and files have expired, and others wait.
func startOldCluster(t *testing.T, store string) *runbook {
	r := startGossipingNodes(t, store, releasedProgram(t, previousRelease))
	r.submitFirstJobs()
	r.growLogUntilCompacted()
	r.replaceNode(r.cluster.Nodes[2])
	r.rotateGossipKey()
	r.rotateCA()
	r.run("weir pool rotate-key queue --worker-cap queue.cap", "")
	r.upgradeNodes()
	r.passTime(40 * 24 * time.Hour)
	return r
}

// startGossipingNodes starts three nodes of a program, with their CA in the directory tls.
func startGossipingNodes(t *testing.T, store, program string) *runbook {
	dir := publicDir(t)
	key := filepath.Join(dir, "tls", "gossip.key")
	gossip, err := freeport.Find("127.0.0.1")
	if err := errors.Join(err, os.Mkdir(filepath.Dir(key), 0o700), gossipkey.Create(key)); err != nil {
		t.Fatal(err)
	}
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
	r.must(r.cluster.CA.Save(r.path("tls/ca.pem"), r.path("tls/ca-key.pem")))
	for i := range r.cluster.Nodes {
		r.issueCertificate(i)
	}
	r.here["n1.example.org:7000"] = r.cluster.Nodes[0].Address
	r.run("weir raft autopilot set --stable-after 1s", "1s")
	return r
}

func (r *runbook) submitFirstJobs() {
	r.run("weir pool create --worker-cap worker.cap linux", "worker.cap")
	r.run("weir pool set linux --keep-for 8760h --keep-files-for 8760h", "")
	r.run("weir pool create --worker-cap brief.cap brief", "brief.cap")
	r.run("weir pool create --worker-cap queue.cap queue", "queue.cap")
	r.run("weir client add ci --file ci.cap", "ci.cap")
	ci := r.path("ci.cap")
	for _, pool := range []struct{ name, capFile string }{{"linux", "worker.cap"}, {"brief", "brief.cap"}} {
		worker := r.worker(pool.name, "first-"+pool.name, r.path(pool.capFile), 1)
		r.ok(ci, "submit", "--pool", pool.name, "--artifact", "out", "--", "sh", "-c", "echo built; echo "+pool.name+" >out")
		r.must(worker.Stop())
	}
	secret := filepath.Join(r.makeTree("echo hidden >token"), "token")
	for job := firstWaiting; job <= lastWaiting; job++ {
		r.ok(ci, "submit", "--pool", "queue", "--detach", "--upload", r.makeTree(fmt.Sprintf("echo input %d >in", job)), "--secret", "token:"+secret,
			"--", "sh", "-c", `cat in; wc -c <"$WEIR_SECRETS/token"`)
	}
}

// growLogUntilCompacted makes more entries than a node keeps behind its snapshot.
func (r *runbook) growLogUntilCompacted() {
	for _, n := range r.cluster.Nodes {
		for !strings.Contains(nodeLog(n), "compacting logs") {
			for i := range 250 {
				_, err := r.admin.Admin().SetClientRate(r.ctx, &pb.SetClientRateRequest{Name: "ci", Rate: float64(1 + i)})
				if err != nil { // as in an election
					r.must(r.ctx.Err())
				}
			}
		}
	}
}

// upgradeNodes puts this build on one node, goes back there, and then upgrades all.
func (r *runbook) upgradeNodes() {
	install := func(program string, n *local.Node) {
		r.run("weir raft may-stop "+n.Name+" --votes-only --wait 10m", "build logs were not counted")
		r.must(n.Process.Stop())
		r.cluster.Binary = program
		r.restartNode(n)
	}
	released := r.program
	r.program = binary
	install(binary, r.cluster.Nodes[0])
	install(released, r.cluster.Nodes[0])
	for _, n := range r.cluster.Nodes {
		install(binary, n)
	}
	r.waitUntil("the new feature level", func() bool { return r.status(r.cluster.Nodes[0]).GetAgreedLevel() == fsm.FeatureLevel })
}

// passTime runs the nodes with clocks that are ahead until the pool brief has lost its job and its artifact.
// Then it corrects the clocks and the cluster's time.
func (r *runbook) passTime(d time.Duration) {
	countPieces := func() (count int) {
		pieces, err := filepath.Glob(r.path("n*/data/files/*/*"))
		r.must(err)
		return len(pieces)
	}
	pieces, flags := countPieces(), r.cluster.Flags
	r.stopNodes()
	r.cluster.Binary, r.cluster.Flags = shiftedNodeProgram(r.t), slices.Concat(flags, []string{"--clock-shift", d.String()})
	r.startNodes()
	r.waitUntil("a job to expire", func() bool { return r.weir(r.adminAt, "job", "show", expiredJob).code == 4 })
	r.waitUntil("its artifact to be deleted", func() bool { return countPieces() < pieces })

	r.stopNodes()
	r.cluster.Binary, r.cluster.Flags = binary, flags
	r.startNodes()
	r.waitUntil("the time to be set back", func() bool { return r.startCommand("weir raft set-time").wait().code == 0 })
}

// startNodes starts all nodes, and waits until they vote.
func (r *runbook) startNodes() {
	r.t.Helper()
	for i := range r.cluster.Nodes {
		r.must(r.cluster.StartNode(i))
	}
	r.allReady()
}

// reloadAdmin makes the test's own clients use admin.cap as it is now.
func (r *runbook) reloadAdmin() {
	var err error
	r.cluster.Admin, err = capability.Load(r.adminAt)
	r.must(err)
	r.admin.Close()
	r.admin = r.dial(r.cluster.Admin)
}

// checkNothingLost compares the jobs, logs and files with those of the old cluster.
func (r *runbook) checkNothingLost() {
	r.t.Helper()
	r.run("weir logs "+keptJob, "built\n")
	r.must(os.RemoveAll(r.path("download")))
	r.run("weir job download "+keptJob+" download", "")
	r.checkFileHolds(r.path("download/out"), "linux\n")
	r.checkRefused(r.weir(r.adminAt, "job", "show", expiredJob), 4, "removed")
	if list := r.run("weir jobs --pool queue", ""); strings.Count(list, "queued") != lastWaiting-firstWaiting+1 {
		r.t.Errorf("the waiting jobs are\n%s", list)
	}
}

// runWaitingJobs gives the pool queue its first worker.
func (r *runbook) runWaitingJobs() {
	r.worker("queue", "late", r.path("queue.cap"), 2)
	for job := firstWaiting; job <= lastWaiting; job++ {
		r.run(fmt.Sprint("weir logs -f ", job), fmt.Sprintf("input %d\n7\n", job))
	}
}
