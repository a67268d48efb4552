//go:build linux

package cli

import (
	"context"
	"encoding/json"
	"errors"
	"os/exec"
	"slices"

	"github.com/weirbuild/weir/cli/internal/setup"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/jobkind"
)

func (e *env) takeSetupStep(ctx context.Context, req setup.Request) (err error) {
	m := setup.Machine{Root: "/"}
	o := applyOptions{worker: setup.Worker{Teams: req.Teams, Settings: req.Settings}, behindNAT: req.BehindNAT, wait: req.Wait}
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
			return e.applyNode(ctx, f, o)
		case req.Step == setup.StepMeasure:
			return json.NewEncoder(e.stdout).Encode(f.MeasureRoundTrips(ctx))
		case req.Step == setup.StepUpdateJoin:
			m.Notify = e.printStatus
			return m.UpdateJoin(f)
		}
		e.warnOfGossip(ctx, m, f)
		_, err = setup.NodeService.CheckUnit(ctx)
		return errors.Join(err, m.CheckNode(f), e.checkNodeMachine(ctx, m, f, req.BehindNAT))
	}
	if o.worker.Capability, err = capability.Parse(req.Capability); err != nil {
		return err
	}
	if err := m.CheckNoOtherCluster(ctx, o.worker.Capability.Pins()); err != nil {
		return err
	}
	if !m.IsWorker() {
		o.worker.Name = req.WorkerName
	}
	if req.Step == setup.StepApply {
		return e.applyWorker(ctx, o)
	}
	return checkWorkerMachine(ctx, m, o.worker, req.Step == setup.StepCheckInstalled)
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
	return refuseTeamsGaps(gaps)
}
