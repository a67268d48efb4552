package fleet

import (
	"io"
	"testing"

	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/mtls"
)

func makeMarkedCapability(t *testing.T, mark ...string) capability.Capability {
	c, err := capability.New(capability.NewToken(), []string{"n1:7000"}, []mtls.Pin{{}})
	testenv.Must(t, err)
	c, err = c.WithValues(capability.ParamTeams, mark...)
	testenv.Must(t, err)
	return c
}

func TestTeamsFollowFlagAndThenMark(t *testing.T) {
	yes, no, unmarked := makeMarkedCapability(t, "yes"), makeMarkedCapability(t, "no"), makeMarkedCapability(t)
	for name, c := range map[string]struct {
		pool                           capability.Capability
		flag                           TeamsFlag
		isWorker, inPlan, peerHasTeams bool
		want                           TeamsFlag
	}{
		"a new worker follows yes":           {pool: yes, want: TeamsOn},
		"a new worker follows no":            {pool: no, inPlan: true, peerHasTeams: true},
		"a repeat converts nothing":          {pool: yes, isWorker: true, inPlan: true},
		"the flag wins over no":              {pool: no, flag: TeamsOn, isWorker: true, want: TeamsOn},
		"the flag wins over yes":             {pool: yes, flag: TeamsOff, inPlan: true, want: TeamsOff},
		"an old pool stays without":          {pool: unmarked},
		"an old pool follows its plan":       {pool: unmarked, isWorker: true, inPlan: true, want: TeamsOn},
		"an old pool follows its workers":    {pool: unmarked, peerHasTeams: true, want: TeamsOn},
		"an old pool's worker may decline":   {pool: unmarked, flag: TeamsOff, peerHasTeams: true},
		"an old pool's worker loses nothing": {pool: unmarked, flag: TeamsOff, isWorker: true},
	} {
		in := &installer{InstallOptions: InstallOptions{Teams: c.flag}, plan: setup.Plan{Teams: c.inPlan}}
		in.inherited.worker.Teams = c.peerHasTeams
		m := &sshMachine{workerName: "w1"}
		if c.isWorker {
			m.identity.Worker = "w1"
		}
		if got := in.decideTeams(m, c.pool); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}

func TestTeamsOfNewPoolLeaveOlderPoolsAlone(t *testing.T) {
	in := &installer{InstallOptions: InstallOptions{Teams: TeamsOn}}
	testenv.Must(t, in.planTeams(makeMarkedCapability(t, "yes")))
	if in.plan.Teams {
		t.Error("--teams for a new pool holds for the older ones too")
	}
	in = &installer{InstallOptions: InstallOptions{Teams: TeamsOff}, plan: setup.Plan{Teams: true}}
	testenv.Must(t, in.planTeams(makeMarkedCapability(t, "no")))
	if in.planTeams(makeMarkedCapability(t)) == nil {
		t.Error("an older pool with teams takes a worker without")
	}
}

func TestPlanMarksItsPoolUntilThatExists(t *testing.T) {
	dir := clusterDir(t.TempDir())
	checkMark := func(flag TeamsFlag, want string) {
		t.Helper()
		o := PlanOptions{Dir: string(dir), Pool: "linux", Profile: "wan", Teams: flag}
		testenv.Must(t, PlanCluster(t.Context(), &cmdenv.Env{Stdout: io.Discard, Stderr: io.Discard}, []string{"127.0.0.1"}, o))
		c, err := capability.Load(dir.workerFile())
		testenv.Must(t, err)
		if got := c.Param(capability.ParamTeams); got != want {
			t.Errorf("the mark is %q, want %q", got, want)
		}
	}
	checkMark(TeamsNotGiven, "yes")
	checkMark(TeamsOff, "no")
	checkMark(TeamsNotGiven, "no")
	testenv.Must(t, changeCapabilityFile(dir.workerFile(), func(c capability.Capability) (capability.Capability, error) {
		return c.WithValues(capability.ParamPending)
	}))
	checkMark(TeamsOn, "no")
}
