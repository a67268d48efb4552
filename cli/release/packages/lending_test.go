//go:build linux

package packages

import (
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

const (
	giveSSHKey   = "mkdir -p /root/.ssh; ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519"
	showConfig   = "cat /etc/weir/worker.yaml"
	lendGitToAll = "git-credentials-for: '*'"
)

// An upgrade from the last release ends no lending of logins without the operator's word, and gives no
// worker a list of clients that it would refuse.
func TestSetupUpgradeOfWorkersWithLogins(t *testing.T) {
	testenv.ReleaseOnly(t)
	c := bootPlainMachines(t, buildReleases(t, true), "n1", "w1", "w2", "w3", "w4")
	own, w1 := c.own, c.named["w1"]
	own.expect(oldProgram+" setup ssh admin@n1 --worker admin@w1 --package "+oldPackage, 0, "The cluster works")
	generated := w1.run(showConfig)
	w1.run(giveSSHKey + `; mkdir /srv/docker; echo '{"auths": {"registry.example.org": {}}}' >/srv/docker/config.json`)
	writeDropIn(w1, "weir-worker", "Environment=DOCKER_CONFIG=/srv/docker")
	w1.run("systemctl restart weir-worker")
	c.awaitReadyWorkers("1")

	// The package leaves the old worker running, until it has both lists.
	own.copyTo(w1, "../packages/"+newPackage)
	pids := c.listPIDs("w1")
	said := w1.run("dpkg --install " + newPackage)
	checkSays(t, said, lendGitToAll+" # the ssh key /root/.ssh/id_ed25519", "registry-logins-for: '*' # the login for registry.example.org")
	if strings.Contains(said, "restarts as") || c.listPIDs("w1") != pids {
		t.Errorf("the package has restarted the worker:\n%s", said)
	}
	w1.expect(`printf '%s\n' "`+lendGitToAll+`" 'registry-logins-for: [ci]' >>/etc/weir/worker.yaml; dpkg --install `+newPackage, 0, "restarts as 1.3.0")
	own.await("weir worker show linux w1" + asAdmin + " | grep -F 1.3.0")

	// New workers copy '*' only if they accept it.
	const showLists = "grep '^[a-z-]*-for:' /etc/weir/worker.yaml | xargs"
	own.run(sshCommand + "--worker admin@w2 --package " + oldPackage)
	own.expect(sshCommand+"--worker admin@w3 --teams --package "+newPackage, 2, "does not get '*' in git-credentials-for")
	own.run("sed -i /teams/d weir-cluster/plan.json; " + sshCommand + "--worker admin@w4 --package " + newPackage)
	for name, want := range map[string]string{"w2": "", "w3": "", "w4": "git-credentials-for: * "} {
		if got := c.named[name].run(showLists); got != want+"registry-logins-for: [ci]\n" {
			t.Errorf("%s has %q", name, got)
		}
	}
	own.run("weir setup remove w2; weir setup remove w3; weir setup remove w4")

	// Going back deletes '*'.
	w1.run("sed -i /^registry-logins-for/d /etc/weir/worker.yaml")
	own.expect(goBack+" --yes", 0, "delete `git-credentials-for:")
	c.checkRuns(oldVersion, "n1", "w1")
	if now := w1.run(showConfig); now != generated {
		t.Errorf("the configuration has changed from\n%s\nto\n%s", generated, now)
	}

	// The upgrade needs an answer, from a flag or from the terminal.
	checkSays(t, own.expect(upgradePackage+" --yes", 2, "Nothing has been changed"), "/root/.ssh/id_ed25519", "/srv/docker/config.json")
	c.checkRuns(oldVersion, "n1", "w1")
	own.expect(`echo all | script --quiet --return --command "stty cols 80; `+upgradePackage+` --yes --registry-logins-for ''" typescript`,
		0, "Type all or none")
	c.checkRuns("1.3.0", "n1", "w1")
	if now := w1.run(showConfig); now != generated+lendGitToAll+"\n" {
		t.Errorf("the configuration has changed from\n%s\nto\n%s", generated, now)
	}
	own.expect(upgradePackage, 0, "The cluster runs 1.3.0") // The question comes only once.
}
