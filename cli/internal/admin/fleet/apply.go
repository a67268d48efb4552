//go:build linux

package fleet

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

	"github.com/weirbuild/weir/cli/internal/admin/health"
	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/credentials/capfile"
	"github.com/weirbuild/weir/cli/internal/credentials/tlsdir"
	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/protocol/statustext"
	"github.com/weirbuild/weir/internal/text/textfile"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/workerd/machine"
)

// ApplyOptions are the flags of weir setup apply, which runs as root on the machine that is being set up.
type ApplyOptions struct {
	Worker         setup.Worker
	Teams          TeamsFlag
	BehindNAT      bool // the machine is the node, although it does not have the node's address itself
	Wait           time.Duration
	HasWorkerFlags bool // the command line has --name, --slots or --teams
}

// AdviseOnAppliedFile advises the user to delete the set-up file that was just applied, because it
// contains secrets. If the file is the original in the cluster directory, next to the CA's key, the
// advice is to move that directory off the machine instead.
func AdviseOnAppliedFile(e *cmdenv.Env, name string) {
	dir := clusterDir(filepath.Dir(name))
	if _, err := os.Stat(dir.joinPath("tls", tlsdir.CAKeyFile)); err == nil {
		e.PrintStatus("warning: %s has the key of the cluster's CA: "+
			"when the cluster is set up, move that directory to a machine that is neither a node nor a worker", dir)
	} else if file, err := os.Stat(name); err == nil && file.Mode().IsRegular() && !isSameFile(file, "/etc/weir/worker.cap") {
		fmt.Fprintf(e.Stdout, "%s contains secrets and is no longer needed here: delete it.\n", name)
	}
}

func isSameFile(file os.FileInfo, path string) bool {
	other, err := os.Stat(path)
	return err == nil && os.SameFile(file, other)
}

// ApplyFile makes this machine a node or a worker, with a file that PlanCluster has written.
// The file's content decides. A worker capability makes a worker, and a node's set-up file makes a node. A
// backup capability adds a snapshot agent to a node.
func ApplyFile(ctx context.Context, e *cmdenv.Env, file string, o ApplyOptions) error {
	if strings.Contains(file, "://") {
		return cmdenv.UsageError("give the name of a file, not a capability itself, which other users can see in ps")
	}
	data, err := mtls.ReadSecret(file)
	if err != nil {
		return cmdenv.UsageError("%w", err)
	}
	text := strings.TrimSpace(textfile.String(data))
	if strings.HasPrefix(text, "weir://") {
		if o.Worker.Capability, err = capability.Parse(text); err != nil {
			return cmdenv.UsageError("%s: %w", file, err)
		}
		kind := o.Worker.Capability.Param(capability.ParamKind)
		if kind == "backup" && !o.HasWorkerFlags {
			return applyBackups(ctx, e, o.Worker.Capability)
		}
		if kind != "worker" {
			return cmdenv.UsageError("%s is a capability of kind %q, which does not belong on a worker: "+
				"delete it here, and use worker.cap", file, kind)
		}
		teams := o.Teams.resolveFor(o.Worker.Capability, setup.Machine{Root: "/"}.IsNewWorker())
		o.Worker.Teams = teams == TeamsOn
		o.Worker.DeclinesTeams = teams == TeamsOff
		check := func(m setup.Machine) error { return checkWorkerMachine(ctx, m, o.Worker, true) }
		if err := installMissingProgram(ctx, e, setup.WorkerService, check); err != nil {
			return err
		}
		return applyWorker(ctx, e, o)
	}

	// The file is no capability, so it must be a node's set-up file.
	f, err := setup.ParseNodeFile([]byte(text))
	if err != nil {
		return cmdenv.UsageError("%s: %w; a node needs its NAME.setup, and a worker needs worker.cap", file, err)
	}
	if o.HasWorkerFlags {
		return cmdenv.UsageError("--name, --slots and --teams are for workers, but %s is the file of node %s", file, f.Name)
	}
	if err := completeNodeFile(ctx, e, setup.Machine{Root: "/"}, &f); err != nil {
		return cmdenv.UsageError("%w", err)
	}
	warnOfGossip(ctx, e, setup.Machine{Root: "/"}, f)
	if err := warnOfEnvFiles(e, f.Name, setup.LocalShell(ctx)); err != nil {
		return err
	}
	check := func(m setup.Machine) error {
		return errors.Join(m.CheckNode(f), checkNodeMachine(ctx, e, m, f, o.BehindNAT))
	}
	if err := installMissingProgram(ctx, e, setup.NodeService, check); err != nil {
		return err
	}
	return applyNode(ctx, e, f, o)
}

// installMissingProgram installs the running program, its users and its systemd units on a machine
// that lacks weir's package, as weir setup ssh does. It changes nothing if check fails.
func installMissingProgram(ctx context.Context, e *cmdenv.Env, service setup.Service, check func(setup.Machine) error) error {
	_, err := service.OpenMachine(ctx)
	if !errors.Is(err, setup.ErrNoService) || hasFile(setup.PackagedProgram) {
		// Any other error is left for the next step, which opens the machine again and reports it.
		return nil
	}
	if err := check(setup.Machine{Root: "/"}); err != nil {
		return cmdenv.UsageError("%w", err)
	}
	if err := setup.InstallProgram(ctx); err != nil {
		return fmt.Errorf("install weir: %w", err)
	}
	e.PrintStatus("installed this program as %s with its services, since the machine lacks weir's package", setup.PlainProgram)
	return nil
}

func applyNode(ctx context.Context, e *cmdenv.Env, f setup.NodeFile, o ApplyOptions) error {
	service := setup.NodeService
	m, err := service.OpenMachine(ctx)
	if err == nil {
		err = checkNodeMachine(ctx, e, m, f, o.BehindNAT)
	}
	m.Notify = e.PrintStatus
	if err == nil {
		err = m.InstallNode(f)
	}
	if err != nil {
		return cmdenv.UsageError("%w", err)
	}
	if err := startService(ctx, service, nodeHealthPage.findAddress(m), o.Wait); err != nil {
		return err
	}
	fmt.Fprintf(e.Stdout,
		"Node %s runs as the service %s. The other nodes, workers and clients\nmust reach it at %s (TCP).\n",
		f.Name, service.Unit, f.Node().Address())
	return nil
}

func applyBackups(ctx context.Context, e *cmdenv.Env, c capability.Capability) error {
	if _, err := setup.NodeService.OpenMachine(ctx); err != nil {
		return cmdenv.UsageError("%w", err)
	}
	if !setup.NodeService.IsRunning(ctx) {
		return cmdenv.UsageError("a backup capability is for a node, but %s does not run here: apply the node's file first",
			setup.NodeService.Unit)
	}
	if _, err := (capfile.RefreshOptions{}).ListMembers(ctx, e, c); err != nil {
		return fmt.Errorf("try the backup capability: %w", err)
	}
	options, err := e.CompleteOptions(client.Options{})
	if err != nil {
		return err
	}
	cl, err := client.New(c, options)
	if err != nil {
		return err
	}
	defer cl.Close()
	output, err := installBackupAgent(ctx, cl, setup.LocalBackupAgent(ctx), c)
	switch {
	case err != nil:
		return err
	case output != "":
		e.PrintStatus("%s", output)
	case setup.LocalBackupAgent(ctx).StoresOnNode():
		fmt.Fprint(e.Stdout, adviceOnBackups)
	}
	return nil
}

// applyWorker installs and starts the worker, and waits until it takes jobs. A pending capability belongs to a
// pool that weir setup finish has yet to create, so then it is enough that the worker has started.
func applyWorker(ctx context.Context, e *cmdenv.Env, o ApplyOptions) error {
	service := setup.WorkerService
	w := o.Worker
	m, err := service.OpenMachine(ctx)
	m.Notify = e.PrintStatus
	if err == nil {
		err = errors.Join(checkNewWorker(w), checkWorkerCanRun(ctx, m))
	}
	wasRunning := service.IsRunning(ctx)
	if err == nil {
		err = installWorker(ctx, e, m, w)
	}
	if err != nil {
		return cmdenv.UsageError("%w", err)
	}
	address := workerHealthPage.findAddress(m)
	began := time.Now()
	if err := startService(ctx, service, address, o.Wait); err != nil {
		return err
	}
	pool := w.Capability.Param(capability.ParamPool)
	unreached := reachAnyNode(ctx, e, w.Capability, cmp.Or(m.ReadClusterProxy(), os.Getenv(cmdenv.ProxyEnv)))
	switch isPending := w.Capability.Param(capability.ParamPending) != ""; {
	case isPending:
		if unreached != nil {
			e.PrintStatus("warning: %v", unreached)
		}
		fmt.Fprintf(e.Stdout, "The worker runs as the service %s. It takes jobs of pool %s once\n`weir setup finish` has run.\n",
			service.Unit, pool)
		return nil
	case unreached != nil && !wasRunning:
		// A new worker that reaches no node cannot become ready, so do not wait for that.
		return cmdenv.WithExitCode(cmdenv.ExitUnreachable, unreached)
	}
	if err := service.Await(ctx, began, o.Wait, func() error { return checkServiceHealth(ctx, address, false) }); err != nil {
		return errors.Join(err, unreached)
	}
	// Check again now that the service runs, this time through the service's own mounts.
	if err := checkJobPrograms(ctx, m); err != nil {
		return err
	}
	fmt.Fprintf(e.Stdout, "The worker runs as the service %s, and takes jobs of pool %s.\n", service.Unit, pool)
	return nil
}

// installWorker writes a worker's configuration. It enables container jobs if the machine can
// isolate them.
func installWorker(ctx context.Context, e *cmdenv.Env, m setup.Machine, w setup.Worker) error {
	// Check this first, so that nothing is tested on a machine that belongs to another cluster.
	if _, err := m.CheckWorker(w); err != nil {
		return err
	}
	report, err := inspectMachine(ctx)
	if err != nil {
		return err
	}
	if w.Teams && !m.HasTeams() {
		if err := refuseTeamsGaps(ctx, m, w, report.Teams.All); err != nil {
			return err
		}
	}
	whyNoContainers := explainNoContainers(report)
	w.Containers = whyNoContainers == ""
	if w.Settings, err = installProxy(ctx, e, m, w); err != nil {
		return err
	}
	needsRestart, err := m.CheckWorker(w)
	// With --teams, also restart if the configuration is newer than the running service: the
	// operator may have added teams to it.
	needsRestart = needsRestart || (w.Teams && setup.WorkerService.PredatesFile(ctx, setup.WorkerConfigPath))
	if err == nil && needsRestart {
		// Stop the worker before writing its settings, so that an interrupted run does not leave it
		// running with the old ones.
		e.PrintStatus("the worker restarts with its new settings when its running builds have ended; `journalctl -u weir-worker` names them")
		err = setup.WorkerService.Stop(ctx)
	}
	if err == nil {
		err = m.InstallWorker(w)
	}
	if err != nil {
		return err
	}
	if allowed, _ := m.Setting(setup.WorkerConfig, "allow-sandbox"); allowed != "true" && !w.Containers {
		e.PrintStatus("warning: the worker takes no --image or OBuilder jobs: %s. "+
			"Fix that and run this command again, or set allow-sandbox and allow-obuilder yourself", whyNoContainers)
	}
	adviseOnDockerfiles(e, m)
	if why := report.Missing[jobkind.PrivateNetwork]; why != "" {
		e.PrintStatus("warning: the worker takes no jobs with --network private or --service: %s, and restart weir-worker", why)
	} else if program, err := exec.LookPath("slirp4netns"); err == nil && setup.WorkerService.PredatesFile(ctx, program) {
		e.PrintStatus("slirp4netns is newer than the running worker: " +
			"if it takes no jobs with --network private or --service, restart weir-worker")
	}
	if err := setup.WorkerService.CheckStopIsHarmless(ctx); err != nil {
		e.PrintStatus("warning: weir-worker: %v", err)
	}
	return nil
}

// adviseOnDockerfiles says how to turn on Dockerfiles, if the machine has Docker and the worker has no such setting.
func adviseOnDockerfiles(e *cmdenv.Env, m setup.Machine) {
	engine, _ := m.Setting(setup.WorkerConfig, "docker")
	if _, err := exec.LookPath("docker"); err == nil && engine == "" {
		e.PrintStatus("Docker is installed, but the worker builds no Dockerfiles: see \"Build Dockerfiles\" in docs/operate/install.md")
	}
}

// inspectMachine tests whether this machine has what a new worker needs to run command, sandbox and
// obuilder jobs.
func inspectMachine(ctx context.Context) (*machine.Report, error) {
	return machine.Check(ctx, machine.Config{
		Dir:     setup.WorkerState,
		WorkDir: setup.WorkerWork,
		JobUser: setup.BuildAccount,
		Kinds:   []string{"command", "sandbox", "obuilder"},
	})
}

// explainNoContainers returns why the machine cannot run isolated containers, and how to fix that.
// It returns "" if the machine can run them.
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

// checkNewWorker returns an error if the worker could not start because git is missing, or because
// its name or number of slots is invalid.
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

// checkServiceHealth queries the health page of the node or worker that listens at the given
// address. The check passes if the service has no health page on the loopback interface.
// If live is true, the service only has to be alive. Otherwise it must be ready.
func checkServiceHealth(ctx context.Context, listen string, live bool) error {
	var targets []health.Page
	if address, err := health.LoopbackAddress(listen); err == nil {
		targets = []health.Page{{Address: address}}
	}
	_, err := health.CheckPage(ctx, targets, live)
	if page, ok := errors.AsType[*health.PageError](err); ok && page.Says == statustext.Draining {
		// A draining worker counts as healthy. With --one-job, a worker drains as soon as it has a
		// job.
		return nil
	}
	return err
}

// reachAnyNode returns nil if any node named in a worker's capability answers, and otherwise an
// error with the reason for each node. The capability's token need not be valid.
func reachAnyNode(ctx context.Context, e *cmdenv.Env, c capability.Capability, proxy string) error {
	cl, err := client.New(c, client.Options{FixedAddresses: true, Agent: "weir/" + e.Version, Proxy: proxy})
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
	return fmt.Errorf("the worker has started and keeps trying, but reaches no node:%s\n"+
		"If it needs a proxy for that, set http-proxy in %s, and restart weir-worker", lines.String(), setup.WorkerConfigPath)
}
