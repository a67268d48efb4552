//go:build linux

package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/setup"
	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/textfile"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/workerd/machine"
)

type applyOptions struct {
	worker         setup.Worker
	behindNAT      bool
	wait           time.Duration
	hasWorkerFlags bool
}

// adviseOnAppliedFile says to delete a copy, but not the original in the plan's directory.
func (e *env) adviseOnAppliedFile(name string) {
	dir := clusterDir(filepath.Dir(name))
	if _, err := os.Stat(dir.joinPath("tls", caKeyFile)); err == nil {
		e.printStatus("warning: %s has the key of the cluster's CA: when the cluster is set up, move that directory to a machine that is neither a node nor a worker", dir)
	} else if file, err := os.Stat(name); err == nil && file.Mode().IsRegular() && !isSameFile(file, "/etc/weir/worker.cap") {
		fmt.Fprintf(e.stdout, "%s contains secrets and is no longer needed here: delete it.\n", name)
	}
}

func isSameFile(file os.FileInfo, path string) bool {
	other, err := os.Stat(path)
	return err == nil && os.SameFile(file, other)
}

func (e *env) applySetupFile(ctx context.Context, file string, o applyOptions) error {
	if strings.Contains(file, "://") {
		return usageError("give the name of a file, not a capability itself, which other users can see in ps")
	}
	data, err := mtls.ReadSecret(file)
	if err != nil {
		return usageError("%w", err)
	}
	text := strings.TrimSpace(textfile.String(data))
	if strings.HasPrefix(text, "weir://") {
		if o.worker.Capability, err = capability.Parse(text); err != nil {
			return usageError("%s: %w", file, err)
		}
		if kind := o.worker.Capability.Param(capability.ParamKind); kind != "worker" {
			return usageError("%s is a capability of kind %q, which does not belong on a worker: delete it here, and use worker.cap", file, kind)
		}
		return e.applyWorker(ctx, o)
	}
	f, err := setup.ParseNodeFile([]byte(text))
	if err != nil {
		return usageError("%s: %w; a node needs its NAME.setup, and a worker needs worker.cap", file, err)
	}
	if o.hasWorkerFlags {
		return usageError("--name, --slots and --teams are for workers, but %s is the file of node %s", file, f.Name)
	}
	e.warnOfGossip(ctx, setup.Machine{Root: "/"}, f)
	return e.applyNode(ctx, f, o)
}

func (e *env) applyNode(ctx context.Context, f setup.NodeFile, o applyOptions) error {
	service := setup.NodeService
	m, err := service.OpenMachine(ctx)
	if err == nil {
		err = e.checkNodeMachine(ctx, m, f, o.behindNAT)
	}
	m.Notify = e.printStatus
	if err == nil {
		err = m.InstallNode(f)
	}
	if err != nil {
		return usageError("%w", err)
	}
	if err := startService(ctx, service, nodeHealthPage.findAddress(m), o.wait); err != nil {
		return err
	}
	fmt.Fprintf(e.stdout, "Node %s runs as the service %s. The other nodes, workers and clients\nmust reach it at %s (TCP).\n", f.Name, service.Unit, f.Node().Address())
	return nil
}

func (e *env) applyWorker(ctx context.Context, o applyOptions) error {
	service, w := setup.WorkerService, o.worker
	m, err := service.OpenMachine(ctx)
	m.Notify = e.printStatus
	if err == nil {
		err = errors.Join(checkNewWorker(w), checkWorkerCanRun(ctx, m))
	}
	wasRunning := service.IsRunning(ctx)
	if err == nil {
		err = e.installWorker(ctx, m, w)
	}
	if err != nil {
		return usageError("%w", err)
	}
	address := workerHealthPage.findAddress(m)
	began := time.Now()
	if err := startService(ctx, service, address, o.wait); err != nil {
		return err
	}
	pool, unreached := w.Capability.Param(capability.ParamPool), e.reachAnyNode(ctx, w.Capability, cmp.Or(m.ReadClusterProxy(), os.Getenv(proxyEnv)))
	switch isPending := w.Capability.Param(capability.ParamPending) != ""; {
	case isPending:
		if unreached != nil {
			e.printStatus("warning: %v", unreached)
		}
		fmt.Fprintf(e.stdout, "The worker runs as the service %s. It takes jobs of pool %s once\n`weir setup finish` has run.\n", service.Unit, pool)
		return nil
	case unreached != nil && !wasRunning:
		return withExitCode(exitUnreachable, unreached)
	}
	if err := service.Await(ctx, began, o.wait, func() error { return checkServiceHealth(ctx, address, false) }); err != nil {
		return errors.Join(err, unreached)
	}
	if err := checkJobPrograms(ctx, m); err != nil { // now with the service's own mounts
		return err
	}
	fmt.Fprintf(e.stdout, "The worker runs as the service %s, and takes jobs of pool %s.\n", service.Unit, pool)
	return nil
}

// installWorker configures a worker for all that the machine can isolate.
func (e *env) installWorker(ctx context.Context, m setup.Machine, w setup.Worker) error {
	if _, err := m.CheckWorker(w); err != nil { // before anything is tried on another cluster's machine
		return err
	}
	report, err := inspectMachine(ctx)
	if err != nil {
		return err
	}
	if w.Teams && !m.HasTeams() {
		if err := refuseTeamsGaps(report.Teams.All); err != nil {
			return err
		}
	}
	whyNoContainers := explainNoContainers(report)
	w.Containers = whyNoContainers == ""
	if w.Settings, err = e.installProxy(ctx, m, w); err != nil {
		return err
	}
	needsRestart, err := m.CheckWorker(w)
	// The operator may have added teams.
	needsRestart = needsRestart || (w.Teams && setup.WorkerService.PredatesFile(ctx, setup.WorkerConfigPath))
	if err == nil && needsRestart { // stopping comes first, so that an interrupted run leaves no worker with old settings
		e.printStatus("the worker restarts with its new settings when its running builds have ended")
		err = setup.WorkerService.Stop(ctx)
	}
	if err == nil {
		err = m.InstallWorker(w)
	}
	if err != nil {
		return err
	}
	if allowed, _ := m.Setting(setup.WorkerConfig, "allow-sandbox"); allowed != "true" && !w.Containers {
		e.printStatus("warning: the worker takes no --image or OBuilder jobs: %s. Fix that and run this command again, or set allow-sandbox and allow-obuilder yourself", whyNoContainers)
	}
	if why := report.Missing[jobkind.PrivateNetwork]; why != "" {
		e.printStatus("warning: the worker takes no jobs with --network private or --service: %s, and restart weir-worker", why)
	} else if program, err := exec.LookPath("slirp4netns"); err == nil && setup.WorkerService.PredatesFile(ctx, program) {
		e.printStatus("slirp4netns is newer than the running worker: if it takes no jobs with --network private or --service, restart weir-worker")
	}
	if err := setup.WorkerService.CheckStopIsHarmless(ctx); err != nil {
		e.printStatus("warning: weir-worker: %v", err)
	}
	return nil
}

// inspectMachine tries what the kinds of job of a new worker need.
func inspectMachine(ctx context.Context) (*machine.Report, error) {
	return machine.Check(ctx, machine.Config{Dir: setup.WorkerState, WorkDir: setup.WorkerWork, JobUser: setup.BuildAccount, Kinds: []string{"command", "sandbox", "obuilder"}})
}

func refuseTeamsGaps(gaps []string) error {
	if len(gaps) > 0 {
		return fmt.Errorf("--teams would not work on this machine: %s", strings.Join(gaps, "; "))
	}
	return nil
}

// explainNoContainers says why the machine cannot run containers in isolation, and what to do; "": it can.
func explainNoContainers(r *machine.Report) string {
	var reasons []string
	for _, p := range r.Parts {
		if slices.ContainsFunc(r.Kinds, func(k machine.Kind) bool { return k.Name == "sandbox" && slices.Contains(k.Missing, p.Name) }) {
			reasons = append(reasons, fmt.Sprintf("%s is missing (to fix: %s)", p.Name, p.Fix))
		}
	}
	if len(reasons) == 0 {
		reasons = r.Teams.Containers
	}
	return strings.Join(reasons, "; ")
}

// startService starts a service, and waits until it answers at the address of its health page.
func startService(ctx context.Context, s setup.Service, address string, wait time.Duration) error {
	began := time.Now()
	if err := s.Start(ctx); err != nil {
		return err
	}
	return s.Await(ctx, began, wait, func() error { return checkServiceHealth(ctx, address, true) })
}

// checkNewWorker refuses what would keep a worker from starting.
func checkNewWorker(w setup.Worker) error {
	if _, err := exec.LookPath("git"); err != nil {
		return errors.New("a worker needs git: install it (apt install git, or dnf install git)")
	}
	if w.Slots < 0 || w.Slots > fsm.MaxSlots {
		return fmt.Errorf("--slots %d: give a number from 1 to %d", w.Slots, fsm.MaxSlots)
	}
	if w.Name != "" {
		return fsm.ValidateName("worker", w.Name)
	}
	host, _ := os.Hostname()
	if err := fsm.ValidateName("worker", host); err != nil {
		return fmt.Errorf("this host's name cannot be the worker's: %w; choose one with --name", err)
	}
	return nil
}

// checkServiceHealth asks the node or worker that listens at an address. One that serves no health
// page on loopback passes.
func checkServiceHealth(ctx context.Context, listen string, live bool) error {
	var targets []healthTarget
	if address, err := loopbackAddress(listen); err == nil {
		targets = []healthTarget{{address: address}}
	}
	_, err := checkHealth(ctx, targets, live)
	if err != nil && strings.HasSuffix(err.Error(), ": draining") { // as with --one-job, once it has a job
		return nil
	}
	return err
}

// reachAnyNode says why no node of a worker's capability answers. It needs no valid token.
func (e *env) reachAnyNode(ctx context.Context, c capability.Capability, proxy string) error {
	cl, err := client.New(c, client.Options{FixedAddresses: true, Agent: "weir/" + e.version, Proxy: proxy})
	if err != nil {
		return err
	}
	defer cl.Close()
	reports := cl.Survey(ctx)
	if slices.ContainsFunc(reports, func(r client.NodeReport) bool { return r.Err == nil || client.Reason(r.Err) != "" }) {
		return nil
	}
	var lines strings.Builder
	for _, r := range reports {
		fmt.Fprintf(&lines, "\n  %s: %s", r.Address, explainUnreachable(r))
	}
	return fmt.Errorf("the worker has started and keeps trying, but reaches no node:%s\nIf it needs a proxy for that, set http-proxy in %s, and restart weir-worker", lines.String(), setup.WorkerConfigPath)
}
