//go:build linux

package packages

import (
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

// The manual's cluster in three zones gets a second node in one of them, and then loses that zone.
func TestSetupWithZones(t *testing.T) {
	testenv.ReleaseOnly(t)
	own, named := bootForChanges(t)
	said := own.expect(createSites, 0, "The cluster works")
	t.Log(said)
	checkSays(t, said, "the longest round trip between nodes takes", "The cluster survives the loss of any zone.")
	own.expect(createSites, 0, "The cluster survives the loss of any zone.")
	own.expect(sshCommand+"n1 --zone ams=n1", 2, "it is a node already, and not in zone ams")

	said = own.expect(addToZone, 0, "The cluster survives the loss of any zone.")
	t.Log(said)
	own.await("weir raft autopilot health" + asAdmin + " | grep 'n4 *fra *standby'")
	named["n1"].expect("cat /etc/weir/node.yaml", 0, "n4.example.org:7000")

	// The machine that replaces a node gets the zone that the node had last.
	n3 := named["n3"]
	n3.run("sed -i 's/^zone:.*/zone: london/' /etc/weir/node.yaml; systemctl restart weir-server")
	own.await("weir raft autopilot health" + asAdmin + " | grep 'n3 *london'")
	const emptyNode = "systemctl stop weir-server; rm -r /var/lib/weir/* /etc/weir/tls /etc/weir/node.yaml"
	n3.run(emptyNode)
	own.expect(replaceNode, 0, "node n3 gets zone london")
	own.await("weir status" + asAdmin + " | grep 'survives the loss of any zone'")

	// It also gets that zone if the node was removed first, whether over ssh or from its file.
	removeNode := func() {
		n3.run(emptyNode)
		own.run("weir raft remove n3 --force" + asAdmin)
	}
	removeNode()
	own.expect(replaceNode, 0, "node n3 gets zone london")
	own.await("weir status" + asAdmin + " | grep 'survives the loss of any zone'")
	removeNode()
	own.run("cp weir-cluster/n3.setup .")
	own.copyTo(n3, "n3.setup")
	n3.expect("chmod 600 n3.setup; /usr/local/bin/weir setup apply n3.setup", 0, "node n3 gets zone london")
	own.await("weir status" + asAdmin + " | grep 'survives the loss of any zone'")

	for _, name := range []string{"n1", "n4"} {
		named[name].run("systemctl kill --signal KILL weir-server; systemctl stop weir-server")
	}
	own.run("weir submit --connect weir-cluster/ci.cap --pool linux -- true")
	own.await("weir status" + asAdmin + " | grep 'would not survive the loss of zone ams or london'")

	// A third zone's only node leaves after a warning and a question. A voter with a standby needs neither.
	for _, name := range []string{"n1", "n4"} {
		named[name].run("systemctl start weir-server")
	}
	own.await("weir raft autopilot health" + asAdmin + " | grep 'fra *standby'")
	own.expect("weir setup remove n2", 2, "n2 is the only node of zone ams")
	voter := "$(weir raft autopilot health" + asAdmin + " | grep -E 'fra +(voter|leader)' | grep -o 'n[14]')"
	own.expect("weir setup remove "+voter, 0, "a standby has taken its vote")
	own.await("weir status" + asAdmin + " | grep 'survives the loss of any zone'")
}
