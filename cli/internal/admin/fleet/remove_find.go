package fleet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/protocol/statename"
)

// weir setup remove must not stop or wipe the wrong machine. So this file compares two descriptions of the
// machine's roles, which are its node and its workers:
//  - named is what the plan and the cluster list for the name on the command line, or nil if nothing.
//  - found is what the machine's own files show after a login.
//
// The two must share a role, unless named is nil or the machine has no role any more. A machine that ssh does
// not reach is removed only after the cluster has stopped hearing from it too.

// findMachine determines which node and workers are to be removed, and logs in to their machine
// unless it is dead. It changes nothing.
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
		return cmdenv.UsageError("%w\nThe cluster and its plan have no machine called %s: "+
			"`weir raft list` and `weir worker list` show the names", r.whyNoLogin, ui.Clean(r.name))
	}
	if r.deletesData {
		return cmdenv.UsageError("%w\nSo its data cannot be deleted, and nothing has been changed. "+
			"If the machine is dead, leave out --delete-data", r.whyNoLogin)
	}
	return r.awaitSilence(ctx)
}

// findNamedHost returns the host that matches name, or nil. A match with a host's ssh destination
// takes precedence over a match with a node's or worker's name.
func findNamedHost(hosts []setup.Host, name string) (*setup.Host, error) {
	// WorkerNameFor drops the user from an ssh destination, so that root@a and a compare equal. IsGuess means that
	// the plan has no destination for a host, so that its Login is only the node's host or the worker's name.
	hostPart := setup.WorkerNameFor(name)
	hasExactLogin := func(h setup.Host) bool { return !h.IsGuess && h.Login == name }
	hasLogin := func(h setup.Host) bool { return !h.IsGuess && setup.WorkerNameFor(h.Login) == hostPart }
	hasName := func(h setup.Host) bool {
		hasNamedNode := h.Node != nil && (h.Node.Name == hostPart || setup.WorkerNameFor(h.Node.Host) == hostPart)
		return hasNamedNode || slices.ContainsFunc(h.Workers, func(w setup.HostWorker) bool { return w.Name == hostPart })
	}
	for _, isNamed := range []func(setup.Host) bool{hasExactLogin, hasLogin, hasName} {
		switch found := slices.DeleteFunc(slices.Clone(hosts), func(h setup.Host) bool { return !isNamed(h) }); len(found) {
		case 0:
		case 1:
			return &found[0], nil
		default:
			return nil, fmt.Errorf("%s is the name of several machines, such as %s and %s: give one as you would for ssh",
				name, found[0].Login, found[1].Login)
		}
	}
	return nil, nil
}

// listGivenLogins returns the destinations given with --login whose machines, according to their
// own files, are the machine to remove.
func (r *hostRemoval) listGivenLogins(named *setup.Host, hosts []setup.Host) (logins []string) {
	for _, login := range r.Logins {
		// machine is not nil, because a failed --login has already ended the command.
		id := r.loginResults[login].machine.identity
		isMeant := id.Node == r.name || id.Worker == r.name
		if named != nil {
			isMeant = sharesRole(*named, selectRoles(hosts, id))
		}
		if isMeant {
			logins = append(logins, login)
		}
	}
	return logins
}

// listLoginsToTry returns the ssh destinations to try for the machine to remove. The name from the
// command line comes first if the plan has no destination for the machine, or if the name is itself
// a full destination, such as user@host.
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

// recognizeMachine sets r.host to the node and worker that the machine's own files show. It returns
// an error if this is not the named machine, for example because its address has been reassigned.
func (r *hostRemoval) recognizeMachine(ctx context.Context, m *memberMachine, named *setup.Host, hosts []setup.Host) error {
	found := selectRoles(hosts, m.identity)
	if err := checkNotReplaced(m, found); err != nil {
		return err
	}
	if found.Member != nil {
		if err := checkRunsMember(ctx, r.Env, r.admin, m.remote, found.Member); err != nil {
			return err
		}
	}
	// A machine without this cluster's keys may have been wiped, as by an interrupted removal. It is accepted
	// only if its ssh destination is from the plan, and the cluster no longer hears from it.
	isEmpty := m.identity == (setup.Identity{})
	mayBeEmpty := named != nil && !named.IsGuess && !isHostAlive(*named)
	switch {
	case isEmpty && !mayBeEmpty:
		return errors.New("it has no node or worker of this cluster in /etc/weir")
	case named == nil: // no listed host has the name, so the machine's own files alone say what to remove
	case !isEmpty && !sharesRole(*named, found):
		return fmt.Errorf("it is %s, and not the machine that the plan has there", describeRoles(found))
	default:
		found = addDeadRoles(found, *named)
		r.warnOfRolesElsewhere(found, *named)
	}
	r.host = found
	return nil
}

// selectRoles returns a Host with the node and the worker that id names, filled in from hosts where
// they are listed there.
func selectRoles(hosts []setup.Host, id setup.Identity) (found setup.Host) {
	if id.Node != "" {
		found.Node = &setup.Node{Name: id.Node}
	}
	if id.Worker != "" {
		found.Workers = []setup.HostWorker{{Name: id.Worker, Pool: id.Pool}}
	}
	for _, h := range hosts {
		if h.Node != nil && h.Node.Name == id.Node {
			found.Node = h.Node
			found.Member = h.Member
		}
		for _, w := range h.Workers {
			if w.Name == id.Worker && w.Pool == id.Pool {
				found.Workers[0] = w
			}
		}
	}
	return found
}

// checkNotReplaced returns an error if the machine has the name of a live node or worker that actually
// runs on another machine. That happens when the machine has been replaced.
func checkNotReplaced(m *memberMachine, found setup.Host) error {
	const advice = "if this machine was replaced, stop its service and delete its data by hand"
	if found.Member != nil && found.Member.Health != statename.MemberSilent {
		id, err := m.remote.ReadNodeID()
		if err != nil {
			return err
		}
		if id != found.Member.NodeId {
			return fmt.Errorf("it has the keys of node %s, but that node runs on another machine: %s", found.Member.Name, advice)
		}
	}
	for _, w := range found.Workers {
		// The last condition allows for an earlier run of this command, which may just have stopped the
		// worker.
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
	sharesNode := a.Node != nil && b.Node != nil && a.Node.Name == b.Node.Name
	return sharesNode || slices.ContainsFunc(a.Workers, func(w setup.HostWorker) bool { return hasWorker(b, w) })
}

// addDeadRoles adds to found the dead node and workers that the plan or the cluster still lists for
// the machine (named), but that its files no longer show. An example is a worker's previous name.
func addDeadRoles(found, named setup.Host) setup.Host {
	if found.Node == nil && (named.Member == nil || named.Member.Health == statename.MemberSilent) {
		found.Node = named.Node
		found.Member = named.Member
	}
	for _, w := range named.Workers {
		if !hasWorker(found, w) && !isWorkerAlive(w) {
			found.Workers = append(found.Workers, w)
		}
	}
	return found
}

// warnOfRolesElsewhere warns about a node or workers that are listed for this machine but run on
// another machine, and so are not removed.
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

// isWorkerAlive reports whether a worker may still run. An awaited worker counts: an earlier leader knew it, and
// it may still be looking for the new one.
func isWorkerAlive(w setup.HostWorker) bool {
	return (w.Status.GetConnected() && w.Status.State != statename.WorkerSilent) || w.Status.GetState() == statename.WorkerAwaited
}

func isHostAlive(h setup.Host) bool {
	return (h.Member != nil && h.Member.Health != statename.MemberSilent) || slices.ContainsFunc(h.Workers, isWorkerAlive)
}

// silenceTimeout is how long the cluster may take to notice that a machine has died.
const silenceTimeout = 30 * time.Second

// awaitSilence waits for the cluster to confirm that a machine which ssh cannot reach is dead. It
// returns an error if the machine is still alive, since weir cannot stop its services without ssh.
func (r *hostRemoval) awaitSilence(ctx context.Context) error {
	deadline := r.Now().Add(min(r.Wait, silenceTimeout))
	hasTold := false
	return cmdenv.PollUntil(ctx, cmdenv.WorkerPollInterval, func() (bool, error) {
		hosts, err := r.listHosts(ctx)
		if err != nil {
			return false, err
		}
		named, err := findNamedHost(hosts, r.name)
		if named == nil { // The machine is no longer listed, so there is nothing to wait for.
			return true, err
		}
		r.host = *named
		switch {
		case !isHostAlive(r.host):
			r.PrintStatus("ssh and the cluster do not reach it, so it counts as dead; its builds, if any, run again elsewhere")
			return true, nil
		case r.Now().After(deadline):
			return false, cmdenv.UsageError("%w\nThe cluster still hears from %s, so nothing has been changed. "+
				"Give its destination for ssh with --login, "+
				"or stop weir there yourself and run the command again", withUserAdvice(r.whyNoLogin), describeRoles(r.host))
		case !hasTold:
			r.PrintWrapped("ssh does not lead to %s; waiting to see whether it is dead", describeRoles(r.host))
			hasTold = true
		}
		return false, nil
	})
}
