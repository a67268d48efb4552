package fleet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
)

type UpgradeOptions struct {
	Packages []string
	Parallel int
	IsDryRun bool
}

// Upgrade installs a new weir on all nodes and workers, and restarts them with it.
func Upgrade(ctx context.Context, e *cmdenv.Env, o UpgradeOptions, shared MaintenanceOptions) error {
	if err := cmp.Or(o.checkFlags(), shared.checkWait()); err != nil {
		return err
	}
	s, err := beginMaintenance(ctx, e, shared)
	if err != nil {
		return err
	}
	defer s.endMaintenance()
	defer explainInterrupts(e, &s.interruptNote)()
	err = (&upgrader{maintenance: s, UpgradeOptions: o}).upgradeCluster(ctx)
	return withMajorityAdvice(ctx, e, s.admin, err)
}

func (o UpgradeOptions) checkFlags() error {
	if o.Parallel < 1 {
		return cmdenv.UsageError("--parallel %d: at least 1", o.Parallel)
	}
	for _, file := range o.Packages {
		if _, err := os.Stat(file); err != nil {
			return cmdenv.UsageError("--package: %w", err)
		}
		if ending := filepath.Ext(file); ending != ".deb" && ending != ".rpm" {
			return cmdenv.UsageError("--package %s: give a .deb or .rpm file", file)
		}
	}
	return nil
}

// upgrader is one run of weir setup upgrade. Each run works out what is left to do from what each
// machine has installed and is running. The only state that it reads from earlier runs is
// unverifiedFile. It never pauses a worker, so an interruption leaves nothing to undo.
type upgrader struct {
	*maintenance
	UpgradeOptions

	// The following fields are set by checkCluster.
	nodes, workers []*memberService
	// target is the new build on the first node. Its checksum differs on other CPU
	// architectures.
	target      setup.Build
	targetLevel uint32
	before      *pb.StatusOfNodes
	ca          *mtls.Authority // nil if no certificate is renewed
	renewals    []renewal

	snapshot string // path of the snapshot saved before the upgrade, or ""

	mu         sync.Mutex
	leftOut    []error           // one error for each thing that the upgrade has skipped
	unverified map[string]string // the content of unverifiedFile
}

// upgradeMachine is a machine that has a copy of the new weir.
type upgradeMachine struct {
	*memberMachine
	services     []*memberService
	wasInstalled bool // the new weir was already installed when this run began

	mu          sync.Mutex // serializes use of the shell, which runs one script at a time
	staged      *setup.Upgrade
	isInstalled bool
}

// memberService is a node or a worker.
type memberService struct {
	*upgradeMachine
	unit  setup.Service
	title string        // as in "node n1"
	found setup.Process // the service's process when this run checked it

	load workerLoad
	turn workerTurn

	stage upgradeStage // guarded by upgrader.mu

	// healthyPID is the id of the process that has passed the health checks with the new weir, or
	// 0. It is guarded by upgradeMachine.mu.
	healthyPID int
}

func (s *memberService) readProcess() (setup.Process, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.remote.ReadProcess(s.unit)
}

func (s *memberService) runsNew(p setup.Process) bool { return p.Sum == s.staged.New.Sum }

func (s *memberService) runsOld(p setup.Process) bool { return p.Sum != "" && !s.runsNew(p) }

// needsRestart reports whether the service was not running the new weir when this run checked it.
func (s *memberService) needsRestart() bool { return !s.runsNew(s.found) }

func (u *upgrader) upgradeCluster(ctx context.Context) error {
	if err := u.checkCluster(ctx); err != nil {
		return err
	}
	u.noteLoads(ctx)
	u.printSteps()
	risk := strings.TrimSpace(u.describeDowngrade() + " " + u.describeOutage())
	if u.IsDryRun {
		u.printDryRunEnd(risk)
		return u.reportLeftOut("the upgrade would leave out:")
	}
	if len(u.leftOut) > 0 {
		u.PrintStatus("%s", listErrors("warning: the upgrade leaves out:", u.leftOut))
	}
	if risk != "" {
		if err := u.confirmRisk(risk); err != nil {
			return err
		}
	}
	u.noteFoundStages()
	if err := u.saveLogins(); err != nil {
		return err
	}
	for _, step := range []func(context.Context) error{u.renewDueCertificates, u.saveSnapshotBefore,
		u.upgradeNodes, u.updatePlan, u.upgradeWorkers, u.checkResult} {
		if err := step(ctx); err != nil {
			return u.reportStop(ctx, err)
		}
	}
	u.offerBackups()
	release := ui.Clean(u.target.Release())
	if len(u.leftOut) > 0 {
		return u.reportLeftOut(fmt.Sprintf("the nodes run %s, but the upgrade has left out:", release))
	}
	_, err := fmt.Fprintf(u.Stdout, "The cluster runs %s: %s and %s.\n", release,
		ui.Count(len(u.nodes), "node", "nodes"), ui.Count(len(u.workers), "worker", "workers"))
	return err
}

func (u *upgrader) renewDueCertificates(ctx context.Context) error {
	for _, r := range u.renewals {
		// A node that is down is no error: the upgrade starts it later.
		if err := u.renewNode(ctx, u.ca, r); err != nil && !errors.Is(err, errNodeIsDown) {
			return r.describeError(err)
		}
	}
	return nil
}

// updatePlan saves the new packages in the cluster directory, so that machines which are added
// later get the same release as the nodes.
func (u *upgrader) updatePlan(context.Context) error {
	return u.dir.savePackages(&u.plan, u.Packages)
}

// leaveOut records something that the upgrade skips, to be reported at the end.
func (u *upgrader) leaveOut(err error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.leftOut = append(u.leftOut, err)
}

// installWeir installs the new weir on a machine, unless it is installed already.
func (u *upgrader) installWeir(m *upgradeMachine) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.isInstalled {
		return nil
	}
	u.PrintStatus("installing %s on %s", ui.Clean(u.target.Release()), m.login)
	hasProved := func(v *memberService) bool { return v.runsOld(v.found) && v.found.Age >= settleTime }
	if err := m.remote.InstallUpgrade(m.staged, slices.ContainsFunc(m.services, hasProved)); err != nil {
		return m.describeError(err)
	}
	m.isInstalled = true
	return nil
}
