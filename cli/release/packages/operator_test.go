//go:build linux

package packages

import (
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/weirbuild/weir/internal/testenv"
)

// A colleague with a different ssh user upgrades a cluster whose systemd units have drop-ins, while
// a forgotten shell job is still open.
func TestSetupUpgradeByAColleague(t *testing.T) {
	testenv.ReleaseOnly(t)
	c := setUpOldCluster(t, buildReleases(t, false), threeNodes+" --worker admin@w1 --worker admin@w2")
	c.checkConfigsAsServices()
	for _, m := range c.named {
		m.run("useradd --create-home ada; echo 'ada ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/ada; " +
			"echo 'DenyUsers admin' >>/etc/ssh/sshd_config; systemctl restart sshd-test")
	}
	c.own.expect(upgradeProgram, 2, "--ssh-user")

	c.openShell(oldProgram)
	c.own.run("cp -a weir-cluster copy; (" + upgradeProgram + " --ssh-user ada; echo exit $?) >log 2>&1 &")
	c.own.await("grep 'restarting node' log")
	c.own.await("grep 'a shell of client ci' log")
	said := c.own.run("cat log")
	checkSays(t, said, "worker linux/w", "and is healthy", "restarts after 1 job", "a shell of client ci", "time limit", "to end it")
	for _, command := range []string{"renew", "remove w1"} {
		c.own.expect("weir setup "+command+" --dir copy --ssh-user ada --wait 1s", 2, "another `weir setup` is at work there")
	}
	c.own.run(regexp.MustCompile("weir job cancel [^`]*").FindString(said))
	c.own.await("grep -x 'exit 0' log")
	t.Log(c.own.run("cat log"))
	c.checkRuns("1.3.0", "n1", "n2", "n3", "w1", "w2")

	c.own.expect("weir setup renew --ssh-user ada", 0, "All nodes use their new certificates")
	c.own.run("sed -i 's/^Host n? w?/Host n? w1/' /root/.ssh/config")
	c.own.expect("weir setup remove w2 --ssh-user ada --wait 1s", 2, "with --login")
	c.own.expect("weir setup remove w2 --ssh-user ada --login w2.example.org", 0, "stopped and disabled weir-worker on ada@w2.example.org")
	c.checkOtherDrainsNameAShell()
}

// openShell leaves a shell open in a job. It reads what is added to shell.in, and writes to shell.log.
func (c *oldCluster) openShell(program string) {
	c.own.run(`rm -f shell.in shell.log; echo echo open >shell.in; mkdir -p tree; cd tree; git init --quiet
		(tail -f ../shell.in | (` + program + ` shell --connect ../weir-cluster/ci.cap --pool linux; echo "exit $?")) >../shell.log 2>&1 &`)
	c.own.await("grep -x open shell.log")
}

// checkOtherDrainsNameAShell makes weir setup restart the only worker for a new setting, and checks
// that the drain names the open shell that it waits for.
func (c *oldCluster) checkOtherDrainsNameAShell() {
	c.openShell("weir")
	c.own.run("(" + sshCommand + "--worker w1 --teams --ssh-user ada; echo exit $?) >log 2>&1 &")
	c.own.await("grep 'a shell of client ci' log")
	c.t.Log(c.named["w1"].run(`journalctl --output cat -u weir-worker | grep 'waiting for a job.*"client":"ci".*"shell":true.*weir job cancel'`))
	c.own.run(regexp.MustCompile("weir job cancel [^`]*").FindString(c.own.run("cat log")))
	c.own.await("grep -x 'exit 0' log")
}

func writeDropIn(m *machine, unit, settings string) {
	dir := "/etc/systemd/system/" + unit + ".service.d"
	m.run("mkdir -p " + dir + "; cat >" + dir + "/test.conf <<'END'\n[Service]\n" + settings + "\nEND\nsystemctl daemon-reload")
}

// checkConfigsAsServices tests that the upgrade checks each configuration with the environment of
// its systemd unit. It leaves n1 and w1 with configurations that work only with their units.
func (c *oldCluster) checkConfigsAsServices() {
	const dryRun = upgradeProgram + " --dry-run"
	n1, n2, w1, w2 := c.named["n1"], c.named["n2"], c.named["w1"], c.named["w2"]
	n1.run("sed -i /^data-dir/d /etc/weir/node.yaml; echo WEIR_DATA_DIR=/var/lib/weir >/etc/weir/node.env; chmod 600 /etc/weir/node.env")
	writeDropIn(n1, "weir-server", "EnvironmentFile=/etc/weir/node.env\nEnvironmentFile=-/etc/missing")
	w1.run("cp /etc/weir/worker.yaml .; sed -i -e /^state-dir/d -e /^job-user/d /etc/weir/worker.yaml")
	writeDropIn(w1, "weir-worker", `Environment=WEIR_JOB_USER=weir-build "OTHER=it's a $1"
ExecStart=
ExecStart=/usr/local/bin/weir worker --config /etc/weir/worker.yaml --state-dir /var/lib/weir-worker
ExecStopPost=touch /run/stopped`)
	if said := c.own.expect(dryRun, 0, "Nothing has been changed"); strings.Contains(said, "warning") {
		c.t.Errorf("it warns of sound machines:\n%s", said)
	}
	w1.run("[ ! -e /run/stopped ]; ! ls -d /var/tmp/weir-setup.*; cp worker.yaml /etc/weir")

	// The configuration check runs without the unit's mounts, so both releases reject this worker
	// although it runs.
	writeDropIn(w2, "weir-worker", "BindReadOnlyPaths=/etc/weir:/mnt\nExecStart=\n"+
		"ExecStart=/usr/local/bin/weir worker --config /etc/weir/worker.yaml --connect /mnt/worker.cap")
	w2.run("touch -d yesterday /etc/weir/worker.yaml /etc/systemd/system/weir-worker.service.d/*; systemctl daemon-reload; systemctl restart weir-worker")
	w2.await("/usr/local/bin/weir health")
	c.own.expect(dryRun, 0, "warning: admin@w2: weir-worker runs, but its configuration fails the check of both releases")

	pids := c.listPIDs("n1", "n2", "n3", "w1", "w2")
	n1.run("mv /etc/weir/node.env .")
	n2.run("chmod 600 /etc/weir/node.yaml; touch /etc/weir/node.yaml") // now only root can read the file
	w1.run("echo 'grace: soon' >>/etc/weir/worker.yaml")
	writeDropIn(w2, "weir-worker", "Environment=WEIR_SLOTS=0")
	checkSays(c.t, c.own.expect(upgradeProgram, 2, ""), "admin@n1: weir-server would not start", "admin@n2: weir-server would not start", "permission denied",
		"admin@w1: weir-worker would not start", `"grace"`, "admin@w2: weir-worker would not start", "--slots 0", "Nothing has been changed")
	if now := c.listPIDs("n1", "n2", "n3", "w1", "w2"); now != pids {
		c.t.Errorf("the processes have changed from %q to %q", pids, now)
	}
	n1.run("mv node.env /etc/weir")
	n2.run("chmod 644 /etc/weir/node.yaml")
	w1.run("cp worker.yaml /etc/weir")
	writeDropIn(w2, "weir-worker", "")
}

// The manual's command replaces a node. Then two nodes are lost, and it replaces them after a recovery.
func TestSetupReplacesLostNodes(t *testing.T) {
	testenv.ReleaseOnly(t)
	c := bootPlainMachines(t, buildReleases(t, false), "n1", "n2", "n3")
	own := c.own
	own.run("echo ' User admin' >>/root/.ssh/config")
	own.expect(sshCommand+"n1 n2 n3 --worker n1 --profile local", 0, "The cluster works")
	wipe := func(name string) {
		c.named[name].run("systemctl disable --now weir-server; " +
			"rm -r /etc/weir /var/lib/weir /usr/local/bin/weir /etc/systemd/system/weir-*; systemctl daemon-reload")
	}
	own.run("weir raft may-stop n3 --wait 1m" + asAdmin)
	wipe("n3")
	own.expect(replaceNode, 0, "The cluster works")
	own.run("weir raft may-stop n2 --wait 1m" + asAdmin)
	own.expectAt80Columns("weir status"+asAdmin, 0, "CERT ENDS")

	wipe("n2")
	wipe("n3")
	own.await("weir status" + asAdmin + " | grep 'no quorum'")
	for command, code := range map[string]int{"upgrade": 2, "renew": 7, "remove n3": 3} {
		own.expectAt80Columns("weir setup "+command+" --wait 2s", code, "recover")
	}
	own.expectAt80Columns(replaceNode+" --wait 15s", 3, "`weir server recover`") // n3 is left waiting to join

	c.named["n1"].run("systemctl stop weir-server")
	t.Log(c.named["n1"].run("/usr/local/bin/weir server recover --config /etc/weir/node.yaml --member n1 --yes; systemctl start weir-server"))
	own.expect(replaceNode+" n2", 0, "The cluster works")
	own.run("weir raft may-stop n1 --wait 1m" + asAdmin) // waits until both new nodes are voters
}

// expectAt80Columns is like expect, but runs the command in a terminal of 80 columns, and checks
// that no line is longer.
func (m *machine) expectAt80Columns(command string, code int, says string) {
	m.t.Helper()
	said := m.expect("script --quiet --return --command 'stty cols 80; "+command+"' typescript", code, says)
	m.t.Log(said)
	for _, line := range strings.FieldsFunc(said, func(r rune) bool { return r == '\n' || r == '\r' }) {
		if utf8.RuneCountInString(line) > 80 {
			m.t.Errorf("%s prints a line that is too long: %s", command, line)
		}
	}
}
