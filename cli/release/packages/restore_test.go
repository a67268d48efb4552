//go:build linux

package packages

import (
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

// The commands of the manual's page on backups.
const (
	restoreCluster = sshCommand + "n1 n2 n3 --restore weir.snap"
	createForLost  = sshCommand + "n1 n2 n3 --dir temporary"
)

// A cluster in three zones has grown to four nodes. It is lost three times: with its machines, with only its data,
// and with its directory too.
func TestSetupRestore(t *testing.T) {
	testenv.ReleaseOnly(t)
	const (
		submit    = "weir submit --connect saved.cap --pool linux "
		emptyData = "systemctl stop weir-server; find /var/lib/weir -mindepth 1 -delete"
	)
	c := bootPlainMachines(t, buildReleases(t, false), "n1", "n2", "n3", "n4", "w1")
	own := c.own
	onNodes := func(script string, names ...string) {
		for _, name := range names {
			c.named[name].run(script)
		}
	}
	own.run("echo ' User admin' >>/root/.ssh/config; " + createSites + " --profile default")
	own.expect(addToZone, 0, "The cluster works")
	own.run("weir client add saved --file saved.cap" + asAdmin + "; weir worker pause linux w1" + asAdmin)
	own.run(submit + "--detach -- true >job; weir snapshot save weir.snap" + asAdmin)

	onNodes(emptyMachine, "n1", "n2", "n3")
	own.expect(restoreCluster+" --yes", 2, "still answers: node n4")
	onNodes(emptyMachine, "n4")
	said := own.expect(sshCommand+"n1 n2 n3 n4 --restore weir.snap --yes", 0, "survives the loss of any zone")
	t.Log(said)
	checkSays(t, said, "node n4 gets zone fra", "unfinished jobs run again", "of client saved")
	own.run("weir worker unpause linux w1" + asAdmin + "; weir wait $(cat job)" + asAdmin)

	// The nodes' configurations now list n4 and do not allow bootstrapping. The restore must work
	// anyway.
	onNodes(emptyData, "n1", "n2", "n3", "n4")
	checkSays(t, own.expect(restoreCluster+" --yes", 0, "restored the snapshot"), "you have not named: n4")
	own.run("weir worker unpause linux w1" + asAdmin + "; " + submit + "-- true; ! grep n4 weir-cluster/plan.json weir-cluster/admin.cap")
	onNodes("! grep n4 /etc/weir/node.yaml", "n1", "n2", "n3")

	onNodes(emptyMachine, "n1", "n2", "n3")
	own.run("rm -r weir-cluster; " + createForLost)
	own.run("weir snapshot restore weir.snap --other-cluster --yes --connect temporary/admin.cap")
	own.run("weir setup reclaim n1 n2 n3 --stolen --yes")
	own.run("weir worker unpause linux w1" + asAdmin + "; timeout 120 weir submit --connect weir-cluster/ci.cap --pool linux -- true")
}
