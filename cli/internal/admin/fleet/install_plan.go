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
	"github.com/weirbuild/weir/proto/mtls"
)

// makePlan builds the list of machines from the command line, and creates a new plan or extends the
// existing one. It changes the plan only in memory, so that a mistyped name leaves nothing to clean
// up.
func (s *installer) makePlan(ctx context.Context, nodes []string, isGiven func(flag string) bool) (err error) {
	if len(nodes)+len(s.Workers) == 0 {
		return errors.New("name the nodes, or a worker with --worker; see `weir setup ssh --help`")
	}
	for _, file := range s.Packages {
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
		s.machines = append(s.machines, &sshMachine{Destination: d, address: address})
	}
	if hasFile(s.dir.planFile()) {
		if s.unlock, err = s.dir.lockDir(ctx); err != nil {
			return err
		}
	}
	s.declinesTeams = isGiven("teams") && !s.Teams
	switch s.plan, err = s.dir.readPlan(); {
	case errors.Is(err, fs.ErrNotExist):
		err = s.planNewCluster()
	case err != nil:
	case isGiven("profile") && s.Profile != s.plan.Profile:
		err = fmt.Errorf("the cluster of %s has profile %s: leave out --profile, or name a new directory with --dir", s.dir, s.plan.Profile)
	case s.plan.Teams && s.declinesTeams:
		err = fmt.Errorf("the workers of %s have --teams: to add one without it, use `weir setup apply`", s.dir)
	default:
		if err = s.choosePool(isGiven("pool")); err == nil {
			err = s.extendPlan(ctx)
		}
	}
	if err != nil {
		return err
	}
	s.plan.Teams = s.plan.Teams || s.Teams
	if err := s.planZones(); err != nil {
		return err
	}
	if err := s.planWorkers(ctx); err != nil {
		return err
	}
	return s.refuseLoopbackNodes()
}

// describeNodes returns the machines in the [NAME=]ADDRESS form that setup.NewPlan takes. If a
// machine is given by an alias from ssh's configuration, the alias becomes the node's name.
func (s *installer) describeNodes() (nodes []string) {
	for _, m := range s.machines {
		text := cmp.Or(m.address, m.HostName)
		if m.Alias != text && net.ParseIP(m.Alias) == nil && !strings.Contains(m.Alias, ".") {
			text = m.Alias + "=" + text
		}
		nodes = append(nodes, text)
	}
	return nodes
}

func (s *installer) planNewCluster() (err error) {
	if len(s.machines) == 0 {
		return fmt.Errorf("there is no cluster in %s: name its nodes, or its directory with --dir. "+
			"If that is lost, `weir setup reclaim` makes a new one", s.dir)
	}
	if err := s.dir.checkIsEmpty(); err != nil {
		return err
	}
	if s.plan, err = setup.NewPlan(s.describeNodes(), s.Pool, s.Profile); err != nil {
		return err
	}
	for i, m := range s.machines {
		m.node = &s.plan.Nodes[i]
	}
	s.isNewPlan = true
	return nil
}

func (s *installer) extendPlan(ctx context.Context) error {
	if s.restoration == nil {
		if err := s.learnMembers(ctx); err != nil {
			return err
		}
	}
	before := strings.Join(s.plan.Addresses(), ", ")
	for i, text := range s.describeNodes() {
		n, isNew, err := s.plan.FindOrAddNode(text)
		if err != nil {
			return fmt.Errorf("%s does not fit the nodes of %s (%s): %w", s.machines[i].Text, s.dir, before, err)
		}
		if slices.ContainsFunc(s.machines[:i], func(m *sshMachine) bool { return *m.node == n }) {
			return fmt.Errorf("node %s is named twice", n.Name)
		}
		s.machines[i].node = &n
		if isNew {
			s.added = append(s.added, n)
		}
	}
	switch {
	case !hasFile(s.dir.workerFile()):
		return errors.New(s.dir.lostWorkerFileAdvice(s.plan.Pool))
	case s.restoration != nil:
		return s.dropUnnamedNodes()
	case len(s.added) > 0 && !hasFile(s.dir.adminFile()):
		return fmt.Errorf("the cluster of %s (%s) is not finished, so it cannot get node %s: "+
			"finish it, or delete that directory and uninstall weir from its machines", s.dir, before, s.added[0].Name)
	case len(s.added) >= 3 && len(s.added) == len(s.machines):
		return fmt.Errorf("%s has a cluster of other nodes (%s): for a new one, name a new directory with --dir; "+
			"to add these nodes, also name one of its own", s.dir, before)
	}
	return nil
}

// planWorkers adds the machines given with --worker, and names each worker after its ssh
// destination.
func (s *installer) planWorkers(ctx context.Context) error {
	taken := map[string]bool{}
	for _, text := range s.Workers {
		d, err := sshshell.LookUp(ctx, text)
		if err != nil {
			return err
		}
		i := slices.IndexFunc(s.machines, func(m *sshMachine) bool { return m.Text == text })
		if i < 0 {
			i = len(s.machines)
			s.machines = append(s.machines, &sshMachine{Destination: d})
		}
		name := setup.WorkerNameFor(text)
		if taken[name] {
			return fmt.Errorf("worker %s is named twice: if these are different machines, give them aliases in ssh's configuration", name)
		}
		if err := fsm.ValidateName("worker", name); err != nil {
			return fmt.Errorf("%w: give the machine an alias in ssh's configuration", err)
		}
		s.machines[i].workerName = name
		taken[name] = true
	}
	return nil
}

// refuseLoopbackNodes returns an error if a node has a loopback address, which the other machines
// could not reach. That happens when ssh connects through a forwarded port.
func (s *installer) refuseLoopbackNodes() error {
	for _, m := range s.machines {
		isLoopbackNode := m.node != nil && (m.node.Host == "localhost" || net.ParseIP(m.node.Host).IsLoopback())
		if isLoopbackNode && len(s.machines) > 1 {
			return fmt.Errorf("other machines cannot reach node %s at %s: write it as %s=ADDRESS", m.node.Name, m.node.Host, m.Text)
		}
	}
	return nil
}

// draftFiles returns the node files and the workers' capability with which the machines are
// checked. Keys that do not exist yet are generated only in memory.
func (s *installer) draftFiles() (files machineFiles, err error) {
	var ca *mtls.Authority
	switch {
	case s.isNewPlan:
		if ca, err = mtls.NewAuthority("weir", 365*tlsdir.Day); err == nil {
			files.worker, err = newPendingCapability(s.plan, mtls.Fingerprint(ca.Cert))
		}
	case len(s.added) > 0:
		ca, err = tlsdir.LoadCA(s.dir.joinPath("tls"))
	}
	if err == nil && !s.isNewPlan {
		files.worker, err = s.loadPoolCapability()
	}
	files.nodes = map[string]*setup.NodeFile{}
	for _, m := range s.machines {
		if m.node == nil || err != nil {
			continue
		}
		var f setup.NodeFile
		if s.isNewPlan || slices.Contains(s.added, *m.node) {
			f, err = draftNodeFile(ca, s.plan, *m.node)
		} else {
			f, err = s.dir.assembleNodeFile(s.plan, *m.node)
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
func (s *installer) saveFiles(ctx context.Context) (machineFiles, error) {
	var errs []error
	s.rememberLogins()
	if s.isNewPlan {
		errs = append(errs, s.writeNewPlan(ctx))
	}
	for _, n := range s.added {
		errs = append(errs, s.dir.createNodeKeys(n))
	}
	if err := errors.Join(errs...); err != nil {
		return machineFiles{}, err
	}
	if err := s.dir.savePlan(s.plan); err != nil {
		return machineFiles{}, err
	}
	if err := errors.Join(s.rememberPackages(), s.savePoolCapability()); err != nil {
		return machineFiles{}, err
	}
	if s.restoration != nil {
		if err := s.rewriteNodeFiles(); err != nil {
			return machineFiles{}, err
		}
	} else if len(s.added)+len(s.plan.Others) > 0 {
		// Rewrite the node files, because the old files of the original nodes would let them
		// bootstrap a new cluster.
		if err := s.dir.writePlan(s.plan); err != nil {
			s.PrintStatus("warning: the files for `weir setup apply` in %s are out of date: %v", s.dir, err)
		}
	}
	if s.isNewPlan {
		s.PrintStatus("wrote %s; keep it, and keep it private: it has the cluster's keys", s.dir)
	}
	s.isNewPlan = false
	s.added = nil
	return s.draftFiles()
}

// writeNewPlan creates and fills the cluster directory. It fails if another run of weir setup has
// written a plan there in the meantime.
func (s *installer) writeNewPlan(ctx context.Context) (err error) {
	if err := os.MkdirAll(string(s.dir), 0o700); err != nil {
		return err
	}
	if s.unlock, err = s.dir.lockDir(ctx); err != nil {
		return cmdenv.UsageError("%w", err)
	}
	if hasFile(s.dir.planFile()) {
		return cmdenv.UsageError("another weir setup has just written %s: run the command again", s.dir)
	}
	return s.dir.writePlan(s.plan)
}
