package fleet

import (
	"context"
	"fmt"
	"strings"

	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/cli/internal/admin/sshshell"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
)

// SSHUser is the value of --ssh-user. If it is empty, the users recorded in the plan are used.
type SSHUser string

func (u SSHUser) check() error {
	if u != "" && !sshshell.IsUserName(string(u)) {
		return cmdenv.UsageError("--ssh-user %q: give only the name of a user", string(u))
	}
	return nil
}

// replaceIn returns the ssh destination login with its user replaced by u, unless u is empty. It is
// for destinations from the plan.
func (u SSHUser) replaceIn(login string) string {
	if u == "" {
		return login
	}
	return sshshell.WithUser(login, string(u))
}

// addTo adds the user u to an ssh destination from the command line, unless the destination already
// has a user.
func (u SSHUser) addTo(login string) string {
	if strings.Contains(login, "@") {
		return login
	}
	return u.replaceIn(login)
}

func (u SSHUser) addToAll(logins []string) (completed []string) {
	for _, login := range logins {
		completed = append(completed, u.addTo(login))
	}
	return completed
}

// listLogins returns the destinations to try for a host.
func (u SSHUser) listLogins(plan setup.Plan, h setup.Host) []string {
	if u == "" {
		return plan.ListLogins(h)
	}
	return []string{u.replaceIn(h.Login)}
}

// withUserAdvice adds a hint about --ssh-user to err if ssh has refused the login.
func withUserAdvice(err error) error {
	// In ssh's message, the parenthesis starts the list of authentication methods.
	if err == nil || !strings.Contains(err.Error(), "Permission denied (") {
		return err
	}
	return fmt.Errorf("%w\nTo log in as another user, give --ssh-user", err)
}

// loginResult is the outcome of logging in to a machine: either the machine with an open shell, or
// an error.
type loginResult struct {
	machine *memberMachine
	err     error
}

// openMachine logs in to a machine, and reads its roles in the cluster. The result is cached for
// each destination, because a login may need a password or take a long time. endMaintenance logs
// out.
func (mt *maintenance) openMachine(ctx context.Context, login string) (*memberMachine, error) {
	result, ok := mt.loginResults[login]
	if !ok {
		result.machine, result.err = mt.tryLogin(ctx, login)
		mt.loginResults[login] = result
	}
	return result.machine, result.err
}

func (mt *maintenance) tryLogin(ctx context.Context, login string) (*memberMachine, error) {
	d, err := mt.lookUp(ctx, login)
	if err != nil {
		return nil, err
	}
	mt.PrintStatus("logging in to %s", ui.Clean(login))
	m := &memberMachine{login: login, sshHost: d.HostName}
	if m.remote, err = mt.logIn(ctx, d); err != nil {
		return nil, m.describeError(err)
	}
	if m.identity, err = m.remote.ReadIdentity(mt.pins); err != nil {
		m.remote.Close()
		return nil, m.describeError(err)
	}
	if mt.findsOutdatedWorkers && m.identity.Worker == "" {
		mt.recognizeOutdatedWorker(m)
	}
	return m, nil
}
