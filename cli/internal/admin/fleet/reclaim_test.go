package fleet

import (
	"errors"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// newReclaimer returns a reclaimer with a reclaim in progress in dir. answers is what the user
// types.
func newReclaimer(dir clusterDir, answers string) *reclaimer {
	e := &cmdenv.Env{Stdin: strings.NewReader(answers), Stderr: &strings.Builder{}}
	return &reclaimer{maintenance: &maintenance{Env: e, openedCluster: &openedCluster{dir: dir}}, state: reclaimState{Format: reclaimFormat}}
}

func TestRenewalNamesTheWorkersThatReclaimHasLeftOut(t *testing.T) {
	runInWorld(t, "w2", func(w *world) {
		r := newReclaimer(w.dir, "")
		r.state.LeftOut = []string{"linux/w2"}
		testenv.Must(w.t, r.saveState())
		o := &operator{world: w}
		w.expectFailure(o.renew(), cmdenv.ExitInternal, "1 worker: linux/w2", "locked out", "/etc/weir/worker.cap")
		w.expect(strings.Contains(o.said.String(), "linux/w2"), "before its question, it says %s", o.said.String())
		// This renewal succeeds, because it does not change the nodes' CA.
		testenv.Must(w.t, (&operator{world: w}).renew())
	})
}

func TestReclaimAsksBeforeItRetiresTheCAOfWorkers(t *testing.T) {
	r := newReclaimer(clusterDir(t.TempDir()), "no\n")
	r.leftOut = []error{errors.New("worker linux/w2 was not reached")}
	if err := r.confirmRetirement(); cmdenv.ExitCode(err) != cmdenv.ExitUsage {
		t.Errorf("after no: %v", err)
	}
	if err := r.reportLeftOut(); cmdenv.ExitCode(err) != cmdenv.ExitInternal || !strings.Contains(err.Error(), "linux/w2") {
		t.Errorf("at its end: %v", err)
	}
}

// A directory whose reclaim only waits for left-out workers is already in normal use, so its own
// keys may be the stolen ones.
func TestReclaimAfterTheftRefusesADirectoryThatOnlyWaitsForWorkers(t *testing.T) {
	r := newReclaimer(clusterDir(t.TempDir()), "")
	r.state.HasRetiredCA, r.isStolen = true, true
	testenv.Must(t, errors.Join(r.saveState(), r.dir.savePlan(setup.Plan{})))
	if err := r.openDirectory(t.Context()); err == nil || !strings.Contains(err.Error(), "move it away") {
		t.Errorf("got %v", err)
	}
}

func TestReclaimAfterTheftDropsAStrangersWorker(t *testing.T) {
	r := newReclaimer(clusterDir(t.TempDir()), "n4\nyes\n")
	r.plan.Pool, r.state.Made = "linux", map[string]string{"worker.cap": "cap-7"}
	for _, name := range []string{"n4", "w1"} {
		m := &memberMachine{login: "admin@" + name, worker: &pb.Worker{Pool: "linux", Name: name}}
		r.workers = append(r.workers, reclaimedWorker{memberMachine: m})
		r.notePlannedWorker(m)
	}
	testenv.Must(t, r.confirmWorkers())
	if len(r.workers) != 1 || r.workers[0].login != "admin@w1" || len(r.plan.Workers) != 1 {
		t.Errorf("%d workers get new keys, and the plan has %v", len(r.workers), r.plan.Workers)
	}
	saved, err := r.dir.readReclaimState()
	testenv.Must(t, err)
	if strings.Join(saved.Strangers, " ") != "linux/n4" || len(saved.Made) != 0 {
		t.Errorf("a repeat would find %+v", saved)
	}
}

// The advice must say to restart programs. A running program keeps its connection and trusts only
// the old CA, so it would fail at the nodes' next restart.
func TestReclaimSaysToRestartPrograms(t *testing.T) {
	for _, text := range []string{stepsAfterLoss, endAfterLoss} {
		if !strings.Contains(text, "restart the") || !strings.Contains(text, "weir web") {
			t.Errorf("this advice does not say to restart weir web:\n%s", text)
		}
	}
}
