//go:build linux

package processtest

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// TestLostMajority deletes the data of most nodes under load. The survivor with the newest log is
// recovered, and all other nodes join it.
func TestLostMajority(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	t.Parallel()
	for _, nodes := range []int{3, 5} {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) {
			if nodes == 5 {
				testenv.ReleaseOnly(t)
			}
			loseMajority(t, nodes)
		})
	}
}

func loseMajority(t *testing.T, nodes int) {
	w := start(t, local.Config{Nodes: nodes})
	capFile, ci := w.createPool("p", nil), w.createClient("ci")
	w.createClient("tests")
	w.worker("p", "w1", capFile, 2)
	first, kept := w.runBuild(ci, "echo", "before"), w.Path("kept")
	w.Must(os.CopyFS(kept, os.DirFS(logsOf(w.nodeWithLog(first)))))
	running := w.gatedJob("p", "job")
	w.WaitUntil("the build", func() bool { return w.isJobAlive("job") })
	lost, rest := w.Nodes[:nodes/2+1], w.Nodes[nodes/2+1:]
	for _, n := range rest {
		w.WaitUntil(n.Name+" to know of it", func() bool {
			j, err := w.adminFor(n).Jobs().GetJob(w.ctx, &pb.GetJobRequest{Id: running, Stale: true})
			return err == nil && j.State == pb.JobState_JOB_STATE_RUNNING && w.NodeStatus(n).GetAgreedLevel() == fsm.FeatureLevel
		})
	}
	endLoad := w.submitUntilStopped(ci)
	w.WaitUntil("some load", func() bool { return w.jobsOf("p")[0].Id > 50 })
	for _, n := range lost {
		w.killNode(n)
		w.Must(os.RemoveAll(n.DataDir()))
	}
	endLoad()
	for _, n := range rest {
		w.Must(n.Process.Stop())
		n.Process = nil
	}

	found := map[*local.Node]survivor{}
	for _, n := range rest {
		found[n] = w.inspectSurvivor(n)
	}
	rest = slices.SortedFunc(slices.Values(rest), func(a, b *local.Node) int { return found[b].compare(found[a]) })
	best, names := rest[0], rest[0].Name
	for _, n := range rest[1:] {
		names += "," + n.Name
		w.checkRefused(w.onNode(n, "recover", "--member", names, "--yes"), 4, "run this command there first")
	}
	// Only the last survivor has the first build's log.
	w.Must(os.RemoveAll(logsOf(best)))
	w.Must(os.RemoveAll(logsOf(rest[len(rest)-1])))
	w.Must(os.Rename(kept, logsOf(rest[len(rest)-1])))
	w.checkRefused(w.onNode(best, "recover", "--member", "other", "--yes"), 2, "this is node "+best.Name)
	w.checkSucceeded(w.onNode(best, "recover", "--member", names, "--yes"))
	w.RestartNode(best)
	jobs, highest := w.jobsOf("p"), uint64(0)
	// Job ids have no gaps, so the highest id is the number of jobs.
	if int(jobs[0].Id) != found[best].jobs() {
		t.Errorf("%d jobs after the recovery, but the node had %d", jobs[0].Id, found[best].jobs())
	}
	for _, j := range jobs {
		for _, a := range j.Attempts {
			highest = max(highest, a.Lease)
		}
	}
	for _, n := range w.Nodes {
		if _, survived := found[n]; survived && n != best {
			w.checkRefused(w.onNode(n, "reset", "--yes"), 4, "waits for this node's build logs")
			w.checkSucceeded(w.onNode(n, "recover", "--member", names, "--yes"))
		}
		if n != best {
			w.RestartNode(n)
		}
	}

	if log := w.ok(ci, "logs", fmt.Sprint(first)); !strings.Contains(log, "before\n") {
		t.Errorf("the log of a build before the recovery is %q", log)
	}
	w.touch("job-1")
	if j := w.waitForJob(running); len(j.Attempts) != 1 || j.Outcome.GetKind() != pb.OutcomeKind_OUTCOME_SUCCEEDED {
		t.Errorf("the build that ran meanwhile: %v", j)
	}
	later := w.job(w.runBuild(ci, "echo", "after"))
	if a := later.Attempts[0]; a.Lease <= highest {
		t.Errorf("lease %d of a build after the recovery is not above %d", a.Lease, highest)
	}
	// The lost nodes may have assigned the next id, so the cluster reports it as lost.
	w.checkRefused(w.weir(w.AdminFile, "job", "show", fmt.Sprint(jobs[0].Id+1)), 4, "lost in a restore or recovery")
}

func logsOf(n *local.Node) string { return filepath.Join(n.DataDir(), "logs") }

// nodeWithLog returns a node that has a job's whole log.
func (w *world) nodeWithLog(job uint64) *local.Node {
	w.t.Helper()
	i := -1
	w.WaitUntil("a node with the whole log", func() bool {
		holders := w.job(job).Attempts[0].GetLog().GetHolders()
		i = slices.IndexFunc(w.Nodes, func(n *local.Node) bool { return slices.Contains(holders, w.NodeStatus(n).GetNodeId()) })
		return i >= 0
	})
	return w.Nodes[i]
}

// submitUntilStopped submits one short build after the other.
func (w *world) submitUntilStopped(capFile string) (end func()) {
	cl := w.DialFile(capFile)
	ctx, stop := context.WithCancel(w.ctx)
	var submits sync.WaitGroup
	submits.Go(func() {
		for ctx.Err() == nil {
			_, _ = cl.Submit(ctx, submit("p", "true")) // the last submit fails when ctx is cancelled
		}
	})
	return func() { stop(); submits.Wait() }
}

// runBuild runs a build to its end.
func (w *world) runBuild(capFile string, argv ...string) uint64 {
	w.t.Helper()
	r, err := w.DialFile(capFile).Submit(w.ctx, submit("p", argv...))
	w.Must(err)
	return w.waitForJob(r.Job).Id
}

func (w *world) checkSucceeded(a answer) {
	w.t.Helper()
	if a.Code != 0 {
		w.t.Fatalf("exit code %d: %s%s", a.Code, a.Out, a.Err)
	}
}

// onNode runs a subcommand of weir server on a stopped node's data.
func (w *world) onNode(n *local.Node, command string, more ...string) answer {
	w.t.Helper()
	args := []string{"server", command, "--data-dir", n.DataDir(), "--tls-dir", n.TLSDir()}
	for _, other := range w.Nodes {
		if other != n {
			args = append(args, "--join", other.Address)
		}
	}
	return w.weir("", append(args, more...)...)
}

type survivor struct {
	LastTerm  uint64 `json:"last_term"`
	LastIndex uint64 `json:"last_index"`
	Jobs      []struct{ Jobs int }
}

func (w *world) inspectSurvivor(n *local.Node) (s survivor) {
	w.t.Helper()
	a := w.onNode(n, "recover", "-o", "json=v2")
	if err := json.Unmarshal([]byte(a.Out), &s); err != nil || a.Code != 0 || s.LastIndex == 0 {
		w.t.Fatalf("look at %s: exit code %d, %v: %s%s", n.Name, a.Code, err, a.Out, a.Err)
	}
	return s
}

func (s survivor) compare(other survivor) int {
	return cmp.Or(cmp.Compare(s.LastTerm, other.LastTerm), cmp.Compare(s.LastIndex, other.LastIndex))
}

func (s survivor) jobs() (n int) {
	for _, j := range s.Jobs {
		n += j.Jobs
	}
	return n
}

// A recovered node is lost too, and the cluster is recovered again from data that predates the
// first recovery. Job ids must not be reused, or a client that still waits for a job from between
// the recoveries would get another job's result.
func TestSecondRecoveryGivesNewIDs(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	t.Parallel()
	w := start(t, local.Config{Nodes: 1})
	n, old := w.Nodes[0], w.Path("old")
	w.createPool("p", nil)
	ci := w.createClient("ci")
	w.WaitUntil("the feature level", func() bool { return w.NodeStatus(n).GetAgreedLevel() == fsm.FeatureLevel })
	w.Must(n.Process.Stop())
	w.Must(os.CopyFS(old, os.DirFS(n.DataDir())))
	recoverAndSubmit := func() (id uint64) {
		w.checkSucceeded(w.onNode(n, "recover", "--member", n.Name, "--force", "--yes"))
		w.RestartNode(n)
		reply, err := w.DialFile(ci).Submit(w.ctx, submit("p", "true"))
		w.Must(err)
		w.Must(n.Process.Stop())
		return reply.Job
	}
	first := recoverAndSubmit()
	w.Must(os.RemoveAll(n.DataDir()))
	w.Must(os.Rename(old, n.DataDir()))
	if second := recoverAndSubmit(); second <= first {
		t.Errorf("job %d after the second recovery is not above job %d after the first", second, first)
	}
}

// One node is down during a build, and later catches up with the state but not with the build log.
// A recovery from that node reports the log as lost.
func TestRecoverCountsLostLogs(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	t.Parallel()
	w := start(t, local.Config{Nodes: 3})
	capFile, ci := w.createPool("p", nil), w.createClient("ci")
	w.worker("p", "w1", capFile, 1)
	survivor := w.Nodes[0]
	w.Must(survivor.Process.Stop())
	job := w.runBuild(ci, "echo", "lost")
	w.RestartNode(survivor)
	w.WaitUntil(survivor.Name+" to know of the log", func() bool {
		j, err := w.adminFor(survivor).Jobs().GetJob(w.ctx, &pb.GetJobRequest{Id: job, Stale: true})
		return err == nil && len(j.Attempts) > 0 && j.Attempts[len(j.Attempts)-1].Log != nil
	})
	for _, n := range w.Nodes {
		w.Must(n.Process.Stop())
	}
	checkSays := func(a answer, want string, isWanted bool) {
		t.Helper()
		if a.Code != 0 || strings.Contains(strings.Join(strings.Fields(a.Out), " "), want) != isWanted {
			t.Errorf("exit code %d; it should say %q: %v\n%s%s", a.Code, want, isWanted, a.Out, a.Err)
		}
	}
	checkSays(w.onNode(survivor, "recover"), "This node lacks up to 1 of the 1 build logs", true)
	checkSays(w.onNode(survivor, "recover", "--member", survivor.Name+","+w.Nodes[1].Name, "--dry-run"), "of the 1 build logs", false)
	checkSays(w.onNode(survivor, "recover", "--member", survivor.Name, "--yes"), "Up to 1 of the 1 build logs will be lost", true)
}
