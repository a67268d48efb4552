package fleet

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/charmbracelet/x/term"

	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/cli/internal/admin/sshshell"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// weir setup ssh makes machines into nodes and workers. The cluster directory, on the operator's machine, has
// the cluster's keys and its plan: the list of its machines, with the pool and the timing profile.
//
// A run has two halves. The first extends the plan in memory, logs in to all machines, checks them, and asks
// the user about every doubt. It installs nothing. The second half, setUpMachines, saves the plan, installs
// weir, starts the nodes and then the workers, and runs a test build. A new check belongs in the first half.

// InstallOptions are the flags of weir setup ssh.
type InstallOptions struct {
	Dir, Pool, Profile string
	Workers, Packages  []string
	Zones              []string
	SSHUser            SSHUser
	Teams              TeamsFlag
	BehindNAT          bool
	Wait               time.Duration

	Restore string // snapshot to restore onto empty nodes, or ""
	Yes     bool   // confirms for Restore that the old nodes are switched off
}

// InstallOverSSH sets up a cluster, or adds machines to one. isGiven reports whether the command line has a flag.
func InstallOverSSH(ctx context.Context, e *cmdenv.Env, nodes []string, o InstallOptions, isGiven func(flag string) bool) error {
	if err := o.SSHUser.check(); err != nil {
		return err
	}
	nodes = o.SSHUser.addToAll(nodes)
	o.Workers = o.SSHUser.addToAll(o.Workers)
	s := &installer{Env: e, InstallOptions: o, dir: findClusterDir(o.Dir)}
	defer s.logOut()
	defer explainInterrupts(e, &s.interruptNote)()

	// Run the set-up. The rest of the function only adds advice to an error.
	err := s.install(ctx, nodes, isGiven)
	if err != nil && s.restoration != nil && s.restoration.isDone {
		return fmt.Errorf("%w\nThe snapshot is restored, so leave out --restore and --yes from now on", err)
	}
	if s.restoration == nil && !s.hadNoMajority && client.Reason(err) == reason.Empty {
		advice := "If a run with --restore was interrupted, it has not restored the snapshot yet: repeat it with --restore"
		return cmdenv.WithExitCode(cmdenv.ExitCode(err), fmt.Errorf("%s\n%s", cmdenv.ErrorMessage(err), advice))
	}
	if err == nil || !s.hadNoMajority {
		return err
	}
	return e.WithClient(func(cl *client.Client) error { return withMajorityAdvice(ctx, e, cl, err) })
}

func (in *installer) install(ctx context.Context, nodes []string, isGiven func(flag string) bool) error {
	if err := in.openSnapshot(ctx, nodes); err != nil {
		return err
	}
	if err := in.makePlan(ctx, nodes, isGiven); err != nil {
		return cmdenv.UsageError("%w", err)
	}
	if in.restoration != nil {
		if err := in.refuseExpiredCertificates(); err != nil {
			return err
		}
		if err := in.refuseAnsweringCluster(ctx); err != nil {
			return err
		}
	}
	if in.isNewPlan {
		in.PrintWrapped("setting up a NEW cluster, since %s has none. To extend one, name its directory with --dir; "+
			"if that is lost, see `weir setup reclaim`", in.dir)
	}
	if err := in.ConfirmAtTerminal(in.describeNewPool()); err != nil {
		return err
	}

	// Check the machines, and ask about each doubt. An empty text means that there is nothing to ask.
	if err := in.checkMachines(ctx); err != nil {
		return cmdenv.UsageError("%w\nNothing has been changed. Fix this and run the command again", withUserAdvice(err))
	}
	if err := in.ConfirmAtTerminal(in.describeOlderPackage()); err != nil {
		return err
	}
	if err := in.ConfirmAtTerminal(in.describeZoneDoubts()); err != nil {
		return err
	}
	if err := in.ConfirmAtTerminal(in.describeSettingsDoubts()); err != nil {
		return err
	}
	wrongProfile, err := in.measureRoundTrips()
	if err != nil {
		return cmdenv.UsageError("%w\nNothing has been changed. Fix this and run the command again", err)
	}
	if err := in.ConfirmAtTerminal(wrongProfile); err != nil {
		return err
	}
	if err := in.confirmRestore(); err != nil {
		return err
	}

	// The changes begin here. noteState sets what the user is told after an interrupt.
	in.noteState("the machines are partly set up\nThe services that have started keep running.")
	return in.setUpMachines(ctx)
}

// installer is one run of weir setup ssh.
type installer struct {
	*cmdenv.Env
	InstallOptions
	interruptNote
	dir clusterDir

	unlock          func() // nil if the directory is not locked
	plan            setup.Plan
	isNewPlan       bool         // the plan has not been saved to the directory yet
	added           []setup.Node // new nodes that the saved plan does not have yet
	isClusterSilent bool         // the cluster was set up earlier, but no node answers
	machines        []*sshMachine
	password        sudoPassword
	restoration     *restoration // nil: the command line has no --restore

	// The following fields describe the existing cluster, if there is one.
	pins          []mtls.Pin
	members       []*pb.Member
	nodeVersions  []string
	lastZones     map[string]string  // by the names of members and former members
	lastSettings  []*pb.NodeSettings // likewise; with --restore, those in the snapshot
	agreedLevel   uint32
	hadNoMajority bool
	listedPools   []*pb.Pool
	listedWorkers []*pb.Worker
	inherited     inheritance
}

// sshMachine is a machine that the command line names: as a node, as a worker, or as both.
type sshMachine struct {
	sshshell.Destination
	address    string      // ADDRESS (HOST or HOST:PORT) from an argument of the form LOGIN=ADDRESS
	node       *setup.Node // nil if the machine is only a worker
	zone       string      // from --zone; after chooseZone, the zone that the node has or will get
	workerName string      // empty if the machine is only a node
	remote     *setup.Remote
	identity   setup.Identity // the roles that the machine already has in the cluster

	carried        setup.Carried // the settings that a new or restored node gets
	workerSettings string        // the settings that a new worker gets, as YAML

	version         string // version of weir that the machine has or will get
	hasOtherVersion bool   // no node of the cluster runs that version
}

// becomesNode reports whether the machine is named as a node, and is not one yet.
func (m *sshMachine) becomesNode() bool { return m.node != nil && m.identity.Node == "" }

func (m *sshMachine) becomesWorker() bool { return m.workerName != "" && m.identity.Worker == "" }

// checkMachines logs in to all machines and collects every problem with them, before any machine is
// changed.
func (in *installer) checkMachines(ctx context.Context) error {
	var errs []error
	var open []*sshMachine
	var remotes []*setup.Remote
	for _, m := range in.machines { // Log in to one machine at a time, because ssh and sudo may prompt the user.
		in.PrintStatus("logging in to %s", m.Text)
		var err error
		if m.remote, err = setup.OpenRemote(ctx, m.Destination, in.password.askFor(in.Env, m.Text)); err == nil {
			var same int
			if same, err = m.remote.FindSameMachine(remotes); same >= 0 {
				err = fmt.Errorf("it is the same machine as %s: "+
					"each node and each worker needs its own, but a node can also be a worker under the same name", open[same].Text)
			}
		}
		if err == nil {
			err = in.recognizeMachine(m)
		}
		if err == nil {
			err = in.chooseZone(m)
		}
		if err == nil && m.node != nil {
			err = warnOfEnvFiles(in.Env, m.Text, m.remote.Shell())
		}
		errs = append(errs, m.describeError(err))
		if err == nil {
			open = append(open, m)
			remotes = append(remotes, m.remote)
		}
	}

	// Choose the settings of the machines that have passed so far.
	files, err := in.draftFiles()
	if err != nil {
		return err
	}
	if err := in.planTeams(files.worker); err != nil {
		return err
	}
	if err := in.refuseRevokedPoolFile(ctx, files.worker, open); err != nil {
		return err
	}
	in.learnFromOthers(ctx, open)
	in.warnOfLostTeams(files.worker)
	errs = append(errs, in.planSettings(ctx, open))

	// Upload weir to each machine, and let it check that machine.
	if len(open) > 0 {
		in.PrintStatus("checking %s", ui.Count(len(open), "machine", "machines"))
	}
	return errors.Join(append(errs, in.checkAddresses(ctx), in.refuseSecondCluster(), in.runOnMachines(open, func(m *sshMachine) (string, error) {
		warnings, err := in.prepareProgram(m)
		if err == nil {
			err = in.checkRestoreMachine(m)
		}
		if err != nil {
			return "", err
		}
		leftOut, err := in.chooseWorkerSettings(m, files.worker)
		if err != nil {
			return "", err
		}
		output, err := in.sendCheck(m, setup.StepCheck, files)
		return warnings + leftOut + output, err
	}))...)
}

// checkAddresses returns an error if this machine cannot resolve a node's host name, because it
// could not check later that the node works.
func (in *installer) checkAddresses(ctx context.Context) error {
	proxy, err := in.ProxyURL()
	errs := []error{err}
	for _, m := range in.machines {
		if m.node != nil && proxy == "" {
			if _, err := m.node.LookUp(ctx); err != nil {
				errs = append(errs,
					m.describeError(
						fmt.Errorf("your machine cannot resolve %s: add it to DNS or /etc/hosts, or write the node as %s=ADDRESS",
							m.node.Host, m.Text)))
			}
		}
	}
	return errors.Join(errs...)
}

// machineFiles are the keys that the machines get.
type machineFiles struct {
	nodes  map[string]*setup.NodeFile // by node name
	worker capability.Capability
}

func (in *installer) nodeRequest(m *sshMachine, step setup.Step, files machineFiles) setup.Request {
	f := *files.nodes[m.node.Name]
	f.SetZone(m.zone)
	m.carried.AddTo(&f)
	// If the node's address is the one that ssh connected to, it is known to lead to this machine.
	// So BehindNAT is set to skip the check that the machine has the address itself.
	return setup.Request{Step: step, Node: &f, BehindNAT: in.BehindNAT || m.address == "", Wait: in.Wait}
}

func (in *installer) workerRequest(m *sshMachine, step setup.Step, files machineFiles) setup.Request {
	req := setup.Request{Step: step, Capability: files.worker.Reveal(), WorkerName: m.workerName, Wait: in.Wait}
	teams := in.decideTeams(m, files.worker)
	req.Teams = teams == TeamsOn
	req.DeclinesTeams = teams == TeamsOff
	req.Settings = m.workerSettings
	return req
}

func (in *installer) sendCheck(m *sshMachine, step setup.Step, files machineFiles) (warnings string, err error) {
	if m.node != nil {
		warnings, err = m.remote.Send(in.nodeRequest(m, step, files))
	}
	if m.workerName != "" && err == nil {
		_, err = m.remote.Send(in.workerRequest(m, step, files))
	}
	return keepNotices(warnings), err
}

// setUpMachines does the work of weir setup plan, apply and finish. It starts the workers only
// after the pool exists, so that each worker has passed its own test builds by the end of its step.
func (in *installer) setUpMachines(ctx context.Context) error {
	if err := in.updateOtherNodes(ctx); err != nil {
		return err
	}
	in.removeDroppedFromJoin()
	files, err := in.saveFiles(ctx)
	if err != nil {
		return err
	}
	var bare []string // the machines on which weir is to be installed
	for _, m := range in.machines {
		if m.remote.WillInstall() {
			bare = append(bare, m.Text)
		}
	}
	if len(bare) > 0 {
		in.PrintStatus("installing weir on %s", ui.AbbreviateNames(bare))
	}
	if err := in.runOnMachines(in.machines, func(m *sshMachine) (string, error) {
		output, err := m.remote.Install(m.workerName != "")
		if err == nil {
			_, err = in.sendCheck(m, setup.StepCheckInstalled, files)
		}
		return output, err
	}); err != nil {
		return withRepeatAdvice(err)
	}
	f := finisher{
		Env:       in.Env,
		dir:       in.dir,
		plan:      in.plan,
		pool:      in.Pool,
		client:    DefaultClient,
		wait:      in.Wait,
		buildWait: in.Wait,
		again:     "the command",
		isRepeat:  hasFile(in.dir.adminFile()),
	}
	if err := in.startNodes(ctx, f, files); err != nil {
		return err
	}
	admin, err := connectWith(in.Env, f.adminFile(), in.Wait)
	if err != nil {
		return err
	}
	defer admin.Close()
	for _, step := range []func(context.Context, *client.Client) error{f.createPool, in.startWorkers, f.createClient} {
		if err := step(ctx, admin); err != nil {
			return err
		}
	}
	if err := in.startBackups(ctx, f, admin); err != nil {
		return err
	}
	in.reportZones(ctx, admin)
	return in.testCluster(ctx, f, admin)
}

func withRepeatAdvice(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w\nFix this and run the command again", err)
}

// startNodes starts the nodes named on the command line and waits until they are ready. If nodes
// were added, it then writes their addresses into the capability files.
func (in *installer) startNodes(ctx context.Context, f finisher, files machineFiles) error {
	nodes := slices.DeleteFunc(slices.Clone(in.machines), func(m *sshMachine) bool { return m.node == nil })
	start := func(m *sshMachine) (string, error) {
		output, err := m.remote.Send(in.nodeRequest(m, setup.StepApply, files))
		return keepNotices(output), err
	}
	if in.restoration != nil {
		return in.startRestoredNodes(ctx, f, nodes, start)
	}
	if err := in.runOnMachines(nodes, start); err != nil {
		return withRepeatAdvice(err)
	}
	for _, m := range nodes {
		f.nodes = append(f.nodes, *m.node)
	}
	// Without an admin capability the cluster is new or unfinished, so wait for all of its nodes.
	if !hasFile(f.adminFile()) {
		f.nodes = in.plan.AllNodes()
	}
	if len(f.nodes) == 0 {
		return nil
	}
	if err := f.createAdmin(ctx); err != nil {
		return err
	}
	if !slices.ContainsFunc(f.nodes, func(n setup.Node) bool { return slices.Contains(in.plan.Added, n) }) {
		return nil
	}
	refreshCapabilities(ctx, in.Env, in.dir, in.plan)
	return nil
}

func (in *installer) startWorkers(ctx context.Context, admin *client.Client) (err error) {
	workers := slices.DeleteFunc(slices.Clone(in.machines), func(m *sshMachine) bool { return m.workerName == "" })
	if len(workers) == 0 {
		return nil
	}
	var files machineFiles
	// Reload the capability: the pool now exists, so it is no longer marked as pending.
	if files.worker, err = in.loadPoolCapability(); err != nil {
		return err
	}
	in.PrintStatus("starting %s; each runs a test build of every kind that it takes", ui.Count(len(workers), "worker", "workers"))
	defer in.reportDrains(ctx, admin, workers)()
	return withRepeatAdvice(in.runOnMachines(workers, func(m *sshMachine) (string, error) {
		output, err := m.remote.Send(in.workerRequest(m, setup.StepApply, files))
		return keepNotices(output), err
	}))
}

// maxParallelMachines limits how many machines are worked on at once, because the uploads share the
// operator's network connection.
const maxParallelMachines = 8

// runOnMachines calls do for the machines concurrently. It then prints each machine's output, and
// returns all their errors.
func (in *installer) runOnMachines(machines []*sshMachine, do func(*sshMachine) (output string, err error)) error {
	output := make([]string, len(machines))
	errs := make([]error, len(machines))
	turns := make(chan struct{}, maxParallelMachines)
	var running sync.WaitGroup
	for i, m := range machines {
		turns <- struct{}{}
		running.Go(func() {
			output[i], errs[i] = do(m)
			<-turns
		})
	}
	running.Wait()
	for i, m := range machines {
		for line := range strings.Lines(output[i]) {
			in.PrintStatus("%s: %s", m.Text, ui.Clean(strings.TrimSpace(line)))
		}
		errs[i] = m.describeError(errs[i])
	}
	return errors.Join(errs...)
}

// keepNotices filters the output of weir setup apply, and returns only the status messages, which
// start with "weir: ". The other lines are advice for somebody who runs that command by hand.
func keepNotices(output string) (notices string) {
	for line := range strings.Lines(output) {
		if rest, ok := strings.CutPrefix(line, "weir: "); ok {
			notices += rest
		}
	}
	return notices
}

func (m *sshMachine) describeError(err error) error { return describeErrorAt(m.Text, err) }

// describeErrorAt prefixes err with the machine's ssh destination, and makes the text safe to print
// on a terminal. It returns nil if err is nil.
func describeErrorAt(login string, err error) error {
	if err == nil {
		return nil
	}
	var lines []string
	for line := range strings.Lines(err.Error()) {
		lines = append(lines, ui.Clean(strings.TrimPrefix(strings.TrimRight(line, "\n"), "weir: ")))
	}
	return fmt.Errorf("%s: %s", login, strings.Join(lines, "\n  "))
}

// sudoPassword keeps the last password that the user has typed.
type sudoPassword struct{ last string }

// askFor returns a function that prompts at the terminal for the sudo password of login. The
// previous machine's password is reused only if the user asks for that by pressing Enter.
func (p *sudoPassword) askFor(e *cmdenv.Env, login string) sshshell.AskPassword {
	return func(isRetry bool) (string, error) {
		terminal, ok := e.Stdin.(*os.File)
		if !ok || !term.IsTerminal(terminal.Fd()) {
			return "", errors.New("sudo wants a password: run this command in a terminal, log in as root, or allow sudo without one")
		}
		hint := ""
		if isRetry {
			hint = " (that was wrong)"
		} else if p.last != "" {
			hint = " (Enter: the same)"
		}
		fmt.Fprintf(e.Stderr, "Password for sudo on %s%s: ", login, hint)
		typed, err := term.ReadPassword(terminal.Fd())
		fmt.Fprintln(e.Stderr)
		if len(typed) > 0 || isRetry {
			p.last = string(typed)
		}
		return p.last, err
	}
}

func (in *installer) logOut() {
	var closing sync.WaitGroup
	for _, m := range in.machines {
		if m.remote != nil {
			closing.Go(m.remote.Close)
		}
	}
	closing.Wait()
	if in.restoration != nil {
		in.restoration.Close()
	}
	if in.unlock != nil {
		in.unlock()
	}
}
