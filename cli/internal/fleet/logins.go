package fleet

import (
	"context"
	"fmt"
	"strings"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/setup"
	"github.com/weirbuild/weir/cli/internal/sshshell"
	"github.com/weirbuild/weir/cli/internal/ui"
)

// SSHUser is the value of --ssh-user. Empty means the users in the plan.
type SSHUser string

func (u SSHUser) check() error {
	if u != "" && !sshshell.IsUserName(string(u)) {
		return cmdenv.UsageError("--ssh-user %q: give only the name of a user", string(u))
	}
	return nil
}

// replaceIn changes a destination that comes from the plan.
func (u SSHUser) replaceIn(login string) string {
	if u == "" {
		return login
	}
	return sshshell.WithUser(login, string(u))
}

// addTo completes a destination from the command line, unless that names a user itself.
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

// withUserAdvice names --ssh-user if a machine has refused the login.
func withUserAdvice(err error) error {
	if err == nil || !strings.Contains(err.Error(), "Permission denied (") { // ssh lists the methods that it has tried
		return err
	}
	return fmt.Errorf("%w\nTo log in as another user, give --ssh-user", err)
}

// loginResult has a machine with a shell, or an error.
type loginResult struct {
	machine *memberMachine
	err     error
}

// openMachine logs in to a machine, and reads what it is in the cluster. It tries each destination only once, since
// that may take a password or a long time. endMaintenance logs out.
func (s *maintenance) openMachine(ctx context.Context, login string) (*memberMachine, error) {
	result, ok := s.loginResults[login]
	if !ok {
		result.machine, result.err = s.tryLogin(ctx, login)
		s.loginResults[login] = result
	}
	return result.machine, result.err
}

func (s *maintenance) tryLogin(ctx context.Context, login string) (*memberMachine, error) {
	d, err := s.lookUp(ctx, login)
	if err != nil {
		return nil, err
	}
	s.PrintStatus("logging in to %s", ui.Clean(login))
	m := &memberMachine{login: login, sshHost: d.HostName}
	if m.remote, err = s.logIn(ctx, d); err != nil {
		return nil, m.describeError(err)
	}
	if m.identity, err = m.remote.ReadIdentity(s.pins); err != nil {
		m.remote.Close()
		return nil, m.describeError(err)
	}
	if s.findsOutdatedWorkers && m.identity.Worker == "" {
		s.recognizeOutdatedWorker(m)
	}
	return m, nil
}
