//go:build linux

package packages

import (
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

// One snapshot agent cannot start, and another has a full disk. weir setup must warn about both,
// and both must recover.
func TestSetupChecksEachBackupAgent(t *testing.T) {
	testenv.ReleaseOnly(t)
	const command = sshCommand + threeNodes + " --worker admin@n1 --profile local"
	c := bootPlainMachines(t, buildReleases(t, false), "n1", "n2", "n3")
	n2, n3 := c.named["n2"], c.named["n3"]
	writeDropIn(n2, "weir-backup", "Environment=WEIR_KEEP=0")
	n3.run("mkdir /var/lib/weir-backups; mount -t tmpfs -o size=10m tmpfs /var/lib/weir-backups")
	checkSays(t, c.own.run(command), "n2: warning: weir-backup does not run", "--keep 0 is too few",
		"n3: warning: the cluster has recorded no snapshot of this weir-backup", "which the node needs", "hourly snapshots")

	writeDropIn(n2, "weir-backup", "")
	checkSays(t, c.own.run(command), "n3: warning: weir-backup could not store its last snapshot", "which the node needs")

	n3.run("mount -o remount,size=1g /var/lib/weir-backups; systemctl restart weir-backup")
	if said := c.own.run(command); strings.Contains(said, "weir-backup ") {
		t.Errorf("it warns of agents that work:\n%s", said)
	}
	for _, m := range c.named {
		m.run("ls /var/lib/weir-backups/*.snap")
	}
}
