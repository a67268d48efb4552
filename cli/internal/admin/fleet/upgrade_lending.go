package fleet

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/workerd/logins"
)

// A worker of 0.12.0 or older without a list of clients lends its user's logins to all clients, and an upgraded one
// lends them to none. Only the operator knows which is wanted, so the upgrade asks before it changes anything.

// planLending finds out which logins the machine's worker would stop lending, and which lists the new weir would refuse.
func (u *upgrader) planLending(m *upgradeMachine) error {
	i := slices.IndexFunc(m.services, func(v *memberService) bool { return v.unit == setup.WorkerService })
	if i < 0 {
		return nil
	}
	lending, warning, err := m.remote.PlanLending(m.services[i].found)
	if warning != "" {
		u.PrintStatus("warning: %v", m.describeError(errors.New(warning)))
	}
	m.staged.Lending = lending
	return err
}

// decideOnLending takes the answers from the flags, and asks for those that are missing. A dry run only announces
// the question.
func (u *upgrader) decideOnLending() error {
	answers := map[string]logins.Clients{setup.GitClientsKey: u.GitClients, setup.RegistryClientsKey: u.RegistryClients}
	lost, openKeys := u.listUnanswered(answers)
	question := "These workers lend their user's logins to all clients. After the upgrade, " +
		"they lend them only to the clients that their settings name:" + lost
	advice := fmt.Sprintf("give --%s, with '*' for all clients, '' for none, or clients' names", strings.Join(openKeys, " and --"))
	switch {
	case len(openKeys) == 0:
	case u.IsDryRun:
		fmt.Fprintf(u.Stdout, "%s\nThe upgrade asks about that, unless you %s.\n", question, advice)
	case !u.CanAsk():
		return fmt.Errorf("%s\nRun the command at a terminal, or %s", question, advice)
	default:
		clients, err := u.askWhomToLend(question)
		if err != nil {
			return fmt.Errorf("%w: run the command again, or %s", err, advice)
		}
		for _, key := range openKeys {
			answers[key] = clients
		}
	}
	var errs []error
	for _, v := range u.workers {
		for _, key := range slices.Sorted(maps.Keys(answers)) {
			errs = append(errs, v.describeError(v.staged.Lending.Answer(key, answers[key])))
		}
	}
	return errors.Join(errs...)
}

// listUnanswered describes the logins for which no flag names clients, one line for each worker and list. It also
// returns the keys of those lists.
func (u *upgrader) listUnanswered(answers map[string]logins.Clients) (lost string, keys []string) {
	for _, key := range slices.Sorted(maps.Keys(answers)) {
		for _, v := range u.workers {
			if names := v.staged.Lending.Lost[key]; names != "" && answers[key] == nil {
				lost += "\n  " + v.title + ": " + ui.Clean(names)
				keys = append(keys, key)
			}
		}
	}
	return lost, slices.Compact(keys)
}

func (u *upgrader) askWhomToLend(question string) (logins.Clients, error) {
	fmt.Fprintf(u.Stderr, "\n%s\nLend them to all clients, as before, or to none? Type all or none: ", question)
	var answer string
	if _, err := fmt.Fscanln(u.Stdin, &answer); err != nil {
		fmt.Fprintln(u.Stderr)
	}
	switch answer {
	case "all":
		return logins.Clients{logins.All}, nil
	case "none":
		return logins.Clients{}, nil
	}
	return nil, errors.New("the answer was neither all nor none")
}
