//go:build linux

package processtest

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
)

// TestUpgrade starts a cluster of the last release and upgrades it to this build one process at a
// time, nodes first or workers first. Meanwhile clients of that release submit and follow
// builds. No command may fail, no build may run twice, and every log must be complete.
func TestUpgrade(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	t.Parallel()
	cases := map[string]struct {
		store string
		roll  func(*upgrade)
	}{
		"nodes-first":   {"bolt", (*upgrade).nodesFirst},
		"workers-first": {"wal", (*upgrade).workersFirst},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			released := weirtest.ReleasedProgram(t)
			w := start(t, local.Config{Binary: released, LogStore: c.store, Flags: []string{"--snapshot-entries", "16"}})
			u := &upgrade{
				world:    w,
				old:      w.withProgram(released),
				released: released,
				capFile:  w.createPool("p", nil),
				stop:     make(chan struct{}),
			}
			u.ci = w.createClient("ci")
			u.running = map[string]*local.Process{}
			for _, name := range []string{"w1", "w2"} {
				u.running[name] = w.worker("p", name, u.capFile, 3, "--label", "worker="+name)
			}
			w.Binary = weirtest.Program(t)
			load := u.startClients()
			c.roll(u)
			close(u.stop)
			w.Must(load.Wait())
			if extra := w.ledger.verify(); extra > 0 {
				t.Errorf("%d builds were started again", extra)
			}
			t.Logf("%d builds", len(w.ledger.jobs))
		})
	}
}

// upgrade is a cluster of the last release that is being upgraded under load.
type upgrade struct {
	*world
	old      *world // the same cluster, used through the last release's command line
	released string
	ci       string // file with a client's capability
	capFile  string // file with the workers' capability
	running  map[string]*local.Process
	done     atomic.Int64
	stop     chan struct{}
}

// startClients starts clients that submit and follow one build after another until stop is closed.
func (u *upgrade) startClients() *errgroup.Group {
	var load errgroup.Group
	for i := range 3 {
		load.Go(func() error {
			for n := 0; ; n++ {
				select {
				case <-u.stop:
					return nil
				default:
				}
				b := build{name: fmt.Sprintf("client-%d build-%d", i, n), lines: 40 * (1 + n%50), pause: "0.1"}
				if err := u.checkBuild(b, u.submit(b)); err != nil {
					return err
				}
				u.done.Add(1)
			}
		})
	}
	u.waitForProgress()
	return &load
}

// submit starts a build with the last release's command line.
func (u *upgrade) submit(b build, flags ...string) *command {
	return u.old.startWeir(u.ci, slices.Concat([]string{"submit", "--pool", "p"}, flags, []string{"--", "sh", "-c", b.script(u.shared)})...)
}

// checkBuild waits for a build, and compares what its client saw with its log.
func (u *upgrade) checkBuild(b build, c *command) error {
	a := c.wait()
	first, _, _ := strings.Cut(a.Out, "\n")
	if want := b.log(strings.TrimPrefix(first, "Building on ")); a.Code != 0 || a.Out != want {
		return fmt.Errorf("%s: exit code %d, %d bytes of a log of %d\n%s", b.name, a.Code, len(a.Out), len(want), a.Err)
	}
	u.ledger.recordJob(c.job(), b)
	return nil
}

// waitForProgress waits until the clients have finished more builds.
func (u *upgrade) waitForProgress() {
	u.t.Helper()
	first := u.done.Load()
	u.WaitUntil("builds to go on", func() bool { return u.done.Load() >= first+6 })
}

// startLongBuild starts a build that pauses halfway until the test creates a file with the build's
// name.
func (u *upgrade) startLongBuild(name string, flags ...string) (b build, c *command) {
	u.t.Helper()
	b = build{name: name, lines: 2000}
	c = u.submit(b, flags...)
	u.WaitUntil("build "+name, func() bool { return c.out.Contains(name + " line 1000\n") })
	return b, c
}

func (u *upgrade) nodesFirst() {
	u.upgradeNodes()
	u.checkFilesWork()
	u.upgradeWorkers()
	if weirtest.HasNewFeatureLevel {
		u.checkDowngradeFails()
	} else {
		u.downgradeNodes()
	}
}

func (u *upgrade) workersFirst() {
	u.upgradeWorkers()
	u.checkFilesWork()
	u.upgradeNodes()
}

// checkFilesWork runs a job with an upload, a cache and an artifact from the command lines of both releases.
func (u *upgrade) checkFilesWork() {
	u.t.Helper()
	for name, w := range map[string]*world{"released": u.old, "new": u.world} {
		source, downloads := u.t.TempDir(), u.t.TempDir()
		u.Must(os.WriteFile(filepath.Join(source, "in"), []byte(name), 0o644))
		w.ok(u.ci, "submit", "--pool", "p", "--upload", source, "--cache", "build", "--artifact", "out", "--download", downloads,
			"--", "sh", "-c", "cp in build/copy && cp build/copy out")
		if got, err := os.ReadFile(filepath.Join(downloads, "out")); string(got) != name {
			u.t.Errorf("the %s command line has downloaded %q, %v", name, got, err)
		}
	}
}

func (u *upgrade) upgradeNodes() { u.restartNodes("over-the-upgrade") }

func (u *upgrade) downgradeNodes() {
	u.Binary = u.released
	u.restartNodes("over-the-downgrade")
	u.checkFilesWork()
}

// restartNodes restarts the nodes with u.Binary, the leader last. A build runs throughout.
func (u *upgrade) restartNodes(buildName string) {
	u.t.Helper()
	b, c := u.startLongBuild(buildName)
	leader, others := u.FindLeader()
	for _, n := range append(others, leader) {
		u.WaitUntil("a snapshot on "+n.Name, func() bool {
			all, err := filepath.Glob(filepath.Join(n.DataDir(), "snapshots", "*[0-9]"))
			return err == nil && len(all) > 0
		})
		u.Must(n.Process.Stop())
		earlierLog := nodeLog(n)
		u.RestartNode(n)
		if !strings.Contains(strings.TrimPrefix(nodeLog(n), earlierLog), "state restored from a snapshot") {
			u.t.Errorf("%s did not read the other program's snapshot", n.Name)
		}
		u.waitForProgress()
	}
	u.touch(b.name)
	u.Must(u.checkBuild(b, c))
}

// upgradeWorkers drains each worker and restarts it with this build.
func (u *upgrade) upgradeWorkers() {
	u.t.Helper()
	for _, name := range []string{"w1", "w2"} {
		// Keep the worker busy: an idle worker would exit before the test sees it draining.
		b, c := u.startLongBuild("over-"+name, "--label", "worker="+name)
		p := u.running[name]
		u.Must(p.Signal(syscall.SIGTERM))
		u.WaitUntil(name+" to drain", func() bool { return u.workerState("p", name) == "draining" })
		u.touch(b.name)
		u.Must(u.checkBuild(b, c))
		if code := u.waitForExit(p); code != 0 {
			u.t.Errorf("worker %s ended with exit code %d", name, code)
		}
		u.running[name] = u.worker("p", name, u.capFile, 3, "--label", "worker="+name)
		u.waitForProgress()
	}
}

// checkDowngradeFails starts the last release on an upgraded node's data. The node must exit and
// say which release it needs.
func (u *upgrade) checkDowngradeFails() {
	u.t.Helper()
	n := u.Nodes[0]
	u.WaitUntil("the new feature level", func() bool { return u.NodeStatus(n).GetAgreedLevel() == fsm.FeatureLevel })
	u.Must(n.Process.Stop())
	u.Binary = u.released
	u.Must(u.StartNode(slices.Index(u.Nodes, n)))
	if code := u.waitForExit(n.Process); code == 0 || !strings.Contains(nodeLog(n), "upgrade this node") {
		u.t.Errorf("the released program on newer data: exit code %d", code)
	}
	u.Binary = weirtest.Program(u.t)
	u.RestartNode(n)
}
