//go:build linux

package packages

import (
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

// A removed node keeps its snapshots until --delete-data, which spares other people's files and mounted file systems.
func TestSetupRemoveDeletesSnapshots(t *testing.T) {
	testenv.ReleaseOnly(t)
	const listSnapshots = "sha256sum /var/lib/weir-backups/weir-*.snap"
	c := bootPlainMachines(t, buildReleases(t, false), "n1", "n2", "n3")
	own, n1, n2, n3 := c.own, c.named["n1"], c.named["n2"], c.named["n3"]
	n2.run("mkdir /var/lib/weir-backups; mount -t tmpfs tmpfs /var/lib/weir-backups")
	own.expect(sshCommand+threeNodes+" --profile local", 0, "hourly snapshots")
	for _, m := range c.named {
		m.await(listSnapshots)
	}
	onFirst, onMount, onDisk := n1.run(listSnapshots), n2.run(listSnapshots), n3.run(listSnapshots)

	own.expect("weir setup remove n3 --yes", 0, "removed node n3")
	n3.expect("systemctl is-active weir-backup", 3, "inactive")
	n3.expect(listSnapshots, 0, onDisk)

	n3.run("cp /var/lib/weir-backups/weir-*.snap /var/lib/weir-backups/mine.snap; echo AWS_REGION=here >/etc/weir/backup/agent.env")
	said := own.run("weir setup remove n3 --delete-data")
	checkSaid(own, said, "kept /var/lib/weir-backups/mine.snap", "kept /etc/weir/backup/agent.env", "are deleted")
	n3.run(`[ "$(ls -A /var/lib/weir-backups)" = mine.snap ]; [ "$(ls -A /etc/weir/backup | xargs)" = "agent.env agent.yaml.removed" ]`)
	n3.expect("systemctl show --property LoadState --value weir-backup", 0, "not-found")

	own.expect("weir setup remove n2 --yes --delete-data", 0, "kept /var/lib/weir-backups/weir-")
	n2.expect(listSnapshots+"; [ ! -e /etc/weir/backup/agent.cap ]", 0, onMount)
	n1.expect(listSnapshots+"; systemctl is-active weir-backup", 0, onFirst)

	// The machine can be a node again, with a new agent.
	own.expect(sshCommand+"admin@n3", 0, "weir-cluster")
	n3.await(listSnapshots)
}
