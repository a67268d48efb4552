package fleet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/setup"
	"github.com/weirbuild/weir/cli/internal/ui"
)

// findMachine settles what is to be removed, and logs in there unless the machine is dead. It changes nothing.
func (r *hostRemoval) findMachine(ctx context.Context) error {
	hosts, err := r.listHosts(ctx)
	if err != nil {
		return err
	}
	named, err := findNamedHost(hosts, r.name)
	if err != nil {
		return cmdenv.UsageError("%w", err)
	}
	for _, login := range slices.Concat(r.listGivenLogins(named, hosts), listLoginsToTry(r.plan, named, r.name, r.SSHUser)) {
		r.firstLogin = cmp.Or(r.firstLogin, login)
		m, err := r.openMachine(ctx, login)
		if err == nil {
			err = m.describeError(r.recognizeMachine(ctx, m, named, hosts))
		}
		if err == nil {
			r.machine = m
			return nil
		}
		r.whyNoLogin = errors.Join(r.whyNoLogin, err)
	}
	if named == nil {
		return cmdenv.UsageError("%w\nThe cluster and its plan have no machine called %s: `weir raft list` and `weir worker list` show the names", r.whyNoLogin, ui.Clean(r.name))
	}
	if r.deletesData {
		return cmdenv.UsageError("%w\nSo its data cannot be deleted, and nothing has been changed. If the machine is dead, leave out --delete-data", r.whyNoLogin)
	}
	return r.awaitSilence(ctx)
}

// findNamedHost returns the machine that the command line names, or nil. A destination for ssh counts before other names.
func findNamedHost(hosts []setup.Host, name string) (*setup.Host, error) {
	bare := setup.WorkerNameFor(name)
	hasExactLogin := func(h setup.Host) bool { return !h.IsGuess && h.Login == name }
	hasLogin := func(h setup.Host) bool { return !h.IsGuess && setup.WorkerNameFor(h.Login) == bare }
	hasName := func(h setup.Host) bool {
		return (h.Node != nil && (h.Node.Name == bare || setup.WorkerNameFor(h.Node.Host) == bare)) ||
			slices.ContainsFunc(h.Workers, func(w setup.HostWorker) bool { return w.Name == bare })
	}
	for _, isNamed := range []func(setup.Host) bool{hasExactLogin, hasLogin, hasName} {
		switch found := slices.DeleteFunc(slices.Clone(hosts), func(h setup.Host) bool { return !isNamed(h) }); len(found) {
		case 0:
		case 1:
			return &found[0], nil
		default:
			return nil, fmt.Errorf("%s is the name of several machines, such as %s and %s: give one as you would for ssh", name, found[0].Login, found[1].Login)
		}
	}
	return nil, nil
}

// listGivenLogins returns the destinations of --login whose machines say that they are the named one.
func (r *hostRemoval) listGivenLogins(named *setup.Host, hosts []setup.Host) (logins []string) {
	for _, login := range r.Logins {
		id := r.loginResults[login].machine.identity // the command has ended if one has failed
		hasName := id.Node == r.name || id.Worker == r.name
		if (named == nil && hasName) || (named != nil && sharesRole(*named, selectRoles(hosts, id))) {
			logins = append(logins, login)
		}
	}
	return logins
}

// listLoginsToTry puts the name first if it says more than the plan knows.
func listLoginsToTry(plan setup.Plan, named *setup.Host, name string, user SSHUser) (logins []string) {
	if named == nil || named.IsGuess || strings.ContainsAny(name, "@/") {
		logins = plan.ListLogins(setup.Host{Login: user.addTo(name), IsGuess: true})
	}
	if named == nil {
		return logins
	}
	for _, login := range user.listLogins(plan, *named) {
		if !slices.Contains(logins, login) {
			logins = append(logins, login)
		}
	}
	return logins
}

// recognizeMachine takes the roles that are to be removed from the machine's own files. It refuses a
// machine that is not the named one, as when an address has been given to another.
func (r *hostRemoval) recognizeMachine(ctx context.Context, m *memberMachine, named *setup.Host, hosts []setup.Host) error {
	found := selectRoles(hosts, m.identity)
	if err := checkIsNoTwin(m, found); err != nil {
		return err
	}
	if found.Member != nil {
		if err := checkRunsMember(ctx, r.Env, r.admin, m.remote, found.Member); err != nil {
			return err
		}
	}
	switch isEmpty := m.identity == (setup.Identity{}); {
	case isEmpty && (named == nil || named.IsGuess || isHostAlive(*named)):
		return errors.New("it has no node or worker of this cluster in /etc/weir")
	case named == nil:
	case !isEmpty && !sharesRole(*named, found):
		return fmt.Errorf("it is %s, and not the machine that the plan has there", describeRoles(found))
	default:
		found = addDeadRoles(found, *named)
		r.warnOfRolesElsewhere(found, *named)
	}
	r.host = found
	return nil
}

// selectRoles returns a machine's node and worker, with what the cluster lists of them.
func selectRoles(hosts []setup.Host, id setup.Identity) (found setup.Host) {
	if id.Node != "" {
		found.Node = &setup.Node{Name: id.Node}
	}
	if id.Worker != "" {
		found.Workers = []setup.HostWorker{{Name: id.Worker, Pool: id.Pool}}
	}
	for _, h := range hosts {
		if h.Node != nil && h.Node.Name == id.Node {
			found.Node, found.Member = h.Node, h.Member
		}
		for _, w := range h.Workers {
			if w.Name == id.Worker && w.Pool == id.Pool {
				found.Workers[0] = w
			}
		}
	}
	return found
}

// checkIsNoTwin refuses a machine that only has the name of a working node or worker, since another has taken its place.
func checkIsNoTwin(m *memberMachine, found setup.Host) error {
	const advice = "if this machine was replaced, stop its service and delete its data by hand"
	if found.Member != nil && found.Member.Health != "silent" {
		id, err := m.remote.ReadNodeID()
		if err != nil {
			return err
		}
		if id != found.Member.NodeId {
			return fmt.Errorf("it has the keys of node %s, but that node runs on another machine: %s", found.Member.Name, advice)
		}
	}
	for _, w := range found.Workers {
		if !isWorkerAlive(w) || !w.Status.Connected || w.Status.Pause.GetReason() == removalReason {
			continue
		}
		if isActive, err := m.remote.IsServiceActive(setup.WorkerService); err != nil || !isActive {
			return cmp.Or(err, fmt.Errorf("weir-worker does not run there, but worker %s is connected: %s", w.Name, advice))
		}
	}
	return nil
}

func hasWorker(h setup.Host, w setup.HostWorker) bool {
	return slices.ContainsFunc(h.Workers, func(other setup.HostWorker) bool { return other.Name == w.Name && other.Pool == w.Pool })
}

func sharesRole(a, b setup.Host) bool {
	return (a.Node != nil && b.Node != nil && a.Node.Name == b.Node.Name) || slices.ContainsFunc(a.Workers, func(w setup.HostWorker) bool { return hasWorker(b, w) })
}

// addDeadRoles adds what the lists still have for a machine that no longer has it, such as a worker's earlier name.
func addDeadRoles(found, named setup.Host) setup.Host {
	if found.Node == nil && (named.Member == nil || named.Member.Health == "silent") {
		found.Node, found.Member = named.Node, named.Member
	}
	for _, w := range named.Workers {
		if !hasWorker(found, w) && !isWorkerAlive(w) {
			found.Workers = append(found.Workers, w)
		}
	}
	return found
}

// warnOfRolesElsewhere names what the lists have for the machine, but what works on another one.
func (r *hostRemoval) warnOfRolesElsewhere(found, named setup.Host) {
	rest := setup.Host{Workers: slices.DeleteFunc(slices.Clone(named.Workers), func(w setup.HostWorker) bool { return hasWorker(found, w) })}
	if found.Node == nil {
		rest.Node = named.Node
	}
	if roles := describeRoles(rest); roles != "" {
		r.PrintStatus("warning: the cluster keeps %s, which this machine does not run", roles)
	}
}

func describeRoles(h setup.Host) string {
	var roles []string
	if h.Node != nil {
		roles = append(roles, "node "+h.Node.Name)
	}
	for _, w := range h.Workers {
		roles = append(roles, "worker "+w.Name)
	}
	return ui.Clean(strings.Join(roles, " and "))
}

func isWorkerAlive(w setup.HostWorker) bool {
	return (w.Status.GetConnected() && w.Status.State != "silent") || w.Status.GetState() == "awaited"
}

func isHostAlive(h setup.Host) bool {
	return (h.Member != nil && h.Member.Health != "silent") || slices.ContainsFunc(h.Workers, isWorkerAlive)
}

// silenceTimeout is how long the cluster may take to notice that a machine has died.
const silenceTimeout = 30 * time.Second

// awaitSilence refuses a machine that ssh does not reach, but that still works: its services could not be stopped.
func (r *hostRemoval) awaitSilence(ctx context.Context) error {
	deadline, hasTold := r.Now().Add(min(r.Wait, silenceTimeout)), false
	return cmdenv.PollUntil(ctx, cmdenv.WorkerPollInterval, func() (bool, error) {
		hosts, err := r.listHosts(ctx)
		if err != nil {
			return false, err
		}
		named, err := findNamedHost(hosts, r.name)
		if named == nil { // it has left by itself
			return true, err
		}
		r.host = *named
		switch {
		case !isHostAlive(r.host):
			r.PrintStatus("ssh and the cluster do not reach it, so it counts as dead; its builds, if any, run again elsewhere")
			return true, nil
		case r.Now().After(deadline):
			return false, cmdenv.UsageError("%w\nThe cluster still hears from %s, so nothing has been changed. Give its destination for ssh with --login, "+
				"or stop weir there yourself and run the command again", withUserAdvice(r.whyNoLogin), describeRoles(r.host))
		case !hasTold:
			r.PrintWrapped("ssh does not lead to %s; waiting to see whether it is dead", describeRoles(r.host))
			hasTold = true
		}
		return false, nil
	})
}
