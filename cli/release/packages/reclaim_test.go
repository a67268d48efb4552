//go:build linux

package packages

import (
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

const (
	reclaimCluster = "weir setup reclaim n1 n2 n3"
	// reclaimSteps matches the output lines at which interruptAtEachStep interrupts weir setup
	// reclaim.
	reclaimSteps = `^weir: (node n[12] (trusts .|uses)|wrote [^ ]*|worker linux/n3 trusts .|revoked)`
)

// emptyMachine is a script that removes everything that weir setup has put on a node that has no
// weir package.
const emptyMachine = `systemctl disable --now --quiet weir-server weir-backup
rm -r /etc/weir /var/lib/weir /var/lib/weir-backups /usr/local/bin/weir /etc/systemd/system/weir-*; systemctl daemon-reload; userdel weir`

// A cluster is set up over ssh, loses its node and is restored from an agent's snapshot. Then its directory is stolen.
func TestSetupRestoreAndReclaim(t *testing.T) {
	testenv.ReleaseOnly(t)
	t.Parallel()
	c := bootPlainMachines(t, buildReleases(t, false), "n1", "w1")
	own, n1 := c.own, c.named["n1"]
	own.expect("echo ' User admin' >>/root/.ssh/config; "+sshCommand+"n1 --worker w1 --profile local", 0, "hourly snapshots")
	own.run("weir client add saved --file saved.cap" + asAdmin)
	n1.run(`echo 'http-listen: ":7001"' >>/etc/weir/node.yaml; sed -i 's/^keep:.*/keep: 5/' /etc/weir/backup/agent.yaml; systemctl restart weir-server`)
	awaitRecorded(own, "http-listen", 1)
	n1.run("systemctl stop weir-backup; rm -f /var/lib/weir-backups/*; systemctl start weir-backup")
	n1.await("cp /var/lib/weir-backups/*.snap backup.snap")
	n1.copyTo(own, "backup.snap")
	own.run("weir client add unsaved --file unsaved.cap" + asAdmin)

	const restore = sshCommand + "n1 --restore backup.snap"
	own.expect(restore+" --yes", 2, "a cluster still answers")
	n1.run("systemctl stop weir-server")
	own.expect(restore+" --yes", 2, "it has a node's data")
	n1.run(emptyMachine)
	checkSays(t, own.expect(restore, 2, "the answer was not yes"),
		"http-listen: :7001", "keep: 5", "No job runs again", "Build logs are gone", "rotations of keys are undone")
	n1.run("[ ! -e /etc/weir ]")
	own.expect("echo yes | "+restore, 0, "restored the snapshot")
	n1.run("systemctl is-active weir-backup; ! systemctl cat weir-server | grep WEIR_JOIN")
	n1.run("grep -x 'http-listen: :7001' /etc/weir/node.yaml; grep -x 'keep: 5' /etc/weir/backup/agent.yaml")
	own.expect("weir submit --connect saved.cap --pool linux -- echo restored", 0, "\nrestored\n")
	own.expect("weir jobs --connect unsaved.cap", 4, "")

	own.expect("weir setup reclaim n1 --stolen --yes --dir second", 0, "No key or capability of the old directory works any more")
	own.expect("echo hidden >secret; weir submit --connect second/ci.cap --pool linux --secret s:secret -- sh -c 'wc -c <$WEIR_SECRETS/s'", 0, "\n7\n")
	// Give the stolen capabilities the new CA pin, because a thief would not verify the nodes' CA.
	own.run(`sed -i "s|ca=[^&]*|$(grep -o 'ca=[^&]*' second/admin.cap)|" weir-cluster/*.cap`)
	for _, file := range []string{"admin.cap", "ci.cap", "worker.cap", "backup-agent.cap"} {
		own.expect("weir cap refresh weir-cluster/"+file+" || echo refused", 0, "revoked")
	}
	n1.run("systemctl stop weir-backup; rm -f /var/lib/weir-backups/*; systemctl start weir-backup")
	n1.await("ls /var/lib/weir-backups/*.snap")
}

// The directory of a cluster from release 0.4.0 is lost while jobs run, and the directory that
// replaces it is stolen. Each command is killed at every step.
func TestSetupReclaim(t *testing.T) {
	testenv.ReleaseOnly(t)
	c := bootPlainMachines(t, buildReleases(t, false), "n1", "n2", "n3", "w1")
	c.restoreRecording("program-0.4.0", oldProgram, "n1", "n2", "n3", "w1")
	c.awaitReadyWorkers("2")
	if manual := readText(t, "../../../docs/operate/keys.md"); !strings.Contains(manual, reclaimCluster+"\n") ||
		!strings.Contains(manual, reclaimCluster+" --stolen\n") {
		t.Error("the manual has other commands")
	}
	c.own.run("echo ' User admin' >>/root/.ssh/config")
	c.own.expect(sshCommand+"admin@n1 admin@n2 admin@n3", 0, "hourly snapshots")
	pids := c.listPIDs("n1", "n2", "n3", "w1")
	c.checkLostDirectory()
	c.checkBackupAgents("second")
	c.checkStolenDirectory()
	c.checkBackupAgents("third")
	if now := c.listPIDs("n1", "n2", "n3", "w1"); now != pids {
		t.Errorf("the processes have changed from %q to %q", pids, now)
	}
	c.own.expect("weir setup upgrade --yes --dir third", 0, "The cluster runs 1.3.0: 3 nodes and 2 workers")
	c.checkBackupAgents("third")
	c.own.expect(sshCommand+"n1 --worker w1 --dir third", 0, "The cluster works")
	c.checkExpiredCertificates()
}

// The thief has revoked the workers' capability, as the restore of an older snapshot would, and a node is down.
func TestSetupReclaimOfDamagedCluster(t *testing.T) {
	testenv.ReleaseOnly(t)
	const command = "weir setup reclaim " + threeNodes + " --ssh-user admin --stolen --yes --wait 15s --dir second"
	c := bootPlainMachines(t, buildReleases(t, false), "n1", "n2", "n3", "w1")
	c.own.run(sshCommand + threeNodes + " --worker admin@w1 --profile local")
	c.own.run("weir cap revoke $(weir cap list" + asAdmin + " | awk '/ worker / { print $1 }')" + asAdmin)
	c.named["w1"].await("systemctl is-failed weir-worker")
	c.named["n3"].run("systemctl stop weir-server")
	c.own.await("weir worker list linux" + asAdmin + " | grep disconnected")

	checkSays(t, c.own.expect(command, 7, ""), "yours: admin@w1", "the gossip key is still the old one", "its node must run")
	c.own.run("echo hidden >secret; timeout 60 weir submit --connect second/ci.cap --pool linux --secret s:secret -- true")
	c.named["n3"].run("systemctl start weir-server")
	c.own.expect(command, 0, "No key or capability of the old directory works any more")
}

// A worker is stopped and another has no sshd when the directory is lost. Then a thief adds a worker, and at last all nodes are lost.
func TestSetupReclaimWithAbsentAndForeignWorkers(t *testing.T) {
	testenv.ReleaseOnly(t)
	c := bootPlainMachines(t, buildReleases(t, false), "n1", "w1", "w2")
	c.own.run("echo ' User admin' >>/root/.ssh/config; " + sshCommand + "n1 --worker w1 --worker w2 --profile local")
	c.checkAbsentWorkers()

	said := c.own.expect("printf 'w2\\nyes\\n' | weir setup reclaim n1 --stolen --dir third", 0, "")
	checkSays(c.t, said, "worker linux/w2 is cut off, and no longer listed", "the agent of node n1 has stored a new snapshot")
	c.named["w2"].await("systemctl is-failed weir-worker")
	c.own.run(`ssh n1 'sudo sh -c "cat \$(ls /var/lib/weir-backups/*.snap | tail -n 1)"' >newest.snap`)

	c.named["n1"].run("systemctl disable --now weir-server weir-backup; rm -r /var/lib/weir/* /etc/weir/backup /etc/systemd/system/weir-backup.service\n" +
		"systemctl daemon-reload; systemctl enable --now weir-server")
	c.own.run("weir snapshot restore newest.snap --other-cluster --tls-dir third/tls/n1 --node n1.example.org:7000 --yes")
	c.own.expect(`sed -i "s|ca=[^&]*|$(grep -o 'ca=[^&]*' third/admin.cap)|" second/admin.cap; weir cap refresh second/admin.cap || echo refused`, 0, "revoked")
	c.own.expect("rm third/backup-agent.cap; "+sshCommand+"n1 --dir third", 0, "the snapshots of n1 stay on the node")
	c.named["n1"].run("systemctl is-active weir-backup")
}

func (c *oldCluster) checkAbsentWorkers() {
	const command = "weir setup reclaim n1 --dir second"
	own, w1, w2 := c.own, c.named["w1"], c.named["w2"]
	w1.run("systemctl stop sshd-test")
	w2.run("systemctl stop weir-worker")
	own.await("weir worker list linux" + asAdmin + " | grep disconnected")
	checkSays(c.t, own.expect(command, 7, ""), "worker linux/w2 trusts 2 CAs", "worker linux/w1 (ready) was not reached")
	own.expect("weir setup renew --dir second", 2, "linux/w1")
	own.expect("weir setup renew --dir second --yes", 7, "linux/w1")
	own.expect(command, 2, "linux/w1")
	own.expect(command+" --yes", 7, "The nodes trust only the CA in second")

	w1.run("systemd-run --quiet --unit sshd-test --property Type=notify /usr/sbin/sshd -D")
	own.expect(command, 0, "worker linux/w1 trusts 1 CA")
	for _, m := range []*machine{w1, w2} {
		m.run("systemctl restart weir-worker")
	}
	own.await("[ $(weir worker list linux --connect second/admin.cap | grep -c ready) = 2 ]")
}

// checkBackupAgents checks that the snapshot agents trust only the CA of the cluster directory dir.
// It then restarts them, and waits for the snapshot that each stores at startup.
func (c *oldCluster) checkBackupAgents(dir string) {
	pin := strings.TrimSpace(c.own.run("grep -o 'ca=[^&]*' " + dir + "/backup-agent.cap"))
	for _, name := range []string{"n1", "n2", "n3"} {
		c.named[name].run("[ \"$(grep -o 'ca=[^&]*' /etc/weir/backup/agent.cap)\" = '" + pin + "' ]")
		c.named[name].await(`exe() { echo /proc/$(systemctl show --property MainPID --value $1)/exe; }; cmp $(exe weir-backup) $(exe weir-server)`)
		c.named[name].run("systemctl stop weir-backup; rm -f /var/lib/weir-backups/*; systemctl start weir-backup")
		c.named[name].await("ls /var/lib/weir-backups/*.snap")
	}
}

// checkLostDirectory tests weir setup reclaim after the loss of the cluster directory. It keeps two
// capabilities in the old directory, to stand for the copies that a colleague and CI would have.
func (c *oldCluster) checkLostDirectory() {
	const command = reclaimCluster + " --dir second"
	own := c.own
	c.startLoad()
	own.run("cp -a weir-cluster found-again; cd weir-cluster; rm -r tls plan.json *.setup worker.cap")
	own.expect("weir setup renew", 2, "weir setup reclaim")
	own.expect(sshCommand+"n1 n2 n3 --dir second", 2, "weir setup reclaim")
	own.expect(reclaimCluster+" --dir found-again", 2, "move it away")
	own.expect("weir setup reclaim n1 w1 --dir second", 2, "w1: it is no node")
	own.expect("weir setup reclaim n1 n2 --dir second --wait 10s", 7, "node n3 at n3.example.org:7000 does not trust the new CA: name it too")
	checkSays(c.t, c.interruptAtEachStep(command, reclaimSteps, func(string) {}), "worker linux/w1 trusts 2 CAs", "Nobody is shut out yet")
	own.expectAt80Columns(command, 0, "Nobody is shut out yet")
	own.run(sshCommand + "admin@n1 --dir found-again") // must not take the new CA from the node's agent
	for pin := range strings.FieldsSeq(own.run("grep -o 'ca=[^&]*' second/admin.cap")) {
		c.named["n1"].run("grep -qF " + pin + " /etc/weir/backup/agent.cap")
	}
	own.expect("for file in weir-cluster/*.cap; do weir cap refresh $file; done", 0, "trusts 2 CAs")
	own.expect("weir setup renew --dir second --yes", 0, "All nodes use their new certificates")
	own.expect(command, 0, "The nodes trust only the CA in second")
	own.expect("weir admin init --again --tls-dir found-again/tls/n1 --node n1.example.org:7000 --wait 2s --file thief.cap || echo refused", 0, "refused")
	c.endLongBuild()
	c.checkLoad()
}

func (c *oldCluster) checkStolenDirectory() {
	const command, asNewAdmin = reclaimCluster + " --stolen --dir third", " --connect third/admin.cap"
	own := c.own
	job := strings.TrimSpace(
		own.run("weir submit --detach --connect second/ci.cap --pool linux -- sh -c 'until [ -e /srv/later ]; " +
			"do sleep 0.2; done' 2>/dev/null"))
	own.run("weir cap create admin --connect second/admin.cap --note 'for the thief' --file thief.cap")
	checkSays(c.t, own.expect(command, 2, ""), "submit of client ci", "for the thief", "yours: n3, w1", "nobody is shut out")
	own.run("weir status --connect thief.cap")
	said := c.interruptAtEachStep(command+" --yes", reclaimSteps, func(string) {})
	c.t.Log(own.run("cat log"))
	checkSays(c.t, said, "No key or capability of the old directory works any more", "ssh keys")

	// Give the stolen capabilities the new CA pin, because a thief would not verify the nodes' CA.
	own.run(`pin=$(grep -o 'ca=[^&]*' third/admin.cap); for file in thief.cap second/*.cap; do sed -i "s|ca=[^&]*|$pin|" $file; done`)
	for _, file := range []string{"thief.cap", "second/admin.cap", "second/ci.cap", "second/worker.cap", "second/backup-agent.cap"} {
		own.expect("weir cap refresh "+file+" || echo refused", 0, "revoked")
	}
	own.expect("cp third/tls/ca.pem both.pem; cat second/tls/ca.pem >>both.pem; cp both.pem second/tls/n1/ca.pem\n"+
		"weir admin init --again --tls-dir second/tls/n1 --node n1.example.org:7000 --wait 2s --file again.cap || echo refused", 0, "refused")
	own.run("! cmp -s second/tls/gossip.key third/tls/gossip.key; " +
		"ssh n2 sudo cat /etc/weir/tls/gossip.key | cmp - third/tls/gossip.key; [ ! -e third/reclaim.json ]")
	own.expect("weir gossip keys list"+asNewAdmin+" | awk 'NR > 1 { print $3 }'", 0, "-\n-\n-\n")
	own.run("! grep -F \"$(grep -o 'key=[^&]*' second/worker.cap)\" third/worker.cap")
	own.expect("echo hidden >secret; weir submit --connect third/ci.cap --pool linux --secret s:secret -- sh -c 'wc -c <$WEIR_SECRETS/s'", 0, "\n7\n")
	for _, m := range c.named {
		m.run("touch /srv/later")
	}
	own.run("weir wait " + job + asNewAdmin)
	own.expect("weir job show "+job+" -o json=v2"+asNewAdmin+` | grep -o '"worker"' | wc -l`, 0, "1\n")
}

// checkExpiredCertificates tests weir setup reclaim on a cluster that has stopped because its
// certificates have expired.
func (c *oldCluster) checkExpiredCertificates() {
	for _, name := range []string{"n1", "n2", "n3"} {
		c.own.run(strings.ReplaceAll(`weir tls cert create --dir third/tls --name NODE --host NODE.example.org --valid 10s
			tar -C third/tls/NODE -c node-key.pem node.pem | ssh NODE sudo -u weir tar -C /etc/weir/tls -x`, "NODE", name))
	}
	c.own.await("! openssl x509 -checkend 0 -in third/tls/n3/node.pem")
	c.named["n1"].run("systemctl restart weir-server || :")
	c.own.expect(reclaimCluster+" --dir fourth", 2, "has expired")
	c.own.expect(reclaimCluster+" --dir fourth --yes", 0, "The nodes trust only the CA in fourth")
	c.own.run("weir submit --connect fourth/ci.cap --pool linux -- true")
}
