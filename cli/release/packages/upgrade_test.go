//go:build linux

package packages

import (
	"regexp"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/testenv"
)

const (
	upgradeProgram = "weir setup upgrade"
	upgradePackage = upgradeProgram + " --package " + newPackage
	goBack         = upgradeProgram + " --package " + oldPackage

	threeNodes = "admin@n1 admin@n2 admin@n3"
	// Patterns for interruptAtEachStep.
	mainSteps    = `^weir: (restarting node|.* restarts after)`
	upgradeSteps = `^weir: (checking|saved|installing .*|restarting .*|node .. (uses|is the last)|.* is healthy|.* restarts after)`
	renewSteps   = `^weir: (logging in to .*|node .. uses)`
)

// The manual's commands upgrade the packages of the last release and renew the certificates, under
// load and despite interruptions. Other tests interrupt the commands at every step, and
// add more machines and faults.
func TestSetupUpgrade(t *testing.T) {
	testenv.ReleaseOnly(t)
	t.Parallel()
	c := bootPlainMachines(t, buildReleases(t, true), "n1", "n2", "n3")
	// This test runs beside others, so it keeps weir setup's profile, wan. On a busy machine, the local
	// profile's short timeouts cause one election after another, and its leases last only four seconds.
	c.own.expect(oldProgram+" setup ssh "+threeNodes+" --worker admin@n3 --package "+oldPackage, 0, "The cluster works")
	writeDropIn(c.named["n3"], "weir-worker", "Environment=WEIR_SLOTS=0")
	c.own.expect(upgradePackage, 2, "weir-worker would not start with the new weir: --slots 0")
	writeDropIn(c.named["n3"], "weir-worker", "")
	c.startLoad()
	c.upgradeUnderLoad(readManualCommand(t, "upgrade.md"), mainSteps, "n1", "n2", "n3")
	c.checkRenewal(readManualCommand(t, "keys.md"), "^weir: node n1 uses")
	c.checkLoad()
	c.own.expect("ls weir-cluster/packages", 0, newPackage)
}

// upgradeUnderLoad interrupts an upgrade at some steps. The long build ends only when the upgrade waits for it.
func (c *oldCluster) upgradeUnderLoad(command, steps string, names ...string) {
	c.giveCertificate("n2", "2000h")
	pids := c.listPIDs(names...)
	var plan string
	testenv.WaitUntil(c.t, "a plan that names the leader", func() bool { // a plan made during an election names none
		plan = c.own.run(command + " --dry-run")
		return strings.Contains(plan, "(the leader)")
	})
	checkSays(c.t, plan, "renew the certificate of node n2", "save a snapshot",
		"(the leader) runs "+oldVersion, "worker linux/n3 runs "+oldVersion, "Nothing has been changed")
	checkLeaderIsPlannedLast(c.t, plan)
	c.own.run("[ ! -e weir-cluster/snapshots ]")
	if now := c.listPIDs(names...); now != pids {
		c.t.Errorf("the dry run has changed the processes from %q to %q", pids, now)
	}

	said := c.interruptAtEachStep(command, steps, func(step string) {
		if strings.HasSuffix(step, "restarts after") {
			c.checkRuns("1.3.0", "n1", "n2")
			// the worker must not drain before its machine's node is upgraded
			c.named["n3"].run("journalctl --output cat -u weir-server -u weir-worker | grep -F -e 1.3.0 -e draining: | head -n 1 | grep -v draining:")
			c.endLongBuild()
		}
	})
	checkSays(c.t, said, "node n2 uses a new certificate", "saved weir-cluster/snapshots/before-1.3.0_", "restarts after",
		"a build of client ci", "time limit 1h00m", "weir job cancel", "The cluster runs 1.3.0")
	checkLeaderIsPlannedLast(c.t, said)
	if weirtest.HasNewFeatureLevel {
		checkSays(c.t, plan, "(the leader)", "afterwards")
		checkSays(c.t, said, " is the last one: afterwards, only the snapshot weir-cluster/snapshots/")
		checkLastNodeRestartsLast(c.t, said)
	}
	if strings.Contains(said, "node n1 uses a new certificate") {
		c.t.Error("a certificate was renewed long before its end")
	}
	c.checkRuns("1.3.0", names...)
	c.own.run("for file in weir-cluster/snapshots/*; do " + oldProgram + " snapshot inspect $file; done")
}

// checkLeaderIsPlannedLast checks that no node follows the leader in any printed plan. The plans
// may name different leaders, because a busy cluster can elect a new one at any time.
func checkLeaderIsPlannedLast(t *testing.T, said string) {
	t.Helper()
	for plan := range strings.SplitSeq(said, "Steps to ") {
		_, afterLeader, _ := strings.Cut(plan, " (the leader) ")
		if regexp.MustCompile(`(?m)^ +\d+\. node `).MatchString(afterLeader) {
			t.Errorf("a node follows the leader in this plan:\n%s", plan)
		}
	}
}

// checkLastNodeRestartsLast checks that after weir has called a node the last one, it restarts that
// node and no other. After an election, that node need not be the last one of the plan.
func checkLastNodeRestartsLast(t *testing.T, said string) {
	t.Helper()
	before, after, _ := strings.Cut(said, " is the last one: ")
	last := before[strings.LastIndex(before, " ")+1:]
	restarts := strings.Count(after, "weir: restarting node ")
	if restarts == 0 || restarts != strings.Count(after, "weir: restarting node "+last+"\n") {
		t.Errorf("after it has called %s the last node, it must restart that node and no other:\n%s", last, said)
	}
}

// checkRenewal interrupts a certificate renewal at some steps, and checks which certificates the
// nodes then serve.
func (c *oldCluster) checkRenewal(command, steps string) {
	const serial = " | openssl x509 -noout -serial -ext subjectAltName"
	served := func(name string) string {
		return c.own.run("openssl s_client -alpn h2 -connect " + name + ".example.org:7000 </dev/null 2>/dev/null" + serial)
	}
	testenv.Need(c.t, "openssl", "openssl")
	pids, before := c.listPIDs("n1", "n2", "n3"), served("n1")
	checkSays(c.t, c.interruptAtEachStep(command, steps, func(string) {}), "All nodes use their new certificates")
	if now := c.listPIDs("n1", "n2", "n3"); now != pids || served("n1") == before {
		c.t.Errorf("the processes have changed from %q to %q, or n1 still has %s", pids, now, before)
	}
	checkSays(c.t, served("n2"), "lb.example.org")
	for _, name := range []string{"n1", "n2", "n3"} {
		if want := c.own.run("cat weir-cluster/tls/" + name + "/node.pem" + serial); served(name) != want {
			c.t.Errorf("%s presents %s, and the directory has %s", name, served(name), want)
		}
		key := strings.TrimSpace(c.own.run("sed -n 3p weir-cluster/tls/" + name + "/node-key.pem"))
		c.own.run("grep -qF -e " + key + " weir-cluster/" + name + ".setup")
		c.named[name].expect("journalctl >/tmp/journal; grep -rlF -D skip -e "+key+" /tmp /var/tmp /var/log /home/admin", 1, "")
		c.named[name].expect("stat -c '%U %a' /etc/weir/tls/node-key.pem", 0, "weir 600")
	}
}

// Several workers are upgraded under load, with and without packages. A worker that the operator
// has paused stays paused.
func TestSetupUpgradeOfWorkers(t *testing.T) {
	testenv.ReleaseOnly(t)
	files := buildReleases(t, true)
	for kind, commands := range map[string][2]string{"package": {" --package " + oldPackage, upgradePackage}, "program": {"", upgradeProgram}} {
		t.Run(kind, func(t *testing.T) {
			c := setUpOldCluster(t, files, threeNodes+" --worker admin@n3 --worker admin@w1 --worker admin@w2 --worker admin@w3"+commands[0])
			c.own.run("weir worker pause linux w2 --reason 'new disk'" + asAdmin)
			c.startLoad()
			c.upgradeUnderLoad(commands[1], upgradeSteps, "n1", "n2", "n3", "w1", "w2", "w3")
			c.checkRenewal("weir setup renew", renewSteps)
			c.checkLoad()
			c.own.expect("weir worker list linux"+asAdmin+" | grep -c paused", 0, "1\n")
			c.own.expect("weir worker show linux w2"+asAdmin, 0, "new disk")

			pids := c.listPIDs("n1", "n2", "n3", "w1", "w2", "w3")
			c.own.expect(commands[1], 0, "The cluster runs 1.3.0: 3 nodes and 4 workers")
			if now := c.listPIDs("n1", "n2", "n3", "w1", "w2", "w3"); now != pids {
				t.Errorf("a repeat has changed the processes from %q to %q", pids, now)
			}
			if weirtest.HasNewFeatureLevel {
				c.own.expect(goBack, 2, "only a snapshot leads back")
			} else {
				c.own.expect(goBack+" --yes", 0, "The cluster runs "+oldVersion)
				c.checkRuns(oldVersion, "n1", "n2", "n3", "w1", "w2", "w3")
			}
		})
	}
}

// In a cluster that runs the package, a machine without a package manager gets the running program.
func TestSetupUpgradeWithoutPackageManager(t *testing.T) {
	testenv.ReleaseOnly(t)
	c := bootPlainMachines(t, buildReleases(t, true), "n1", "w1")
	c.named["w1"].run("rm /usr/bin/apt-get")
	c.own.expect(oldProgram+" setup ssh admin@n1 --worker admin@n1 --package "+oldPackage, 0, "The cluster works")
	c.own.expect(oldProgram+" setup ssh --worker admin@w1", 0, "it has neither apt-get nor dnf")

	c.own.expect(goBack+" --yes", 2, "run the weir of that release")
	c.checkRuns(oldVersion, "n1", "w1")
	c.own.expect(upgradePackage+" --yes", 0, "The cluster runs 1.3.0: 1 node and 2 workers")
	c.checkRuns("1.3.0", "n1", "w1")
	c.named["n1"].expect("dpkg-query --show weir", 0, "1.3.0")
	c.named["w1"].expect("/usr/local/bin/weir.previous --version", 0, "weir "+oldVersion+" ")
}

// A cluster directory from release 0.4.0 records neither the workers' ssh logins nor a copy of the
// package. weir setup must still be able to change that cluster.
func TestSetupChangesToOldCluster(t *testing.T) {
	testenv.ReleaseOnly(t)
	c := bootPlainMachines(t, buildReleases(t, true), "n1", "w1", "w2")
	c.restoreRecording("package-0.4.0", oldPackage, "n1", "w1")
	c.awaitReadyWorkers("1")
	c.named["w1"].run("echo 'git-credentials-for: [ci]' >>/etc/weir/worker.yaml")
	c.own.expect(sshCommand+"--worker admin@w2", 0, "instead of the others' package: weir-cluster has no copy of it")
	c.named["w2"].run("grep -x 'git-credentials-for: .ci.' /etc/weir/worker.yaml")
	c.own.expect("weir setup remove w1", 0, "stopped and disabled weir-worker on admin@w1")
	c.own.expect("weir setup remove w1 --delete-data", 0, "are deleted")
	c.own.expect("weir setup remove w2", 0, "pool linux has no workers now")
	c.own.expect(sshCommand+"--worker admin@w1 --package "+newPackage, 0, "it gets weir 1.3.0, but the nodes run "+oldVersion)
	c.own.run("[ ! -e weir-cluster/packages ]")

	const addToArm = sshCommand + "--worker admin@w2 --pool arm"
	c.own.expect(addToArm, 2, "first run `weir setup remove admin@w2 --delete-data`")
	c.own.run("weir setup remove w2 --delete-data; " + addToArm + "; weir setup remove w2 --delete-data; weir pool delete arm" + asAdmin)
	c.own.expect(addToArm, 2, "pool arm was deleted")
	c.own.expect("rm weir-cluster/worker-arm.cap; "+addToArm, 0, "succeeded on worker w2")

	c.own.run("weir setup remove w1 --delete-data; weir pool delete linux" + asAdmin)
	c.own.expect(sshCommand+"--worker admin@w1", 2, "pool linux was deleted")
	c.own.run("weir pool create linux --worker-cap linux.cap" + asAdmin)
	c.own.expect(sshCommand+"--worker admin@w1", 2, "weir-cluster/worker.cap was revoked")
	said := c.own.expect(sshCommand+"admin@w1", 0, "skipped weir-cluster/worker.cap, which was revoked")
	if strings.Contains(said, "rpc error") {
		t.Errorf("it shows a raw error:\n%s", said)
	}
}

// crashNewWeir kills a service three seconds after each start of release 1.3.0, until healNewWeir.
func crashNewWeir(m *machine, unit string) {
	m.run(`mkdir -p /etc/systemd/system/` + unit + `.service.d; cat >/etc/systemd/system/` + unit + `.service.d/crash.conf <<'END'
[Service]
ExecStartPost=+/bin/sh -c '(sleep 3; /proc/$MAINPID/exe --version | grep -q " 1.3.0 " && kill -9 $MAINPID) &'
END
systemctl daemon-reload`)
}

func healNewWeir(m *machine) { m.run("rm /etc/systemd/system/*.d/crash.conf; systemctl daemon-reload") }

// An upgrade refuses what would fail, stops at a machine whose new weir crashes, goes back to the
// old release, and names the machines that it skips.
func TestSetupUpgradeWithFaults(t *testing.T) {
	testenv.ReleaseOnly(t)
	c := setUpOldCluster(t, buildReleases(t, true), threeNodes+" --worker admin@w1 --worker admin@w2 --package "+oldPackage)
	c.checkUpgradeRefusals()

	for _, name := range []string{"n1", "n2", "n3"} {
		crashNewWeir(c.named[name], "weir-server")
	}
	for range 2 { // a second run must not treat the crashed node as upgraded
		said := c.own.expect(upgradePackage, 7, "has stopped soon after its start")
		checkSays(t, said, "MACHINE", "runs "+oldVersion+"\n", "To go on", "To go back, run it with the old package")
		if strings.Count(said, "runs "+oldVersion+"\n") != 4 {
			t.Errorf("it has not stopped at the first node:\n%s", said)
		}
	}
	c.own.expect(goBack, 2, "This goes back to an older release, "+oldVersion)
	c.own.expect(goBack+" --yes", 0, "The cluster runs "+oldVersion)
	c.checkRuns(oldVersion, "n1", "n2", "n3", "w1", "w2")
	for _, name := range []string{"n1", "n2", "n3"} {
		healNewWeir(c.named[name])
	}

	// dpkg was interrupted on n1. n2 has the new package, but has not restarted. n3 has the package
	// on hold. w2 runs a copy in /usr/local/bin instead of the package's program.
	for _, name := range []string{"n1", "n2"} {
		c.own.copyTo(c.named[name], "../packages/"+newPackage)
	}
	c.named["n1"].run("dpkg --unpack " + newPackage + "; touch /var/lib/dpkg/updates/0001")
	c.named["n2"].run("dpkg --install " + newPackage)
	c.named["n3"].run("apt-mark hold weir")
	c.named["w2"].run(
		`cp /usr/bin/weir /usr/local/bin; sed s,/usr/bin/,/usr/local/bin/, /usr/lib/systemd/system/weir-worker.service >/etc/systemd/system/weir-worker.service
		systemctl daemon-reload; systemctl restart weir-worker`)
	crashNewWeir(c.named["w1"], "weir-worker")
	said := c.own.expect(upgradePackage, 7, "worker linux/w1 has stopped soon after its start")
	checkSays(t, said, "node n3", "upgraded", "worker linux/w2", "runs "+oldVersion)
	if weirtest.HasNewFeatureLevel {
		checkSays(t, said, "only the snapshot")
	}
	c.named["n1"].expect("dpkg --status weir", 0, "install ok installed")
	c.named["n3"].expect("dpkg --status weir", 0, "hold ok installed")
	healNewWeir(c.named["w1"])

	c.own.run("sed -i 's/^Host n? w?/Host n? w1/' /root/.ssh/config")
	checkSays(t, c.own.expect(upgradePackage, 7, "the nodes run 1.3.0"), "worker linux/w2 (ready) was not reached", "--login")
	c.own.expect(upgradePackage+" --login admin@w2.example.org", 0, "The cluster runs 1.3.0: 3 nodes and 2 workers")
	c.checkRuns("1.3.0", "n1", "n2", "n3", "w1", "w2")
	c.named["w2"].run("systemctl stop weir-worker")
	c.own.expect(upgradePackage, 7, "worker linux/w2 is stopped") // weir setup has remembered the worker's ssh login
	c.named["w2"].expect("systemctl is-active weir-worker", 3, "inactive")
}

func (c *oldCluster) checkUpgradeRefusals() {
	pids := c.listPIDs("n1", "n2", "n3", "w1", "w2")
	c.own.run("cp " + newPackage + " weir_1.3.0_s390x.deb; head -c 100000 " + newPackage + " >short.deb")
	for arguments, says := range map[string]string{
		"":                                "give the new package with --package",
		" --package weir_1.3.0_s390x.deb": "it needs a .deb package for ",
		" --package short.deb":            "not a whole package",
		" --package missing.deb":          "no such file",
		" --login admin@w9":               "cannot log in",
		" --dir other":                    "there is no cluster in other",
	} {
		c.own.expect(upgradeProgram+arguments, 2, says)
	}
	c.named["n2"].run("echo 'DenyUsers admin' >>/etc/ssh/sshd_config; systemctl restart sshd-test")
	c.own.expect(upgradePackage, 2, "node n2 was not reached")
	checkSays(c.t, c.own.expect("weir setup renew", 7, ""), "node n1 uses", "node n3 uses", "node n2 was not reached")
	c.named["n2"].run("sed -i /DenyUsers/d /etc/ssh/sshd_config; systemctl restart sshd-test")
	c.checkCopyOfNodeIsRefused()
	c.checkRevokedNodeGetsNoKey()
	c.named["n1"].run("cp -p /etc/weir/node.yaml .; echo 'log-budgt: 5GiB' >>/etc/weir/node.yaml")
	c.own.expect(upgradePackage, 2, "log-budgt")
	c.named["n1"].run("cp -p node.yaml /etc/weir")
	if now := c.listPIDs("n1", "n2", "n3", "w1", "w2"); now != pids {
		c.t.Errorf("the processes have changed from %q to %q", pids, now)
	}
	for _, m := range c.named {
		m.expect("weir --version", 0, "weir "+oldVersion+" ")
	}
}

// checkCopyOfNodeIsRefused checks that weir setup refuses a machine that has only a copy of n2's
// files, as if the node had moved away from it. It points n2's ssh destination at that machine. It
// then repeats the check with the copy running, as on a cloned machine.
func (c *oldCluster) checkCopyOfNodeIsRefused() {
	c.own.run(`ssh admin@n2 sudo tar -C / -c etc/weir/tls etc/weir/node.yaml var/lib/weir/node-id | ssh admin@w2 sudo tar -C / -x
		cp /root/.ssh/config config; sed -i '1i Host n2\n HostName w2.example.org' /root/.ssh/config`)
	checkRefusals := func(says string) {
		c.own.expect(upgradePackage, 2, says)
		c.own.expect("weir setup renew", 7, says)
		c.own.expect("weir setup remove n2 --yes --wait 1s", 2, says)
	}
	checkRefusals("weir-server does not run there, but node n2 answers")
	c.named["w2"].run("systemctl start weir-server")
	c.named["w2"].await("weir health :7001 2>&1 | grep 'not ready'")
	checkRefusals("it runs a second copy of a node")
	c.own.run("cp config /root/.ssh/config")
	c.own.expect(upgradePackage, 2, "admin@w2: it runs a second copy of a node")
	c.named["w2"].run("systemctl stop weir-server; rm -r /etc/weir/tls/* /var/lib/weir/*")
}

func (c *oldCluster) checkRevokedNodeGetsNoKey() {
	const showKey = "sha256sum /etc/weir/tls/node-key.pem"
	key := c.named["n2"].run(showKey)
	c.own.run("cp -a weir-cluster/tls tls; weir tls cert revoke --dir weir-cluster/tls weir-cluster/tls/n2/node.pem")
	checkSays(c.t, c.own.expect("weir setup renew", 7, ""), "node n1 uses", "node n3 uses", "the certificate of node n2 is revoked")
	c.own.expect(upgradePackage, 2, "the certificate of node n2 is revoked")
	c.named["n2"].expect(showKey, 0, key)
	c.own.run("cp tls/ca.pem weir-cluster/tls")
}

// Upgrading a cluster with one voter causes an outage, and leaves no leader at all if the new weir
// crashes.
func TestSetupUpgradeOfOneNode(t *testing.T) {
	testenv.ReleaseOnly(t)
	c := setUpOldCluster(t, buildReleases(t, true), "admin@n1 --worker admin@n1")
	n1 := c.named["n1"]
	checkSays(t, c.own.expect(upgradeProgram, 2, ""), "only 1 voter, so this is an outage", "--yes")
	c.own.expect("echo no | "+upgradeProgram, 2, "nothing has been changed")
	c.checkRuns(oldVersion, "n1")

	c.startLoad()
	c.interruptAtEachStep(upgradeProgram+" --yes", upgradeSteps, func(step string) {
		if strings.HasSuffix(step, "restarts after") {
			c.endLongBuild()
		}
	})
	c.checkLoad()
	c.checkRuns("1.3.0", "n1")
	n1.expect("/usr/local/bin/weir.previous --version", 0, "weir "+oldVersion+" ")

	// A machine is not skipped if it runs a different build of the same version. That upgrade also
	// repairs a node that is down.
	c.own.run("cp /srv/packages/weir rebuilt; echo >>rebuilt")
	n1.run("systemctl stop weir-server")
	checkSays(t, c.own.expect("echo yes | ./rebuilt setup upgrade --wait 10s", 7, ""), "has no leader", "node n1 runs 1.3.0, and is healthy", "all workers")
	c.own.expect("./rebuilt setup upgrade", 0, "worker linux/n1 runs another build of 1.3.0")
	sum := strings.Fields(c.own.run("sha256sum rebuilt"))[0]
	n1.run("for pid in $(" + showPIDs + " | grep .); do sha256sum /proc/$pid/exe | grep " + sum + "; done")

	c.goBackByManual([]string{"n1"}, func(node *machine) {
		c.own.copyTo(node, "../packages/"+oldProgram)
		node.run("install " + oldProgram + " /usr/local/bin/weir")
	})
	c.own.expect(oldSubmit+"-- echo back", 0, "back")
}

// Renewal brings back nodes whose certificates have expired, even a node that can no longer start.
func TestSetupRenewAfterExpiry(t *testing.T) {
	testenv.ReleaseOnly(t)
	c := setUpOldCluster(t, buildReleases(t, false), threeNodes+" --worker admin@n3")
	for _, name := range []string{"n1", "n2", "n3"} {
		c.giveCertificate(name, "15s")
	}
	c.own.await("[ $(weir status" + asAdmin + " 2>&1 | grep -c 'has expired') -ge 3 ]")
	c.named["n1"].run("systemctl restart weir-server")
	c.own.expect(upgradeProgram+" --wait 3s", 2, "run `weir setup renew` first")
	c.own.expect("weir setup renew", 0, "All nodes use their new certificates")
	c.own.expect(oldSubmit+"-- echo works", 0, "works")

	c.own.run("weir tls ca rotate --dir weir-cluster/tls")
	c.own.expect("weir setup renew", 2, "admin.cap does not trust the new CA yet")
	c.own.run(`for n in n1 n2 n3; do ssh admin@$n sudo tee /etc/weir/tls/ca.pem <weir-cluster/tls/ca.pem; done`)
	c.own.await("weir cap refresh weir-cluster/admin.cap; grep 'ca=.*ca=' weir-cluster/admin.cap >/dev/null")
	c.own.expect("weir setup renew", 2, "come from the new CA")
	c.own.expect("weir setup renew --yes", 0, "All nodes use their new certificates")
	c.own.run("weir tls ca retire --dir weir-cluster/tls")
}
