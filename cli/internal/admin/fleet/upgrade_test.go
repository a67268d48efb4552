package fleet

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/credentials/tlsdir"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

var (
	earlyBuild = setup.Build{Sum: "e", Version: "0.12.0"}
	oldBuild   = setup.Build{Sum: "a", Version: "0.13.0"}
	newBuild   = setup.Build{Sum: "b", Version: "1.3.0 (commit c, date d)"}
)

// serviceRunning returns a service on a machine that is to get newBuild.
func serviceRunning(b setup.Build, w *pb.Worker) *memberService {
	m := &upgradeMachine{memberMachine: &memberMachine{worker: w}, staged: &setup.Upgrade{New: newBuild}, wasInstalled: b == newBuild}
	return &memberService{upgradeMachine: m, found: setup.Process{Build: b, PID: 7}}
}

func TestUpgradeSavesNoSnapshotFromAfterIt(t *testing.T) {
	for name, c := range map[string]struct {
		nodes []setup.Build
		age   time.Duration // age of the existing snapshot
		isDue bool
	}{
		"an attempt was taken back":    {[]setup.Build{oldBuild, oldBuild}, time.Hour, true},
		"a repeat":                     {[]setup.Build{newBuild, oldBuild}, time.Hour, false},
		"a repeat after a week":        {[]setup.Build{newBuild, oldBuild}, 7 * tlsdir.Day, true},
		"all nodes are done":           {[]setup.Build{newBuild, newBuild}, 7 * tlsdir.Day, false},
		"the last one may have run it": {[]setup.Build{newBuild, {}}, 7 * tlsdir.Day, false},
	} {
		dir := clusterDir(t.TempDir())
		u := &upgrader{
			maintenance: &maintenance{
				Env:           &cmdenv.Env{Now: func() time.Time { return time.Now().Add(c.age) }},
				openedCluster: &openedCluster{dir: dir},
			},
			target: newBuild,
			before: &pb.StatusOfNodes{Quorum: true},
		}
		for _, b := range c.nodes {
			u.nodes = append(u.nodes, serviceRunning(b, nil))
		}
		testenv.Must(t, os.Mkdir(dir.joinPath(snapshotsDir), 0o700))
		for _, file := range []string{"before-1.3.0_1.snap", "before-1.3.0_2.snap", "before-1.3.0-rc.1_3.snap"} {
			testenv.Must(t, os.WriteFile(dir.joinPath(snapshotsDir, file), nil, 0o600))
		}
		if newest, isDue := u.findSnapshot(); isDue != c.isDue || !strings.HasSuffix(newest, "before-1.3.0_2.snap") {
			t.Errorf("%s: it finds %s, and a new one is due: %v", name, newest, isDue)
		}
	}
}

func TestUpgradeOffersBackupsWithTheAddressesAndDirectoryOfTheCluster(t *testing.T) {
	for dir, flag := range map[clusterDir]string{DefaultClusterDir: "", "my cluster": " --dir 'my cluster'"} {
		var said strings.Builder
		u := &upgrader{maintenance: &maintenance{Env: &cmdenv.Env{Stdout: &said}, openedCluster: &openedCluster{dir: dir}}, before: &pb.StatusOfNodes{}}
		for _, n := range []setup.Node{
			{Name: "n1", Host: "n1.example.org", Port: "7000"},
			{Name: "n2", Host: "10.0.0.2", Port: "7000"},
			{Name: "n3", Host: "n3.example.org", Port: "443"},
		} {
			m := &memberMachine{login: "ada@" + n.Name, sshHost: n.Name + ".example.org", node: &n}
			u.nodes = append(u.nodes, &memberService{upgradeMachine: &upgradeMachine{memberMachine: m}})
		}
		u.offerBackups()
		if want := "weir setup ssh ada@n1 ada@n2=10.0.0.2:7000 ada@n3=n3.example.org:443" + flag + "\n"; !strings.HasSuffix(said.String(), want) {
			t.Errorf("it says %q, want %q", said.String(), want)
		}
	}
}

// The new weir is already installed on the worker's machine, because an interrupted upgrade
// installed it for the node on the same machine.
func TestRepeatedUpgradeDoesNotBlameAWorkersOldTroubleOnTheNewWeir(t *testing.T) {
	for build, want := range map[setup.Build]bool{oldBuild: true, newBuild: false, {}: false} {
		v := serviceRunning(build, &pb.Worker{Why: "its disk is full"})
		v.wasInstalled = true
		if got := v.hasOldTrouble(); got != want {
			t.Errorf("with a process of %q, its trouble counts as old: %v", build.Version, got)
		}
	}
}

func TestUpgradeTakesOneWorkerFirstAndThenHalfOfEachPool(t *testing.T) {
	u := &upgrader{UpgradeOptions: UpgradeOptions{Parallel: 4}}
	for _, w := range []*pb.Worker{
		{Pool: "linux", Name: "long", Running: 1}, {Pool: "linux", Name: "shell", Running: 1},
		{Pool: "linux", Name: "paused", Pause: &pb.Pause{}}, {Pool: "linux", Name: "busy", Running: 3}, {Pool: "arm", Name: "arm", Running: 1},
		{Pool: "linux", Name: "idle"}, {Pool: "linux", Name: "begun", State: "draining", Running: 9},
	} {
		w.Connected = true
		u.workers = append(u.workers, serviceRunning(oldBuild, w))
	}
	for _, v := range u.workers {
		v.load = workerLoad{jobs: int(v.worker.Running), hasInteractive: v.worker.Name == "shell"}
	}
	u.workers[0].load.busyFor = time.Hour
	sortWorkers(u.workers)
	var got []string
	for _, v := range u.workers {
		got = append(got, v.worker.Name)
	}
	if want := strings.Fields("begun idle arm busy long paused shell"); !slices.Equal(got, want) {
		t.Errorf("the order is %v, want %v", got, want)
	}
	if linux, arm := u.limitWorkersAtOnce("linux"), u.limitWorkersAtOnce("arm"); linux != 3 || arm != 1 {
		t.Errorf("it takes %d of six workers at once, and %d of one", linux, arm)
	}
}

func TestUpgradeAsksBeforeItGoesBack(t *testing.T) {
	for _, c := range []struct {
		runs, installed string
		asks            bool
	}{
		{"0.4.0", "0.4.0", false}, {"1.3.0-rc.1", "1.3.0", false}, {"dev", "dev", false},
		{"1.10.0 (commit c, date d)", "1.3.0", true}, {"", "1.3.1", true},
	} {
		v := serviceRunning(setup.Build{Version: c.runs}, nil)
		v.staged.Installed.Version = c.installed
		u := &upgrader{target: newBuild, workers: []*memberService{v}}
		if question := u.describeDowngrade(); (question != "") != c.asks {
			t.Errorf("where %q runs and %q is installed, it asks %q", c.runs, c.installed, question)
		}
	}
}

func TestInterruptedUpgradeSaysHowFarItHasCome(t *testing.T) {
	u := &upgrader{maintenance: &maintenance{}, target: newBuild}
	checkNote := func(want string) {
		t.Helper()
		if got := strings.Join(strings.Fields(u.describeInterruption()), " "); !strings.HasSuffix(got, want+" To go on, run the same command again.") {
			t.Errorf("it says %q, want %q", got, want)
		}
	}
	checkNote("nothing has been changed")
	u.workers = []*memberService{serviceRunning(newBuild, &pb.Worker{}), serviceRunning(oldBuild, &pb.Worker{})}
	u.workers[0].title, u.workers[1].title = "w1", "w2"
	u.noteFoundStages()
	checkNote("with the new weir: w1 not restarted yet: w2")
	u.noteStage(u.workers[1], stageDraining)
	checkNote("after the running ones: w2")
}
