//go:build linux

package fleet

import (
	"context"
	"encoding/json"
	"errors"
	"os/exec"
	"slices"

	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/jobkind"
)

// TakeRemoteStep runs one installation step on this machine. InstallOverSSH sends the request from
// the operator's machine.
func TakeRemoteStep(ctx context.Context, e *cmdenv.Env, req setup.Request) (err error) {
	m := setup.Machine{Root: "/"}
	o := ApplyOptions{
		Worker:    setup.Worker{Teams: req.Teams, DeclinesTeams: req.DeclinesTeams, Settings: req.Settings},
		BehindNAT: req.BehindNAT,
		Wait:      req.Wait,
	}
	switch {
	case req.Step == setup.StepInstallProgram:
		return setup.InstallProgram(ctx)
	case req.Node != nil:
		f, err := setup.ParseNodeFile(setup.Encode(*req.Node))
		if err == nil {
			err = m.CheckNoOtherCluster(ctx, f.Pins())
		}
		switch {
		case err != nil:
			return err
		case req.Step == setup.StepApply:
			return applyNode(ctx, e, f, o)
		case req.Step == setup.StepMeasure:
			return json.NewEncoder(e.Stdout).Encode(f.MeasureRoundTrips(ctx))
		case req.Step == setup.StepUpdateJoin:
			m.Notify = e.PrintStatus
			return m.UpdateJoin(f)
		}
		warnOfGossip(ctx, e, m, f)
		_, err = setup.NodeService.CheckUnit(ctx)
		return errors.Join(err, m.CheckNode(f), checkNodeMachine(ctx, e, m, f, req.BehindNAT))
	}
	if o.Worker.Capability, err = capability.Parse(req.Capability); err != nil {
		return err
	}
	if err := m.CheckNoOtherCluster(ctx, o.Worker.Capability.Pins()); err != nil {
		return err
	}
	if !m.IsWorker() {
		o.Worker.Name = req.WorkerName
	}
	if req.Step == setup.StepApply {
		return applyWorker(ctx, e, o)
	}
	return checkWorkerMachine(ctx, m, o.Worker, req.Step == setup.StepCheckInstalled)
}

// checkWorkerMachine refuses a machine on which applyWorker would fail.
func checkWorkerMachine(ctx context.Context, m setup.Machine, w setup.Worker, isInstalled bool) error {
	if _, err := m.CheckWorker(w); err != nil {
		return err
	}
	if _, err := setup.WorkerService.CheckUnit(ctx); err != nil {
		return err
	}
	if err := checkWorkerCanRun(ctx, m); err != nil {
		return err
	}
	if isInstalled {
		if err := checkNewWorker(w); err != nil {
			return err
		}
	}
	if !w.Teams || m.HasTeams() {
		return nil
	}
	report, err := inspectMachine(ctx)
	if err != nil {
		return err
	}
	gaps := report.Teams.All
	if _, err := exec.LookPath("slirp4netns"); err != nil && !isInstalled {
		gaps = slices.DeleteFunc(gaps, func(gap string) bool { return gap == report.Missing[jobkind.PrivateNetwork] })
	}
	return refuseTeamsGaps(ctx, m, w, gaps)
}
