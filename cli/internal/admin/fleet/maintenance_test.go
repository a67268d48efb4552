package fleet

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/credentials/tlsdir"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/mtls"
)

func runInWorld(t *testing.T, name string, test func(*world)) bool {
	return t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(newWorld(t)) }) })
}

// interruptAtEachStep runs test once without interruption to count its steps. It then runs test
// again for each step, with an interruption at that step.
func interruptAtEachStep(t *testing.T, test func(*operator)) {
	whole := &operator{}
	isSound := runInWorld(t, "whole", func(w *world) {
		whole.world = w
		test(whole)
	})
	var running errgroup.Group
	running.SetLimit(8) // The runs mostly wait for the disk.
	stride := 1
	if testenv.IsShrunk(t) {
		stride = 7
	}
	for n := 1; n <= whole.steps && isSound; n += stride {
		running.Go(func() error {
			runInWorld(t, fmt.Sprint("Ctrl-C at ", n), func(w *world) { test(&operator{world: w, stopAt: n}) })
			runInWorld(t, fmt.Sprint("death at ", n), func(w *world) { test(&operator{world: w, stopAt: n, dies: true}) })
			return nil
		})
	}
	testenv.Must(t, running.Wait())
}

func (o *operator) upgradeTo(b setup.Build) error {
	return o.run(b, nil, func(ctx context.Context, s *maintenance) error {
		return (&upgrader{maintenance: s, UpgradeOptions: UpgradeOptions{Parallel: parallel}}).upgradeCluster(ctx)
	})
}

func (w *world) upgrade() error { return (&operator{world: w}).upgradeTo(newBuild) }

func (w *world) expectFailure(err error, code int, phrases ...string) {
	w.t.Helper()
	said := strings.Join(strings.Fields(fmt.Sprint(err)), " ")
	for _, phrase := range phrases {
		w.expect(cmdenv.ExitCode(err) == code && strings.Contains(said, phrase),
			"want exit code %d and %q, got %d: %v", code, phrase, cmdenv.ExitCode(err), err)
	}
}

// expectUpgraded checks that every node and worker runs the new weir, works, and is unlocked.
func (w *world) expectUpgraded() {
	w.t.Helper()
	for _, s := range slices.Concat(w.nodes, w.workers) {
		w.expect(isUpgraded(s) && isWorking(s), "%s does not work with the new weir", s.name)
		w.expect(s.lockedBy == nil, "%s is still locked", s.name)
	}
}

func TestUpgradeKeepsItsOrderWhereverItIsInterrupted(t *testing.T) {
	interruptAtEachStep(t, func(o *operator) {
		if err := o.upgradeTo(newBuild); !o.isInterrupted() {
			testenv.Must(o.t, err)
		}
		testenv.Must(o.t, o.upgrade())
		o.expectUpgraded()
		for _, s := range slices.Concat(o.nodes, o.workers) {
			o.expect(s.starts == 1, "%s has restarted %d times", s.name, s.starts)
		}
		o.expect(o.elections == 1, "the leader has changed %d times", o.elections)
		files := tlsdir.GlobIn(o.dir.joinPath(snapshotsDir), "*.snap")
		o.expect(len(files) > 0 && readSnapshotLevel(slices.Max(files)) == featureLevels[oldBuild], "the newest of the snapshots %v does not lead back", files)
	})
}

func TestUpgradeStopsAtAMachineThatDoesNotReturn(t *testing.T) {
	says := map[fault]string{
		crashes:  "has stopped soon after its start. Its log says: the log of",
		hangs:    "is not healthy after 1m0s",
		vanishes: "unknown: it cannot be asked",
	}
	for fault, phrase := range says {
		for name, touched := range map[string]string{"n1": "n1", "n3": "n1 n3", "n2": "n1 n2 n3", "w2": "n1 n2 n3 w2"} {
			runInWorld(t, name+" "+string(fault), func(w *world) {
				w.workers[2].builds = 0 // Make w2 idle, so that it is the first worker to be upgraded.
				services := slices.Concat(w.nodes, w.workers)
				broken := services[slices.IndexFunc(services, func(s *fakeService) bool { return s.name == name })]
				broken.fault = fault
				w.expectFailure(w.upgrade(), cmdenv.ExitInternal, "the upgrade has stopped: "+name+":",
					phrase, "run the command again", "the snapshot "+string(w.dir))
				w.expect(w.upgrade() != nil, "a repeat succeeds")
				for _, m := range w.machines {
					w.expect(m.installed == oldBuild || strings.Contains(touched, m.name), "%s has got the new weir", m.name)
				}
				w.mu.Lock()
				broken.fault, broken.isGone = "", false
				w.restart(broken)
				w.mu.Unlock()
				time.Sleep(startTime + time.Second)
				testenv.Must(w.t, w.upgrade())
				w.expectUpgraded()
			})
		}
	}
}

func TestUpgradeWaitsOrRefuses(t *testing.T) {
	runInWorld(t, "a node that is not ready goes first", func(w *world) {
		w.nodes[2].isReady = false
		testenv.Must(w.t, w.upgrade())
		w.expectUpgraded()
	})
	runInWorld(t, "no node stops while another is missing", func(w *world) {
		n3 := w.nodes[2]
		n3.process.Build, n3.installed = newBuild, newBuild
		// n3 becomes unready only after it has passed the health checks.
		w.after(4500*time.Millisecond, n3, func() { n3.isReady = false })
		w.expectFailure(w.upgrade(), cmdenv.ExitInternal, "node n1 may not be stopped after 1m0s", "n3 is not ready")
	})
	runInWorld(t, "a worker would not start", func(w *world) {
		w.workers[3].configError = errors.New("unknown key")
		w.expectFailure(w.upgrade(), cmdenv.ExitUsage, "w3: unknown key", "Nothing has been changed")
		w.expect(w.events == 0, "it has changed something")
	})
	runInWorld(t, "the feature level has risen", func(w *world) {
		testenv.Must(w.t, w.upgrade())
		w.expectFailure((&operator{world: w}).upgradeTo(oldBuild), cmdenv.ExitUsage, "the cluster uses feature level 23")
		w.expectUpgraded()
	})
}

func TestRepeatedUpgradeStopsAtAWorkerThatCrashesDuringItsChecks(t *testing.T) {
	for delay := time.Second / 2; delay < 10*time.Second; delay += time.Second {
		runInWorld(t, delay.String(), func(w *world) {
			for _, s := range w.nodes {
				s.installed, s.process.Build = newBuild, newBuild
			}
			first := w.workers[1] // Simulate an interrupted run that has already installed the new weir on this worker.
			first.installed, first.fault = newBuild, crashes
			w.drain(first, delay)
			w.expectFailure(w.upgrade(), cmdenv.ExitInternal, "the upgrade has stopped: w1:")
		})
	}
}

// loadCA returns the directory's CA, which it creates if necessary.
func (w *world) loadCA() *mtls.Authority {
	if !hasFile(w.dir.joinPath("tls", tlsdir.CAFile)) {
		testenv.Must(w.t, tlsdir.CreateCA(w.dir.joinPath("tls"), "weir", 1000*tlsdir.Day))
	}
	ca, err := tlsdir.LoadCA(w.dir.joinPath("tls"))
	testenv.Must(w.t, err)
	return ca
}

func (o *operator) renew() error {
	return o.run(oldBuild, []mtls.Pin{mtls.Fingerprint(o.loadCA().Cert)}, func(ctx context.Context, s *maintenance) error { return s.renewAllNodes(ctx) })
}

// maintenanceCommands are the weir setup commands that change a running cluster.
var maintenanceCommands = map[string]func(*operator) error{
	"upgrade": func(o *operator) error { return o.upgradeTo(newBuild) },
	"renew":   (*operator).renew,
	"remove":  func(o *operator) error { return o.remove("n3") },
}

func TestMaintenanceWaitsForTheLockOfAnother(t *testing.T) {
	for name, command := range maintenanceCommands {
		runInWorld(t, name, func(w *world) {
			w.nodes[1].lockedBy = &fakeShell{}
			w.expectFailure(command(&operator{world: w}), cmdenv.ExitUsage, "n2: another `weir setup` is at work", "sudo kill 4711")
			w.expect(w.events == 0 && w.nodes[0].lockedBy == nil, "it has changed something, or kept a lock")
		})
	}
}

func TestMaintenanceTakesOneUserForAllMachines(t *testing.T) {
	for name, command := range maintenanceCommands {
		runInWorld(t, name, func(w *world) {
			w.sshUser = "ada@"
			o := &operator{world: w, options: MaintenanceOptions{SSHUser: "ada"}}
			testenv.Must(w.t, command(o))
			isOfOtherUser := func(login string) bool { return !strings.HasPrefix(login, "ada@") }
			w.expect(!slices.ContainsFunc(o.logins, isOfOtherUser), "it has tried %q", o.logins)
		})
	}
}

func TestMaintenanceNamesRecoverWithoutAMajority(t *testing.T) {
	for name, command := range maintenanceCommands {
		runInWorld(t, name, func(w *world) {
			w.nodes[0].isGone, w.nodes[1].isGone = true, true
			said := fmt.Sprint(command(&operator{world: w}))
			w.expect(strings.Contains(said, "no majority without n1, n2") && strings.Contains(said, "`weir server recover`"), "it says %s", said)
		})
	}
}

func TestRenewalRestartsNothingWhereverItIsInterrupted(t *testing.T) {
	interruptAtEachStep(t, func(o *operator) {
		ca := o.loadCA()
		if err := o.renew(); !o.isInterrupted() {
			testenv.Must(o.t, err)
		}
		o.mu.Lock()
		o.expect(count(o.nodes, func(n *fakeService) bool { return n.served != n.stored }) <= 1, "several nodes change their certificates at once")
		o.mu.Unlock()
		testenv.Must(o.t, (&operator{world: o.world}).renew())
		for _, n := range o.nodes {
			o.expect(n.served == n.stored && n.served.CheckSignatureFrom(ca.Cert) == nil && n.starts == 0,
				"%s has restarted, or does not use its new certificate", n.name)
		}
	})
}

func TestUpgradeNamesTheProgramBehindALink(t *testing.T) {
	runInWorld(t, "n1", func(w *world) {
		w.nodes[1].process.Program = "/opt/weir/weir"
		w.expectFailure(w.upgrade(), cmdenv.ExitUsage, "starts /opt/weir/weir, directly or through a link")
	})
}
