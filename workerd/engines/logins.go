package engines

import (
	"os"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/workerd/logins"
)

// reportUnusedLogins logs and returns the logins of the worker's user that no client may use. Nothing else
// would show a login whose only effect was a higher limit on pulls.
func (es *Engines) reportUnusedLogins(log hclog.Logger) (unused []string) {
	mayLeaveGit := len(es.cfg.GitClients) == 0
	mayLeaveRegistries := len(es.cfg.RegistryClients) == 0 && es.allowsKind("sandbox", "obuilder", "docker")
	home, err := os.UserHomeDir()
	if err != nil || !(mayLeaveGit || mayLeaveRegistries) {
		return nil
	}
	found := logins.Find(home)
	report := func(names []string, flag string) {
		for _, name := range names {
			log.Warn("no job uses this login: to lend it, name clients, or '*' for all, in "+flag, "login", name)
			unused = append(unused, name+" ("+flag+")")
		}
	}
	if mayLeaveGit {
		report(found.Git, "--git-credentials-for")
	}
	if mayLeaveRegistries {
		report(found.Registries, "--registry-logins-for")
	}
	return unused
}
