//go:build linux

package processtest

import (
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler"
)

// TestNetwork tests workers that lose network contact with the cluster. Leases last as long as in
// the default profile.
func TestNetwork(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	t.Parallel()
	wire := newWire(t)
	w := start(t, local.Config{Host: wire.outer})
	w.createClient("tests")
	t.Run("cut", func(t *testing.T) { testShortCut(w.forSubtest(t), wire) })
	t.Run("leader", func(t *testing.T) { testLeaderOutOfReach(w.forSubtest(t), wire) })
}

// defaultLeases returns a pool configuration with the lease TTL of the default profile.
func defaultLeases() *pb.PoolConfig {
	return &pb.PoolConfig{LeaseTtlMs: scheduler.DefaultLeaseTTL(raftnode.Default).Milliseconds()}
}

// cutTime is the length of a network outage that must not restart any build.
const cutTime = 5 * time.Second

// All packets of a worker are lost for five seconds. Its builds continue: one that finishes meanwhile is
// reported afterwards, a longer one is unaffected, and a followed log has no gaps or repeats.
func testShortCut(w *world, wire *wire) {
	capFile := w.createPool("cut", defaultLeases())
	worker := w.startWorker(wire.nsenterArgs(), "cut", "far", capFile, 4)
	w.WaitUntil("the worker to be ready", func() bool { return w.workerState("cut", "far") == "ready" })
	ci := w.DialFile(w.createClient("ci"))
	short, err := w.ledger.submit(w.ctx, ci, "cut", build{name: "short", lines: 100})
	w.Must(err)
	long, err := w.ledger.submit(w.ctx, ci, "cut", build{name: "long", lines: 20_000})
	w.Must(err)
	waiting := w.gatedJob("cut", "waiting")
	w.WaitUntil("all builds", func() bool { return w.isJobAlive("waiting") && w.exists("ran") && len(w.ledger.countRuns()) == 2 })
	follower := w.startWeir(w.AdminFile, "logs", "-f", fmt.Sprint(long))
	w.WaitUntil("the log's first half", func() bool { return follower.out.Contains("long line 10000\n") })

	begun := time.Now()
	wire.cut()
	w.touch("short")
	w.WaitUntil("the short build to end behind the cut", func() bool { return w.ledger.countRuns()[fmt.Sprint(short, " 1 ends")] == 1 })
	w.WaitUntil("five seconds", func() bool { return time.Since(begun) >= cutTime })
	lost := wire.droppedPackets()
	if j := w.job(short); lost == 0 || j.State != pb.JobState_JOB_STATE_RUNNING {
		w.t.Errorf("%d packets were dropped, and the job that ended behind the cut: %v", lost, j)
	}
	wire.restore()
	mended := time.Now()
	w.waitForJob(short)
	w.t.Logf("the wire was cut for %v (%d packets dropped); the result of a build that ended meanwhile came %v after that",
		mended.Sub(begun).Round(time.Millisecond), lost, time.Since(mended).Round(time.Millisecond))
	w.touch("long")
	w.touch("waiting-1")
	if j := w.waitForJob(waiting); len(j.Attempts) != 1 || j.Outcome.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED {
		w.t.Errorf("the job that waited: %v", j)
	}
	if extra := w.ledger.verify(); extra != 0 {
		w.t.Errorf("%d attempts were repeated", extra)
	}
	if a := follower.wait(); a.Code != 0 || a.Out != (build{name: "long", lines: 20_000}).log("far") {
		w.t.Errorf("who followed the long build's log: exit code %d, %d bytes: %s", a.Code, len(a.Out), a.Err)
	}
	w.Must(worker.Stop())
}

// Only packets from the workers to the leader are lost. The leader keeps its quorum and its role. Its
// workers reach it through a follower, running builds continue, and new ones start.
func testLeaderOutOfReach(w *world, wire *wire) {
	capFile := w.createPool("oneway", defaultLeases())
	var workers []*local.Process
	names := []string{"east", "west"}
	for _, name := range names {
		workers = append(workers, w.startWorker(wire.nsenterArgs(), "oneway", name, capFile, 2))
		w.WaitUntil("worker "+name+" to be ready", func() bool { return w.workerState("oneway", name) == "ready" })
	}
	ci := w.DialFile(w.createClient("oneway-ci"))
	var jobs []uint64
	// Three jobs need the slots of both workers, so both hold leases during the cut.
	for i := range 3 {
		jobs = append(jobs, w.gatedJob("oneway", fmt.Sprintf("job-%d-", i)))
		w.WaitUntil("the build", func() bool { return w.isJobAlive(fmt.Sprintf("job-%d-", i)) })
	}
	leader, _ := w.FindLeader()
	term := w.term(leader)
	_, port, err := net.SplitHostPort(leader.Address)
	w.Must(err)

	begun := time.Now()
	wire.cutTo(port)
	for _, name := range names {
		w.WaitUntil(name+" to be relayed", func() bool {
			by := w.relayedBy("oneway", name)
			return by != "" && by != leader.Name && w.workerState("oneway", name) == "ready"
		})
	}
	w.t.Logf("both workers were relayed %v after the leader was out of their reach", time.Since(begun).Round(time.Millisecond))
	for i := range 3 {
		_, err := w.ledger.submit(w.ctx, ci, "oneway", build{name: fmt.Sprint("later-", i), lines: 2000, pause: "0.5"})
		w.Must(err)
		w.touch(fmt.Sprintf("job-%d--1", i))
	}
	if extra := w.ledger.verify(); extra != 0 {
		w.t.Errorf("%d attempts were repeated", extra)
	}
	for _, id := range jobs {
		if j := w.waitForJob(id); len(j.Attempts) != 1 || j.Outcome.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED {
			w.t.Errorf("a job that ran all the while: %v", j)
		}
	}
	w.WaitUntil("a time to live to pass", func() bool { return time.Since(begun) > 16*time.Second })
	if now, _ := w.FindLeader(); now != leader || w.term(leader) != term {
		w.t.Errorf("%s led in term %d, and now %s in term %d", leader.Name, term, now.Name, w.NodeStatus(now).GetTerm())
	}
	if said := nodeLog(leader); strings.Contains(said, "many workers fell silent") {
		w.t.Error("the leader suspected itself, although its workers were relayed")
	}
	w.awaitOutput("worker list", "ready via ")
	if wire.droppedPackets() == 0 {
		w.t.Error("no packet was dropped")
	}
	wire.restore()
	for _, p := range workers {
		w.Must(p.Stop())
	}
}

// relayedBy returns the name of the node that relays a connected worker's session to the leader.
func (w *world) relayedBy(pool, name string) string {
	w.t.Helper()
	k, err := w.FindWorker(pool, name)
	w.Must(err)
	if !k.GetConnected() {
		return "nobody yet"
	}
	return k.RelayedBy
}
