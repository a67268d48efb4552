package fleet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/cli/internal/admin/sshshell"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/protocol/release"
	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/pb"
)

// inheritance holds the settings that new machines copy from the cluster's existing machines.
type inheritance struct {
	node, worker setup.Inheritance
	hasPackage   bool // the existing machine that was read has weir's package installed
}

// maxSettingsSources limits how many existing machines are tried as the source of the settings for one role
// (node or worker). Any of them may be down.
const maxSettingsSources = 2

// learnFromOthers reads the settings that new machines should copy: from an existing node for nodes whose
// own settings the cluster does not know, and from a worker of the pool if workers are added. The plan
// is not enough. It lacks the settings that were edited after set-up, and plans of release 0.4.0 do not
// record whether a package was used.
func (in *installer) learnFromOthers(ctx context.Context, machines []*sshMachine) {
	if in.isClusterSilent || len(in.members) == 0 {
		return
	}
	hasLearned := false
	if slices.ContainsFunc(machines, (*sshMachine).becomesWorker) {
		isSettingsSource := func(h setup.Host) bool {
			return slices.ContainsFunc(h.Workers, func(w setup.HostWorker) bool { return w.Pool == in.Pool && w.Status.GetConnected() })
		}
		in.inherited.worker, hasLearned = in.readSettingsFromPeer(ctx, setup.WorkerConfig, isSettingsSource)
	}
	switch {
	case slices.ContainsFunc(machines, in.isNodeWithoutRecord):
		in.inherited.node, _ = in.readSettingsFromPeer(ctx, setup.NodeConfig, isRunningNode)
	case !hasLearned && len(in.Packages)+len(in.plan.Packages) == 0 &&
		slices.ContainsFunc(machines, func(m *sshMachine) bool { return m.remote.NeedsProgram() }):
		// No settings are needed. Only find out whether the other machines have weir's package.
		in.readSettingsFromPeer(ctx, "", isRunningNode)
	}
}

func isRunningNode(h setup.Host) bool {
	return h.Member != nil && h.Member.Health != statename.MemberSilent
}

// hasPeerWithBucket reports whether files-bucket is in the node.yaml of the first running node that accepts the login.
func (in *installer) hasPeerWithBucket(ctx context.Context) bool {
	for _, login := range in.listSourceLogins(isRunningNode) {
		in.PrintStatus("reading %s of %s", setup.NodeConfig, ui.Clean(login))
		if found, err := in.readSettingsOf(ctx, &sshMachine{Destination: sshshell.Destination{Text: login}}, setup.NodeConfig); err == nil {
			return found.NamesFilesBucket()
		}
	}
	return false
}

// listSourceLogins returns the logins to try for the settings of a host that satisfies isSettingsSource.
func (in *installer) listSourceLogins(isSettingsSource func(setup.Host) bool) (logins []string) {
	hosts := slices.DeleteFunc(in.plan.ListHosts(in.members, in.listedWorkers), func(h setup.Host) bool { return !isSettingsSource(h) })
	slices.SortStableFunc(hosts, func(a, b setup.Host) int { return rankSettingsSource(a) - rankSettingsSource(b) })
	for _, h := range hosts[:min(len(hosts), maxSettingsSources)] {
		logins = append(logins, in.SSHUser.listLogins(in.plan, h)...)
	}
	return logins
}

// rankSettingsSource returns a sort key that puts hosts with a known ssh destination before hosts whose
// destination is a guess.
func rankSettingsSource(h setup.Host) int {
	if h.IsGuess {
		return 1
	}
	return 0
}

// readSettingsFromPeer reads the configuration file named config from the first host that satisfies isSettingsSource
// and accepts the login. If config is empty, it only checks whether the host has weir's package.
func (in *installer) readSettingsFromPeer(
	ctx context.Context,
	config string,
	isSettingsSource func(setup.Host) bool,
) (_ setup.Inheritance, ok bool) {
	var failure error
	for _, login := range in.listSourceLogins(isSettingsSource) {
		m := &sshMachine{Destination: sshshell.Destination{Text: login}}
		in.PrintStatus("reading %s of %s", cmp.Or(config, "the settings"), ui.Clean(login))
		found, err := in.readSettingsOf(ctx, m, config)
		if err != nil {
			failure = m.describeError(err)
			continue
		}
		if len(found.Skipped) > 0 {
			in.PrintStatus("warning: the new machines do not get these settings of %s, which may not suit them: %s. "+
				"If they do, add them to /etc/weir/%s there",
				ui.Clean(login), ui.Clean(strings.Join(found.Skipped, ", ")), config)
		}
		return found, true
	}
	if failure != nil {
		in.PrintStatus("warning: %v\n  So the new machines get weir's usual settings: "+
			"compare their files in /etc/weir with those of the others", failure)
	}
	return setup.Inheritance{}, false
}

// readSettingsOf reads the configuration file named config from an existing machine, after checking that the
// machine has the expected role in this cluster. It also sets in.inherited.hasPackage.
func (in *installer) readSettingsOf(ctx context.Context, m *sshMachine, config string) (found setup.Inheritance, err error) {
	if i := slices.IndexFunc(in.machines, func(named *sshMachine) bool { return named.Text == m.Text && named.remote != nil }); i >= 0 {
		m = in.machines[i]
	} else {
		if err := in.logInTo(ctx, m); err != nil {
			return found, err
		}
		defer m.remote.Close()
	}
	id, err := m.remote.ReadIdentity(in.pins)
	if err != nil {
		return found, err
	}
	isExpectedMachine := id.Node != ""
	if config == setup.WorkerConfig {
		isExpectedMachine = id.Pool == in.Pool
	}
	if !isExpectedMachine {
		return found, fmt.Errorf("it is another machine than the cluster's %s", ui.Clean(m.Text))
	}
	in.inherited.hasPackage = m.remote.HasPackage()
	if config == "" {
		return found, nil
	}
	return m.remote.ReadInheritance(config)
}

// chooseWorkerSettings sets the settings that a new worker copies. A worker with teams would refuse the lists of
// clients that have '*', so it does not get them.
func (in *installer) chooseWorkerSettings(m *sshMachine, pool capability.Capability) (warning string, err error) {
	if !m.becomesWorker() {
		return "", nil
	}
	m.workerSettings = in.inherited.worker.Settings
	if in.decideTeams(m, pool) != TeamsOn {
		return "", nil
	}
	rest, dropped, err := setup.DropListsForAll(m.workerSettings)
	if err != nil || len(dropped) == 0 {
		return "", err
	}
	m.workerSettings = rest
	return fmt.Sprintf("warning: a worker with teams lends no login to all clients, so it does not get '*' in %s: name clients there\n",
		strings.Join(dropped, " and ")), nil
}

// logInTo resolves the ssh destination m.Text and logs in to it, setting m.remote.
func (in *installer) logInTo(ctx context.Context, m *sshMachine) error {
	d, err := sshshell.LookUp(ctx, m.Text)
	if err != nil {
		return err
	}
	m.remote, err = setup.OpenRemote(ctx, d, in.password.askFor(in.Env, m.Text))
	return err
}

// prepareProgram copies the weir package or program to the machine, unless the machine keeps the
// weir that it has. It installs nothing, and returns warnings for the user.
func (in *installer) prepareProgram(m *sshMachine) (output string, err error) {
	if output, err = in.preparePackageOrProgram(m); err != nil {
		return "", err
	}
	version, err := m.remote.ReadPreparedVersion()
	if err != nil {
		return "", err
	}
	m.version = version
	m.hasOtherVersion = len(in.nodeVersions) > 0 && !slices.Contains(in.nodeVersions, version)
	if err := in.checkNewRelease(m, m.remote.ReadPreparedLevel); err != nil {
		return "", err
	}
	switch running := strings.Join(in.nodeVersions, " and "); {
	case !m.remote.WillInstall() && m.hasOtherVersion:
		output += fmt.Sprintf("warning: it keeps its weir %s, but the nodes run %s: see `weir setup upgrade`\n", version, running)
	case m.remote.KeepsProgram() && len(in.Packages) > 0:
		output += fmt.Sprintf("it keeps its weir %s; `weir setup upgrade` installs another\n", version)
	case m.hasOtherVersion:
		output += fmt.Sprintf("warning: it gets weir %s, but the nodes run %s\n", version, running)
	}
	return output, nil
}

// checkNewRelease returns an error if the nodes would refuse a new worker's weir, or if a new node's
// weir is too old for this release or for the cluster's feature level.
func (in *installer) checkNewRelease(m *sshMachine, readLevel func() (uint32, error)) error {
	wanted := cmp.Or(strings.Join(in.nodeVersions, " or "), in.Version)
	if m.becomesWorker() && release.IsRefused(m.version) {
		return fmt.Errorf("weir %s is too old to be a worker here\nGive --package with release %s", m.version, wanted)
	}
	if !m.becomesNode() || slices.Contains(in.nodeVersions, m.version) {
		return nil
	}
	needed := max(in.agreedLevel, release.BaseLevel)
	level, err := readLevel()
	if err != nil || level >= needed {
		return err
	}
	return fmt.Errorf("weir %s cannot be a node here: it knows only feature level %d, and the cluster needs %d\n"+
		"Give --package with release %s", m.version, level, needed, wanted)
}

// describeOlderPackage returns a warning for the user to confirm if --package has an older weir
// than every node runs. Otherwise it returns "".
func (in *installer) describeOlderPackage() string {
	for _, m := range in.machines {
		isNotNewer := func(running string) bool { return !setup.IsOlderRelease(m.version, running) }
		getsOtherVersion := len(in.Packages) > 0 && m.hasOtherVersion && m.remote.WillInstall()
		if getsOtherVersion && !slices.ContainsFunc(in.nodeVersions, isNotNewer) {
			return ui.Clean(fmt.Sprintf("The package has weir %s, which is older than the nodes' %s.",
				m.version, strings.Join(in.nodeVersions, " and ")))
		}
	}
	return ""
}

// preparePackageOrProgram uploads the package given with --package, or else the package that the
// other machines were set up with. If that package is unavailable, it uploads the running program
// and returns a warning. That is not an error, because scripts leave --package out.
func (in *installer) preparePackageOrProgram(m *sshMachine) (warning string, err error) {
	remembered := in.dir.listPackages(in.plan)
	var whyNoPackage error
	switch {
	case len(in.Packages) > 0:
		return "", m.remote.Prepare(setup.MergePackages(in.Packages, remembered))
	case m.remote.KeepsProgram():
	case len(remembered) > 0:
		whyNoPackage = in.prepareRememberedPackage(m, remembered)
		if whyNoPackage == nil {
			return "", nil
		}
	case in.inherited.hasPackage:
		whyNoPackage = fmt.Errorf("%s has no copy of it", in.dir)
	}
	err = m.remote.Prepare(nil)
	if whyNoPackage == nil || (err == nil && !m.remote.WillInstall()) {
		return "", err
	}
	return fmt.Sprintf("warning: it gets this program as %s instead of the others' package: %v\n"+
		"`weir setup upgrade` keeps that up to date. "+
		"To give later machines the package, add --package once\n", setup.PlainProgram, whyNoPackage), err
}

// prepareRememberedPackage uploads the package that is saved in the cluster directory. It returns
// an error if no node runs that version any more, as after a manual upgrade.
func (in *installer) prepareRememberedPackage(m *sshMachine, packages []string) error {
	if !m.remote.TakesPackages() {
		return errors.New("it has neither apt-get nor dnf")
	}
	if err := m.remote.Prepare(packages); err != nil {
		return err
	}
	version, err := m.remote.ReadPreparedVersion()
	if err == nil && len(in.nodeVersions) > 0 && !slices.Contains(in.nodeVersions, version) {
		return fmt.Errorf("the copy in %s has weir %s, but the nodes run %s",
			in.dir.joinPath("packages"), version, strings.Join(in.nodeVersions, " and "))
	}
	return err
}

// rememberPackages saves the packages given with --package in the cluster directory, for machines
// that are added later. It does so only if a machine uses them and the nodes run the same version.
func (in *installer) rememberPackages() error {
	isUsed := func(m *sshMachine) bool {
		if m.hasOtherVersion {
			return false
		}
		return m.remote.WillInstall() || (m.remote.HasPackage() && len(in.plan.Packages) == 0)
	}
	if len(in.Packages) == 0 || !slices.ContainsFunc(in.machines, isUsed) {
		return nil
	}
	earlier := slices.DeleteFunc(in.dir.listPackages(in.plan), func(file string) bool { return !hasFile(file) })
	if err := in.dir.savePackages(&in.plan, setup.MergePackages(in.Packages, earlier)); err != nil {
		return fmt.Errorf("keep a copy of the package in %s: %w", in.dir.joinPath("packages"), err)
	}
	return nil
}

// noteVersion keeps the version that a node runs, and the cluster's feature level.
func (in *installer) noteVersion(status *pb.NodeStatus) {
	in.agreedLevel = max(in.agreedLevel, status.GetAgreedLevel())
	if v := status.GetVersion(); v != "" && !slices.Contains(in.nodeVersions, v) {
		in.nodeVersions = append(in.nodeVersions, ui.Clean(v))
	}
}
