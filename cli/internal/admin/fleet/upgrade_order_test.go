package fleet

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// longJobTime is much longer than the few minutes that the rest of an upgrade takes.
const longJobTime = 12 * time.Minute

func (o *operator) expectSaid(phrases ...string) {
	o.t.Helper()
	for _, phrase := range phrases {
		o.expect(strings.Contains(strings.Join(strings.Fields(o.said.String()), " "), phrase), "it does not say %q:\n%s", phrase, &o.said)
	}
}

// upgradeAround upgrades the cluster, and checks that all other workers are done long before the
// worker slow. The fake cluster has no call to cancel a job, so the upgrade must wait for slow's
// jobs.
func (w *world) upgradeAround(slow *fakeService) *operator {
	w.t.Helper()
	o := &operator{world: w}
	testenv.Must(w.t, o.upgradeTo(newBuild))
	w.expectUpgraded()
	for _, s := range w.workers {
		w.expect(s == slow || slow.startedAt.Sub(s.startedAt) > longJobTime/3, "%s has waited for %s", s.name, slow.name)
	}
	return o
}

func TestUpgradeGoesOnAroundASlowWorker(t *testing.T) {
	runInWorld(t, "a shell is named", func(w *world) {
		slow := w.workers[1]
		slow.hasShell, slow.jobsTake = true, longJobTime
		o := w.upgradeAround(slow)
		o.expectSaid("worker linux/w1 restarts after 1 job job 2 on w1: a shell of client ada, 1h0", "old, time limit 8h00m",
			"to end it: `weir job cancel 2 --connect ", "job 4 on w3: a build of client ada")
		w.expect(strings.Count(o.said.String(), "a shell") == 3, "it does not remind of the shell every five minutes:\n%s", &o.said)
	})
	runInWorld(t, "an earlier run has begun with the shell", func(w *world) {
		for _, s := range w.nodes {
			s.installed, s.process.Build = newBuild, newBuild
		}
		slow := w.workers[1]
		slow.installed, slow.hasShell = newBuild, true
		w.drain(slow, longJobTime)
		w.upgradeAround(slow)
	})
	runInWorld(t, "other pools do not wait", func(w *world) {
		slow := w.workers[1]
		slow.pool, slow.jobsTake = "arm", longJobTime
		// Make the slow worker second in the upgrade order, after an idle worker.
		slow.startedAt, w.workers[2].builds = time.Now().Add(-time.Minute), 0
		w.upgradeAround(slow)
	})
}

// The fake cluster's invariants fail the test if a second busy worker starts to drain before the
// first is healthy with the new weir.
func TestUpgradeWaitsForTheBuildOfItsFirstWorker(t *testing.T) {
	runInWorld(t, "all are busy", func(w *world) {
		w.workers[0].jobsTake, w.workers[4].builds = longJobTime, 1
		testenv.Must(w.t, w.upgrade())
		w.expectUpgraded()
	})
}

func TestUpgradeDoesNotLookForWorkersThatAreLongGone(t *testing.T) {
	runInWorld(t, "99", func(w *world) {
		for i := range 99 { // gone0 has LastHeardMsAgo 0, which means that the leader has never heard from it.
			w.goneWorkers = append(w.goneWorkers, &pb.Worker{
				Pool:           "linux",
				Name:           fmt.Sprint("gone", i),
				State:          "disconnected",
				LastHeardMsAgo: int64(i) * time.Hour.Milliseconds(),
			})
		}
		o := &operator{world: w}
		w.expectFailure(o.upgradeTo(newBuild), cmdenv.ExitInternal, "99 workers of pool linux",
			"gone4 and 94 more", "`weir worker forget linux --all --connect "+w.dir.adminFile())
		w.expect(len(o.logins) == len(w.machines), "it has tried %q", o.logins)
		w.expectUpgraded()
	})
}

func TestRepeatedUpgradeStopsAtAVanishedWorkerUntilItIsRemoved(t *testing.T) {
	runInWorld(t, "w2", func(w *world) {
		lost := w.workers[2]
		lost.builds, lost.fault = 0, vanishes
		w.expectFailure(w.upgrade(), cmdenv.ExitInternal, "the upgrade has stopped: w2:")
		w.expectFailure(w.upgrade(), cmdenv.ExitUsage, "worker linux/w2 has not come back from its upgrade to 1.3.0", "`weir setup remove w2`")
		testenv.Must(w.t, (&operator{world: w}).remove("w2"))
		w.workers = append(w.workers[:2], w.workers[3:]...)
		testenv.Must(w.t, w.upgrade())
		w.expectUpgraded()
		w.expect(!hasFile(w.dir.joinPath(unverifiedFile)), "%s is left", unverifiedFile)
	})
}
