//go:build linux

package fleet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/scheduler"
	"github.com/weirbuild/weir/workerd"
	"github.com/weirbuild/weir/workerd/machine"
)

// healthPage says where a service serves its health and metrics.
type healthPage struct{ config, key, usualAddress string }

var (
	nodeHealthPage   = healthPage{setup.NodeConfig, "http-listen", scheduler.Default().HTTPListen}
	workerHealthPage = healthPage{setup.WorkerConfig, "metrics-listen", workerd.DefaultMetricsListen}
)

// findAddress returns the address of the health page according to the machine's configuration, or
// "" if the page is turned off.
func (p healthPage) findAddress(m setup.Machine) string {
	if address, isSet := m.Setting(p.config, p.key); isSet {
		return address
	}
	return p.usualAddress
}

// checkPort returns an error if another program already uses the health page's port.
func (p healthPage) checkPort(address string) error {
	if address == "" {
		return nil
	}
	if err := setup.CheckListen(address); err != nil {
		return fmt.Errorf("weir cannot use %s for health checks and metrics: "+
			"stop the program that has this port, or write /etc/weir/%s yourself, with another %s (%w)", address, p.config, p.key, err)
	}
	return nil
}

// checkNodeMachine refuses a machine on which a node could not work.
func checkNodeMachine(ctx context.Context, e *cmdenv.Env, m setup.Machine, f setup.NodeFile, isBehindNAT bool) error {
	err := errors.Join(f.CheckHosts(ctx, isBehindNAT), f.CheckClock(e.Now()))
	if err == nil && !setup.NodeService.IsRunning(ctx) {
		address, isSet := m.PlannedNodeSetting(f, nodeHealthPage.key)
		if !isSet {
			address = nodeHealthPage.usualAddress
		}
		err = errors.Join(f.Node().CheckPort(), nodeHealthPage.checkPort(address))
	}
	return err
}

func warnOfGossip(ctx context.Context, e *cmdenv.Env, m setup.Machine, f setup.NodeFile) {
	if err := m.CheckGossip(ctx, f.Node(), setup.NodeService.IsRunning(ctx)); err != nil {
		e.PrintStatus("warning: %v. The node works without gossip", err)
	}
}

// checkWorkerCanRun refuses a machine on which a worker would not start, or on which its jobs would fail.
func checkWorkerCanRun(ctx context.Context, m setup.Machine) error {
	err := checkJobPrograms(ctx, m)
	if !setup.WorkerService.IsRunning(ctx) {
		err = errors.Join(err, workerHealthPage.checkPort(workerHealthPage.findAddress(m)))
	}
	return err
}

// checkJobPrograms checks that the jobs' user can execute a program from the work directory. If the
// worker's service is running, the check sees the directory through the service's mounts.
func checkJobPrograms(ctx context.Context, m setup.Machine) error {
	setting := func(key string) string { value, _ := m.Setting(setup.WorkerConfig, key); return value }
	if setting("allow-command") == "false" {
		return nil
	}
	workDir := cmp.Or(setting("work-dir"), setup.WorkerWork)
	if stateDir := setting("state-dir"); setting("work-dir") == "" && stateDir != "" {
		workDir = stateDir + "-work"
	}
	seen := setup.WorkerService.ResolvePath(ctx, workDir)
	if p := machine.CheckPrograms(ctx, seen, cmp.Or(setting("job-user"), setup.BuildAccount)); !p.OK {
		return fmt.Errorf("%s: %s", strings.ReplaceAll(p.Says, seen, workDir), p.Fix)
	}
	return nil
}

// installProxy configures a new worker to use the machine's HTTP proxy. Where it cannot, it tells
// the user how to do so. It returns w.Settings with any additions for the proxy.
func installProxy(ctx context.Context, e *cmdenv.Env, m setup.Machine, w setup.Worker) (settings string, err error) {
	proxy := m.FindProxy()
	if proxy.URL == "" {
		return w.Settings, nil
	}
	if setup.WorkerService.HasOwnVariables(ctx) && (m.IsWorker() || !m.HasProxyFile()) {
		return w.Settings, nil
	}
	if m.IsWorker() || len(proxy.Variables) == 0 {
		e.PrintStatus("warning: %s names a proxy, which git, registries and jobs do not use. "+
			"If they need it, add `Environment=https_proxy=URL` with "+
			"`systemctl edit weir-worker`, set `pass-env: [https_proxy]` in %s, and restart weir-worker", proxy.Source, setup.WorkerConfigPath)
	}
	if m.IsWorker() {
		return w.Settings, nil
	}
	isForCluster := reachAnyNode(ctx, e, w.Capability, "") != nil && reachAnyNode(ctx, e, w.Capability, proxy.URL) == nil
	if isForCluster {
		e.PrintStatus("the worker reaches the nodes through the proxy in %s", proxy.Source)
	}
	switch {
	case len(proxy.Variables) == 0 && !isForCluster:
		return w.Settings, nil
	case proxy.HasPassword():
		e.PrintStatus("the worker uses the proxy in %s for git and registries. "+
			"Jobs do not get it, because it has a password: see pass-env", proxy.Source)
	case len(proxy.Variables) > 0:
		e.PrintStatus("the worker and its jobs use the proxy in %s", proxy.Source)
	}
	return proxy.PassToJobs(w.Settings), m.InstallProxy(ctx, proxy, isForCluster)
}
