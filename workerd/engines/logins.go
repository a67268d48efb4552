package engines

import (
	"os"
	"os/user"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/workerd/logins"
)

// reportUnusedLogins logs and returns the logins of the worker's user that no client may use. Nothing else
// would show a login whose only effect was a higher limit on pulls.
func (es *Engines) reportUnusedLogins(log hclog.Logger) (unused []string) {
	found := es.findLogins(len(es.cfg.GitClients) == 0, len(es.cfg.RegistryClients) == 0)
	report := func(names []string, flag string) {
		for _, name := range names {
			log.Warn("no job uses this login: to lend it, name clients, or '*' for all, in "+flag, "login", name)
			unused = append(unused, name+" ("+flag+")")
		}
	}
	report(found.Git, "--git-credentials-for")
	report(found.Registries, "--registry-logins-for")
	return unused
}

// findLogins returns the wanted kinds of login, as far as the worker could use them.
func (es *Engines) findLogins(wantsGit, wantsRegistries bool) (found logins.Found) {
	wantsRegistries = wantsRegistries && es.allowsKind("sandbox", "obuilder", "docker")
	if !wantsGit && !wantsRegistries {
		return found
	}
	home, err := os.UserHomeDir()
	if err != nil {
		// Without $HOME, as under the unit of 0.3.0, ssh still finds the user's home, but Docker's logins are not read there.
		account, err := user.Current()
		if err != nil {
			return found
		}
		home = account.HomeDir
		wantsRegistries = wantsRegistries && os.Getenv("DOCKER_CONFIG") != ""
	}
	all := logins.Find(home)
	if wantsGit {
		found.Git = all.Git
	}
	if wantsRegistries {
		found.Registries = all.Registries
	}
	return found
}
