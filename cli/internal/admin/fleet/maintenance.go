package fleet

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/pb"
)

// A host is what the plan and the cluster say about a machine: its node, its workers, and how ssh may reach
// it. That can be out of date. So a command logs in, and reads the machine's own files to learn which node or
// worker it really is. Only then is that node or worker "found", as a memberMachine.

// MaintenanceOptions are the flags that weir setup upgrade, renew and remove share.
type MaintenanceOptions struct {
	Dir     string
	Logins  []string
	SSHUser SSHUser
	Wait    time.Duration
	Yes     bool
}

// maintenance is one run of weir setup upgrade, renew or remove: a cluster, and root shells on its machines.
type maintenance struct {
	*cmdenv.Env
	*openedCluster
	MaintenanceOptions
	interruptNote

	machines   []*memberMachine
	hasMissing bool    // some node or worker of the cluster was not reached
	copies     []error // one error for each machine that runs a duplicate of a node

	loginResults map[string]loginResult // by ssh destination
	needsNoLogin map[*pb.Worker]bool    // workers that the command does not need to log in to

	findsOutdatedWorkers bool // also recognize workers that trust none of the cluster's current CAs
}

// memberMachine is a machine whose own files show that it is a node of the cluster, a worker, or both.
type memberMachine struct {
	login    string // the machine's ssh destination
	sshHost  string // the host name that ssh resolves login to
	remote   remoteMachine
	identity setup.Identity
	node     *setup.Node // nil if the machine is only a worker
	worker   *pb.Worker  // as the cluster listed it; nil if the machine is only a node
}

func (m *memberMachine) describeError(err error) error { return describeErrorAt(m.login, err) }

func (o MaintenanceOptions) checkWait() error {
	if o.Wait <= 0 {
		return cmdenv.UsageError("--wait %v: give a time above 0", o.Wait)
	}
	return nil
}

// beginMaintenance opens the cluster. The caller must call endMaintenance.
func beginMaintenance(ctx context.Context, e *cmdenv.Env, o MaintenanceOptions) (*maintenance, error) {
	if err := o.SSHUser.check(); err != nil {
		return nil, err
	}
	o.Logins = o.SSHUser.addToAll(o.Logins)
	c, err := openCluster(ctx, e, o.Dir, o.Wait)
	if err != nil {
		return nil, err
	}
	return &maintenance{Env: e, openedCluster: c, MaintenanceOptions: o, loginResults: map[string]loginResult{}}, nil
}

func (mt *maintenance) endMaintenance() {
	var closing sync.WaitGroup
	for _, result := range mt.loginResults {
		if result.err == nil {
			closing.Go(result.machine.remote.Close)
		}
	}
	closing.Wait()
	mt.openedCluster.Close()
}

// listClusterHosts returns the machines of these members and workers. Without members, as when no node
// answers, it takes the plan's nodes.
func (mt *maintenance) listClusterHosts(members []*pb.Member, workers []*pb.Worker) []setup.Host {
	if len(members) == 0 {
		for _, n := range slices.Concat(mt.plan.AllNodes(), mt.plan.Others) {
			members = append(members, &pb.Member{Name: n.Name, Address: n.Address()})
		}
	}
	hosts := mt.plan.ListHosts(members, workers)
	for i := range hosts {
		h := &hosts[i]
		if h.Node != nil && h.Member == nil {
			mt.PrintStatus("leaving out node %s, which is in the plan but not in the cluster", h.Node.Name)
			h.Node = nil
		}
		h.Workers = slices.DeleteFunc(h.Workers, func(w setup.HostWorker) bool { return w.Status == nil })
	}
	return hosts
}

// logInToHosts logs in to the hosts and adds them to mt.machines. It returns an error for each node
// and worker that it did not reach. It logs in to one machine at a time, because ssh and sudo may
// prompt the user.
func (mt *maintenance) logInToHosts(ctx context.Context, hosts []setup.Host) (missingNodes, missingWorkers []error, err error) {
	for _, login := range mt.Logins {
		if err := mt.logInToMachine(ctx, login, hosts); err != nil {
			return nil, nil, cmdenv.UsageError("--login %w", err)
		}
	}

	// The destinations of --login came first. Try the known ones for what is still missing.
	failures := make([]error, len(hosts))
	for i, h := range hosts {
		for _, login := range mt.SSHUser.listLogins(mt.plan, h) {
			if mt.hasFoundAll(h) {
				break
			}
			failures[i] = errors.Join(failures[i], mt.logInToMachine(ctx, login, hosts))
		}
	}

	// Report only now, because one host's destination may have led to the machine of another.
	for i, h := range hosts {
		why := failures[i]
		if why == nil {
			why = fmt.Errorf("%s is another machine of the cluster", h.Login)
		}
		if h.Node != nil && !mt.hasFoundNode(h.Node.Name) {
			missingNodes = append(missingNodes, fmt.Errorf("node %s was not reached: %w", ui.Clean(h.Node.Name), why))
		}
		for _, w := range h.Workers {
			if mt.isMissing(w) {
				missingWorkers = append(missingWorkers, fmt.Errorf("%s (%s) was not reached: %w", nameWorker(w.Status), ui.Clean(w.Status.State), why))
			}
		}
	}
	mt.hasMissing = mt.hasMissing || len(missingNodes)+len(missingWorkers) > 0
	return missingNodes, missingWorkers, nil
}

// adviseOnRepeat returns the advice to append to an error that lists problems with machines.
func (mt *maintenance) adviseOnRepeat() string {
	const advice = "Fix this and run the command again"
	if !mt.hasMissing {
		return advice
	}
	return advice + ". If ssh knows a machine by another name, give\n" +
		"that with --login; another user, with --ssh-user. If it is gone for good,\nuse `weir setup remove`"
}

// logInToMachine logs in to a machine and adds it to mt.machines, as the node or worker that its
// files show it to be. A role for which another machine was already found is skipped.
func (mt *maintenance) logInToMachine(ctx context.Context, login string, hosts []setup.Host) error {
	m, err := mt.openMachine(ctx, login)
	if err != nil {
		return err
	}
	id := m.identity
	if id.Node == "" && id.Worker == "" {
		return m.describeError(errors.New("it is no node or worker of this cluster"))
	}
	var notTheNode error
	for _, h := range hosts {
		if h.Node != nil && h.Node.Name == id.Node {
			notTheNode = mt.recognizeNode(ctx, m, h)
		}
		for _, w := range h.Workers {
			if w.Name == id.Worker && w.Pool == id.Pool && !mt.hasFoundWorker(w.Status) {
				m.worker = w.Status
			}
		}
	}
	if (m.node != nil || m.worker != nil) && !slices.Contains(mt.machines, m) {
		mt.machines = append(mt.machines, m)
	}
	return m.describeError(notTheNode)
}

// recognizeNode records m, which has the keys of h's node, as the machine of that node. It does not
// if m is only a copy of the node, or if the node's machine was already found.
func (mt *maintenance) recognizeNode(ctx context.Context, m *memberMachine, h setup.Host) error {
	err := checkRunsMember(ctx, mt.Env, mt.admin, m.remote, h.Member)
	if errors.Is(err, errRunningCopy) {
		mt.copies = append(mt.copies, m.describeError(err))
	}
	if mt.hasFoundNode(h.Node.Name) {
		return nil
	}
	if err == nil {
		m.node = h.Node
	}
	return err
}

func (mt *maintenance) hasFoundNode(name string) bool {
	return slices.ContainsFunc(mt.machines, func(m *memberMachine) bool { return m.node != nil && m.node.Name == name })
}

func (mt *maintenance) hasFoundWorker(w *pb.Worker) bool {
	return slices.ContainsFunc(mt.machines, func(m *memberMachine) bool { return m.worker == w })
}

func (mt *maintenance) isMissing(w setup.HostWorker) bool {
	return !mt.needsNoLogin[w.Status] && !mt.hasFoundWorker(w.Status)
}

func (mt *maintenance) hasFoundAll(h setup.Host) bool {
	return (h.Node == nil || mt.hasFoundNode(h.Node.Name)) && !slices.ContainsFunc(h.Workers, mt.isMissing)
}

// saveLogins records the ssh destinations given with --login in the plan.
func (mt *maintenance) saveLogins() error {
	if len(mt.Logins) == 0 {
		return nil
	}
	if mt.plan.Logins == nil {
		mt.plan.Logins = map[string]string{}
	}
	for _, m := range mt.machines {
		if !slices.Contains(mt.Logins, m.login) {
			continue
		}
		if m.node != nil {
			mt.plan.Logins[m.node.Name] = m.login
		}
		if m.worker != nil {
			mt.notePlannedWorker(m)
		}
	}
	return mt.dir.savePlan(mt.plan)
}

func (mt *maintenance) notePlannedWorker(m *memberMachine) {
	w := m.worker
	others := slices.DeleteFunc(mt.plan.Workers, func(p setup.PlannedWorker) bool { return p.Name == w.Name && p.Pool == w.Pool })
	mt.plan.Workers = append(others, setup.PlannedWorker{Name: w.Name, Pool: w.Pool, Login: m.login})
}

func nameWorker(w *pb.Worker) string { return ui.Clean("worker " + w.Pool + "/" + w.Name) }

// confirmRisk announces a risk, and asks unless --yes was given.
func (mt *maintenance) confirmRisk(risk string) error {
	mt.AnnounceRisk(risk)
	if !mt.Yes && !mt.AskToGoOn() {
		return cmdenv.UsageError("nothing has been changed: the answer was not yes; --yes goes on without asking")
	}
	return nil
}

// listErrors puts errors below a heading, one to a paragraph.
func listErrors(heading string, errs []error) string {
	for _, err := range errs {
		heading += "\n  " + strings.ReplaceAll(cmdenv.ErrorMessage(err), "\n", "\n  ")
	}
	return heading
}
