package fleet

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

func TestRemoveTriesTheNodesUserWhereThePlanHasNoLogin(t *testing.T) {
	plan, err := setup.NewPlan([]string{"n1", "n2", "n3"}, "linux", "wan")
	testenv.Must(t, err)
	plan.Logins = map[string]string{"n1": "admin@n1", "n2": "n2@gate", "n3": "n3@gate"}
	hosts := plan.ListHosts(nil, []*pb.Worker{{Pool: "linux", Name: "w1"}})
	for name, want := range map[string]string{
		"n1": "admin@n1", "n3@gate": "n3@gate", "w1": "admin@w1 w1", "ada@w1": "ada@w1 admin@w1 w1", "removed": "admin@removed removed",
	} {
		named, err := findNamedHost(hosts, name)
		if got := strings.Join(listLoginsToTry(plan, named, name, ""), " "); got != want || err != nil {
			t.Errorf("for %s it tries %q, want %q: %v", name, got, want, err)
		}
	}
}

func TestSSHUserReplacesOnlyThePlansUsers(t *testing.T) {
	const ada = SSHUser("ada")
	for login, want := range map[string]string{
		"n1": "ada@n1 ada@n1", "root@n1": "ada@n1 root@n1", "a@example.org@n1": "ada@n1 a@example.org@n1",
		"ssh://n1:22": "ssh://ada@n1:22 ssh://ada@n1:22", "ssh://root@n1": "ssh://ada@n1 ssh://root@n1",
	} {
		if got := ada.replaceIn(login) + " " + ada.addTo(login); got != want {
			t.Errorf("%s becomes %q, want %q", login, got, want)
		}
	}
	if SSHUser("-oProxyCommand=id").check() == nil {
		t.Error("an option passes for a user")
	}
}

func (o *operator) remove(name string) error {
	return o.run(oldBuild, nil, func(ctx context.Context, s *maintenance) error {
		return (&hostRemoval{maintenance: s, name: name}).removeHost(ctx)
	})
}

// expectRemoved checks that this machine's services, and no others, have left the cluster and stopped.
func (w *world) expectRemoved(name string) {
	w.t.Helper()
	for _, s := range slices.Concat(w.nodes, w.workers) {
		isNamed := s.name == name
		w.expect(s.hasLeft == isNamed && s.process.IsStopped == isNamed, "%s has left: %v, and is stopped: %v", s.name, s.hasLeft, s.process.IsStopped)
		w.expect(s.lockedBy == nil, "%s is still locked", s.name)
	}
}

func TestRemovalEndsNoJobWhereverItIsInterrupted(t *testing.T) {
	interruptAtEachStep(t, func(o *operator) {
		if err := o.remove("n3"); !o.isInterrupted() {
			testenv.Must(o.t, err)
			o.expectSaid("job 1 on n3: a build of client ada, 1h00m old, time limit 2h00m")
		}
		testenv.Must(o.t, (&operator{world: o.world}).remove("n3"))
		time.Sleep(time.Minute) // Wait for the remote shells of a killed run to exit.
		o.mu.Lock()
		defer o.mu.Unlock()
		o.expectRemoved("n3")
	})
}

func TestRemovalFindsItsMachines(t *testing.T) {
	runInWorld(t, "with --login", func(w *world) {
		w.workers[1].sshName, w.nodes[0].sshName = "builder", "first"
		o := &operator{world: w, options: MaintenanceOptions{Logins: []string{"first"}}}
		w.expectFailure(o.remove("w1"), cmdenv.ExitUsage, "The cluster still hears from worker w1", "--login")
		o.options.Logins = []string{"first", "builder"}
		testenv.Must(w.t, o.remove("w1"))
		w.expectRemoved("w1")
	})
	runInWorld(t, "--login does not say what to remove", func(w *world) {
		o := &operator{world: w, options: MaintenanceOptions{Logins: []string{"w2"}}}
		w.expectFailure(o.remove("w9"), cmdenv.ExitUsage, "no machine called w9")
		testenv.Must(w.t, o.remove("w1"))
		w.expectRemoved("w1")
	})
	runInWorld(t, "a node does not answer", func(w *world) {
		w.nodes[0].isGone = true
		o := &operator{world: w}
		testenv.Must(w.t, o.remove("w1"))
		w.expectRemoved("w1")
		w.expect(slices.Equal(o.logins, []string{"n1", "n2", "n3", "w1"}), "it has tried %q", o.logins)
	})
	runInWorld(t, "a dead node is tried once", func(w *world) {
		w.nodes[0].isGone = true
		o := &operator{world: w}
		testenv.Must(w.t, o.remove("n1"))
		w.expect(w.nodes[0].hasLeft && slices.Equal(o.logins, []string{"n1", "n2", "n3"}), "it has tried %q", o.logins)
	})
	runInWorld(t, "the others would lack a majority", func(w *world) {
		w.nodes[0].isGone = true
		w.expectFailure((&operator{world: w}).remove("n3"), cmdenv.ExitRefused, "would lose its majority")
		w.expectRemoved("")
	})
}

// The next leader refuses at first. Giving up then would lead to a forced removal, although a standby is there.
func TestRemovalOfTheLeaderIsRequestedAgain(t *testing.T) {
	for name, isLeader := range map[string]bool{"leader": true, "follower": false} {
		runInWorld(t, name, func(w *world) {
			o := &operator{world: w, refusedRemovals: 1}
			testenv.Must(w.t, o.run(oldBuild, nil, func(ctx context.Context, s *maintenance) error {
				r := &hostRemoval{maintenance: s}
				testenv.Must(w.t, r.lockReachableNodes(ctx))
				isRemoved, err := r.tryRemovalWithStandby(ctx, &pb.Member{Name: "n1", NodeId: "n1", Leader: isLeader})
				w.expect(isRemoved == isLeader, "n1 is removed: %v", isRemoved)
				return err
			}))
		})
	}
}
