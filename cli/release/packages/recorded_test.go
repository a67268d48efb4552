//go:build linux

package packages

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/testenv"
)

// restoreRecording gives the machines the files of a recording that testdata/README.md describes, and
// starts the services that were enabled. program is one of the operator's programs or packages, which
// the machines get in place of the recorded release. Machines that are not named stay empty.
func (c *oldCluster) restoreRecording(recording, program string, names ...string) {
	dir := filepath.Join(c.t.TempDir(), recording)
	weirtest.UnpackRecording(c.t, "testdata/"+recording+".tar.zst", dir)
	testenv.Must(c.t, os.Rename(filepath.Join(dir, "own"), filepath.Join(c.own.dir, "recorded")))
	c.own.run("cp -a /srv/packages/recorded/* .")
	for _, name := range names {
		m := c.named[name]
		c.own.copyTo(m, "../packages/"+program)
		if filepath.Ext(program) == ".deb" {
			m.run("dpkg --install " + program)
		} else {
			m.run("install " + program + " /usr/local/bin/weir; for user in weir weir-build; do useradd --system --user-group $user; done")
		}
		testenv.Must(c.t, os.Rename(filepath.Join(dir, name), filepath.Join(m.dir, "recorded")))
		// The user weir may have other ids here than in the recording.
		m.run(`cd /srv/packages/recorded; find . ! -uid 0 -exec chown -h weir {} +; find . ! -gid 0 -exec chgrp -h weir {} +
			cp -a . /; systemctl daemon-reload`)
	}
	for _, name := range names {
		c.named[name].run("systemctl start --no-block $(ls /etc/systemd/system/multi-user.target.wants)")
	}
}

// awaitReadyWorkers waits until the pool linux has this many ready workers.
func (c *oldCluster) awaitReadyWorkers(count string) {
	c.own.await("[ $(weir worker list linux" + asAdmin + " | grep -c ' ready') = " + count + " ]")
}

// Release 0.4.0 set up no backups. The upgrade offers them, and the way back loses their capability.
func TestSetupUpgradeOffersBackups(t *testing.T) {
	testenv.ReleaseOnly(t)
	c := bootPlainMachines(t, buildReleases(t, true), "n1", "w1")
	c.restoreRecording("package-0.4.0", oldPackage, "n1", "w1")
	c.awaitReadyWorkers("1")
	said := c.own.expect(upgradePackage+" --yes", 0, "This cluster has no backups")
	offer := findText(t, "weir setup ssh .*", said)
	c.own.expect(offer, 0, "hourly snapshots")
	c.checkAgentsStoreSnapshots("n1")

	c.goBackByManual([]string{"n1"}, func(node *machine) { node.run("dpkg --install " + oldPackage) })
	if said := c.own.expect(offer, 0, "replacing weir-cluster/backup-agent.cap"); strings.Contains(said, "warning: weir-backup") {
		t.Errorf("set-up warns of the agents that it has just repaired:\n%s", said)
	}
	c.checkAgentsStoreSnapshots("n1")
	c.checkRuns(oldVersion, "n1")
}

// Release 0.6.0 wrote the zones into the plan and into each node's file.
func TestSetupWithRecordedZones(t *testing.T) {
	testenv.ReleaseOnly(t)
	c := bootPlainMachines(t, buildReleases(t, false), "n1", "n2", "n3")
	own, n3 := c.own, c.named["n3"]
	c.restoreRecording("zones-0.6.0", "weir", "n1", "n2", "n3")
	own.run("echo ' User admin' >>/root/.ssh/config; grep '\"zones\"' weir-cluster/plan.json; cp weir-cluster/n3.setup .")
	const survivesZones = "weir status" + asAdmin + " | grep 'survives the loss of any zone'"
	own.await(survivesZones)

	const emptyNode = "systemctl stop weir-server; rm -r /var/lib/weir/* /etc/weir/tls /etc/weir/node.yaml"
	n3.run(emptyNode)
	own.copyTo(n3, "n3.setup")
	n3.run("chmod 600 n3.setup; /usr/local/bin/weir setup apply n3.setup; grep '^zone:.*lon' /etc/weir/node.yaml")
	own.await(survivesZones)

	// The zone that the cluster knows counts, and not the one in the plan.
	n3.run("sed -i 's/^zone:.*/zone: london/' /etc/weir/node.yaml; systemctl restart weir-server")
	own.await("weir raft autopilot health" + asAdmin + " | grep 'n3 *london'")
	n3.run(emptyNode)
	own.expect(replaceNode, 0, "node n3 gets zone london")
	own.await(survivesZones)
}
