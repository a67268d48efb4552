//go:build linux

package packages

import (
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

const showLists = "grep '^[a-z-]*-for:' /etc/weir/worker.yaml | xargs"

// A worker that lends its logins to all clients keeps its lists in an upgrade under load, whichever release's
// weir setup upgrade runs.
func TestSetupUpgradeKeepsListsForAll(t *testing.T) {
	testenv.ReleaseOnly(t)
	files := buildReleases(t, true)
	for name, program := range map[string]string{"last release": oldProgram, "this release": "weir"} {
		t.Run(name, func(t *testing.T) {
			c := bootPlainMachines(t, files, "n1", "n2", "n3")
			worker := c.named["n3"]
			c.own.expect(oldProgram+" setup ssh "+threeNodes+" --worker admin@n3 --teams=false --package "+oldPackage, 0, "The cluster works")
			worker.run(`printf '%s\n' "git-credentials-for: '*'" "registry-logins-for: '*'" >>/etc/weir/worker.yaml
				systemctl restart weir-worker`)
			c.awaitReadyWorkers("1")
			config := worker.run("cat /etc/weir/worker.yaml")

			c.startLoad()
			said := c.interruptAtEachStep(program+" setup upgrade --package "+newPackage, "restarts after", func(string) { c.endLongBuild() })
			checkSays(t, said, "The cluster runs 1.3.0")
			c.checkRuns("1.3.0", "n1", "n2", "n3")
			c.checkLoad()
			if now := worker.run("cat /etc/weir/worker.yaml"); now != config {
				t.Errorf("the configuration has changed from\n%s\nto\n%s", config, now)
			}
		})
	}
}

// A new worker copies '*' from the others, unless it has teams, which refuse it.
func TestAddedWorkerCopiesListsForAll(t *testing.T) {
	testenv.ReleaseOnly(t)
	c := bootPlainMachines(t, buildReleases(t, false), "n1", "w1", "w2", "w3")
	c.own.run(sshCommand + "admin@n1 --worker admin@w1 --teams=false")
	c.named["w1"].run(`printf '%s\n' "git-credentials-for: '*'" 'registry-logins-for: [ci]' >>/etc/weir/worker.yaml`)
	c.own.run(sshCommand + "--worker admin@w2")
	c.own.expect(sshCommand+"--worker admin@w3 --teams", 2, "does not get '*' in git-credentials-for")
	for name, want := range map[string]string{"w2": "git-credentials-for: * ", "w3": ""} {
		if got := c.named[name].run(showLists); got != want+"registry-logins-for: [ci]\n" {
			t.Errorf("%s has %q", name, got)
		}
	}
}
