package fleet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/cli/internal/admin/sshshell"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/credentials/tlsdir"
	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/owndir"
	"github.com/weirbuild/weir/proto/mtls"
)

// makePlan builds the list of machines from the command line, and creates a new plan or extends the
// existing one. It changes the plan only in memory, so that a mistyped name leaves nothing to clean
// up.
func (in *installer) makePlan(ctx context.Context, nodes []string, isGiven func(flag string) bool) (err error) {
	if len(nodes)+len(in.Workers) == 0 {
		return errors.New("name the nodes, or a worker with --worker; see `weir setup ssh --help`")
	}
	for _, file := range in.Packages {
		if _, err := os.Stat(file); err != nil {
			return fmt.Errorf("--package: %w", err)
		}
		if ending := filepath.Ext(file); ending != ".deb" && ending != ".rpm" {
			return fmt.Errorf("--package %s: give a .deb or .rpm file", file)
		}
	}
	for _, text := range nodes {
		text, address, _ := strings.Cut(text, "=")
		d, err := sshshell.LookUp(ctx, text)
		if err != nil {
			return err
		}
		in.machines = append(in.machines, &sshMachine{Destination: d, address: address})
	}
	if hasFile(in.dir.planFile()) {
		if in.unlock, err = in.dir.lockDir(ctx); err != nil {
			return err
		}
	}
	switch in.plan, err = in.dir.readPlan(); {
	case errors.Is(err, fs.ErrNotExist):
		err = in.planNewCluster()
	case err != nil:
	case isGiven("profile") && in.Profile != in.plan.Profile:
		err = fmt.Errorf("the cluster of %s has profile %s: leave out --profile, or name a new directory with --dir", in.dir, in.plan.Profile)
	default:
		if err = in.choosePool(isGiven("pool")); err == nil {
			err = in.extendPlan(ctx)
		}
	}
	if err != nil {
		return err
	}
	if err := in.planZones(); err != nil {
		return err
	}
	if err := in.planWorkers(ctx); err != nil {
		return err
	}
	return in.refuseLoopbackNodes()
}

// describeNodes returns the machines in the [NAME=]ADDRESS form that setup.NewPlan takes. If a
// machine is given by an alias from ssh's configuration, the alias becomes the node's name.
func (in *installer) describeNodes() (nodes []string) {
	for _, m := range in.machines {
		text := cmp.Or(m.address, m.HostName)
		if m.Alias != text && net.ParseIP(m.Alias) == nil && !strings.Contains(m.Alias, ".") {
			text = m.Alias + "=" + text
		}
		nodes = append(nodes, text)
	}
	return nodes
}

func (in *installer) planNewCluster() (err error) {
	if len(in.machines) == 0 {
		return fmt.Errorf("there is no cluster in %s: name its nodes, or its directory with --dir. "+
			"If that is lost, `weir setup reclaim` makes a new one", in.dir)
	}
	if err := in.dir.checkIsEmpty(); err != nil {
		return err
	}
	if in.plan, err = setup.NewPlan(in.describeNodes(), in.Pool, in.Profile); err != nil {
		return err
	}
	for i, m := range in.machines {
		m.node = &in.plan.Nodes[i]
	}
	in.isNewPlan = true
	return nil
}

// extendPlan finds each named node in the saved plan, or adds it. The plan is the cluster directory's list of
// the cluster's machines.
func (in *installer) extendPlan(ctx context.Context) error {
	if in.restoration == nil {
		if err := in.learnMembers(ctx); err != nil {
			return err
		}
	}
	before := strings.Join(in.plan.Addresses(), ", ")
	for i, text := range in.describeNodes() {
		n, isNew, err := in.plan.FindOrAddNode(text)
		if err != nil {
			return fmt.Errorf("%s does not fit the nodes of %s (%s): %w", in.machines[i].Text, in.dir, before, err)
		}
		if slices.ContainsFunc(in.machines[:i], func(m *sshMachine) bool { return *m.node == n }) {
			return fmt.Errorf("node %s is named twice", n.Name)
		}
		in.machines[i].node = &n
		if isNew {
			in.added = append(in.added, n)
		}
	}
	switch {
	case !hasFile(in.dir.workerFile()):
		return errors.New(in.dir.lostWorkerFileAdvice(in.plan.Pool))
	case in.restoration != nil:
		return in.dropUnnamedNodes()
	case len(in.added) > 0 && !hasFile(in.dir.adminFile()):
		return fmt.Errorf("the cluster of %s (%s) is not finished, so it cannot get node %s: "+
			"finish it, or delete that directory and uninstall weir from its machines", in.dir, before, in.added[0].Name)
	case len(in.added) >= 3 && len(in.added) == len(in.machines):
		// Three or more nodes, all of them new, look like a new cluster with the wrong --dir.
		return fmt.Errorf("%s has a cluster of other nodes (%s): for a new one, name a new directory with --dir; "+
			"to add these nodes, also name one of its own", in.dir, before)
	}
	return nil
}

// planWorkers adds the machines given with --worker, and names each worker after its ssh
// destination.
func (in *installer) planWorkers(ctx context.Context) error {
	taken := map[string]bool{}
	for _, text := range in.Workers {
		d, err := sshshell.LookUp(ctx, text)
		if err != nil {
			return err
		}
		i := slices.IndexFunc(in.machines, func(m *sshMachine) bool { return m.Text == text })
		if i < 0 {
			i = len(in.machines)
			in.machines = append(in.machines, &sshMachine{Destination: d})
		}
		name := setup.WorkerNameFor(text)
		if taken[name] {
			return fmt.Errorf("worker %s is named twice: if these are different machines, give them aliases in ssh's configuration", name)
		}
		if err := fsm.ValidateName("worker", name); err != nil {
			return fmt.Errorf("%w: give the machine an alias in ssh's configuration", err)
		}
		in.machines[i].workerName = name
		taken[name] = true
	}
	return nil
}

// refuseLoopbackNodes returns an error if a node has a loopback address, which the other machines
// could not reach. That happens when ssh connects through a forwarded port.
func (in *installer) refuseLoopbackNodes() error {
	for _, m := range in.machines {
		isLoopbackNode := m.node != nil && (m.node.Host == "localhost" || net.ParseIP(m.node.Host).IsLoopback())
		if isLoopbackNode && len(in.machines) > 1 {
			return fmt.Errorf("other machines cannot reach node %s at %s: write it as %s=ADDRESS", m.node.Name, m.node.Host, m.Text)
		}
	}
	return nil
}

// draftFiles returns the node files and the workers' capability with which the machines are
// checked. Keys that do not exist yet are generated only in memory.
func (in *installer) draftFiles() (files machineFiles, err error) {
	var ca *mtls.Authority
	switch {
	case in.isNewPlan:
		if ca, err = mtls.NewAuthority("weir", 365*tlsdir.Day); err == nil {
			files.worker, err = newPendingCapability(in.plan, mtls.Fingerprint(ca.Cert))
		}
	case len(in.added) > 0:
		ca, err = tlsdir.LoadCA(in.dir.joinPath("tls"))
	}
	if err == nil && !in.isNewPlan {
		files.worker, err = in.loadPoolCapability()
	}
	if err == nil {
		files.worker, err = in.Teams.markNewPool(files.worker)
	}
	files.nodes = map[string]*setup.NodeFile{}
	for _, m := range in.machines {
		if m.node == nil || err != nil {
			continue
		}
		var f setup.NodeFile
		if in.isNewPlan || slices.Contains(in.added, *m.node) {
			f, err = draftNodeFile(ca, in.plan, *m.node)
		} else {
			f, err = in.dir.assembleNodeFile(in.plan, *m.node)
		}
		files.nodes[m.node.Name] = &f
	}
	return files, err
}

// draftNodeFile makes a node's file with a certificate but without keys, which no check needs.
func draftNodeFile(ca *mtls.Authority, plan setup.Plan, n setup.Node) (setup.NodeFile, error) {
	pair, err := ca.Issue(certificateRequest(n))
	if err != nil {
		return setup.NodeFile{}, err
	}
	return setup.NodeFile{Plan: plan, Name: n.Name, TLS: map[string]string{
		tlsdir.CAFile: string(ca.CertPEM()), tlsdir.NodeFile: string(pair.CertPEM), tlsdir.NodeKeyFile: "none", tlsdir.GossipFile: "none",
	}}, nil
}

// saveFiles writes the plan and its keys to the directory. It returns the files to install on the
// machines, which now hold the saved keys.
func (in *installer) saveFiles(ctx context.Context) (machineFiles, error) {
	var errs []error
	in.rememberLogins()
	if in.isNewPlan {
		errs = append(errs, in.writeNewPlan(ctx))
	}
	for _, n := range in.added {
		errs = append(errs, in.dir.createNodeKeys(n))
	}
	if err := errors.Join(errs...); err != nil {
		return machineFiles{}, err
	}
	if err := in.dir.savePlan(in.plan); err != nil {
		return machineFiles{}, err
	}
	if err := errors.Join(in.rememberPackages(), in.savePoolCapability()); err != nil {
		return machineFiles{}, err
	}
	if in.restoration != nil {
		if err := in.rewriteNodeFiles(); err != nil {
			return machineFiles{}, err
		}
	} else if len(in.added)+len(in.plan.Others) > 0 {
		// Rewrite the node files, because the old files of the original nodes would let them
		// bootstrap a new cluster.
		if err := in.dir.writeKeysAndNodeFiles(in.plan); err != nil {
			in.PrintStatus("warning: the files for `weir setup apply` in %s are out of date: %v", in.dir, err)
		}
	}
	if in.isNewPlan {
		in.PrintStatus("wrote %s; keep it, and keep it private: it has the cluster's keys", in.dir)
	}
	in.isNewPlan = false
	in.added = nil
	return in.draftFiles()
}

// writeNewPlan creates and fills the cluster directory. It fails if another run of weir setup has
// written a plan there in the meantime.
func (in *installer) writeNewPlan(ctx context.Context) (err error) {
	if err := owndir.MakeForKeys(string(in.dir)); err != nil {
		return err
	}
	if in.unlock, err = in.dir.lockDir(ctx); err != nil {
		return cmdenv.UsageError("%w", err)
	}
	if hasFile(in.dir.planFile()) {
		return cmdenv.UsageError("another weir setup has just written %s: run the command again", in.dir)
	}
	return in.dir.writeKeysAndNodeFiles(in.plan)
}
