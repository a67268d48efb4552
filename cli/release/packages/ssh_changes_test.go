//go:build linux

package packages

import (
	"fmt"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/testenv"
)

// checkPortsAndDisks tests the checks of ports and disks in weir setup. It needs n1 without weir
// installed, and leaves it that way.
func checkPortsAndDisks(own, n1 *machine) {
	n1.run(`for port in 7001 7946; do systemd-run --quiet --unit taken-$port --property Type=notify /usr/sbin/sshd -D -p $port; done`)
	own.expect(sshCommand+"n1 2>&1 | tee log; grep -q 'Nothing has been changed' log", 0, "cannot use 127.0.0.1:7001")
	own.expect("cat log", 0, "gossip cannot use port 7946")
	n1.run(`systemctl stop taken-7001 taken-7946; systemd-run --quiet --unit taken --property Type=notify /usr/sbin/sshd -D -p 7002
		cp /etc/hosts hosts; sed -i '/ n1/c127.0.1.1 n1.example.org' /etc/hosts; mount -o remount,bind,noexec /var/lib/weir-work`)
	said := own.expect(sshCommand+"n1 --worker n1", 2, "/var/lib/weir-work is on a disk that is mounted noexec")
	checkSaid(own, said, "cannot use 127.0.0.1:7002", "gossip listens only on loopback")
	n1.run(`systemctl stop taken; cp hosts /etc/hosts; mount -o remount,bind,exec /var/lib/weir-work; [ -z "$(ls -A /var/lib/weir-work)" ]`)
}

func checkSaid(m *machine, said string, wanted ...string) {
	m.t.Helper()
	for _, want := range wanted {
		if !strings.Contains(said, want) {
			m.t.Errorf("it does not say %q:\n%s", want, said)
		}
	}
}

// checkAddingToPausedPool adds the worker w3 to a paused pool, from inside the cluster's directory.
// w3 must get the package, w1's settings, and its own proxy.
func checkAddingToPausedPool(own *machine, named map[string]*machine) {
	named["w1"].run(`printf 'git-credentials-for: [ci]\nlabel: [disk=ssd]\n' >>/etc/weir/worker.yaml`)
	named["w3"].run(`echo 'https_proxy="http://proxy.example.org:3128"' >>/etc/environment`)
	own.run("weir pool pause linux" + asAdmin)
	said := own.expect("cd weir-cluster; "+addWorker, 0, "worker w3 takes command, container, obuilder jobs, and keeps clients apart")
	checkSaid(own, said, "installing weir on w3", "pool linux is paused", "do not get these settings of w1, which may not suit them: label")
	named["w3"].run("dpkg --status weir; [ ! -e /usr/local/bin/weir ]; grep -x 'git-credentials-for: .ci.' /etc/weir/worker.yaml")
	own.run("[ ! -e weir-cluster/weir-cluster ]; weir pool unpause linux" + asAdmin)
	if said := own.expect(addWorker, 0, "The cluster works"); strings.Contains(said, "installing") || strings.Contains(said, "warning") {
		own.t.Errorf("a repeat says:\n%s", said)
	}
	own.run("weir worker pause linux w1 w2" + asAdmin)
	own.expect("weir submit --connect weir-cluster/ci.cap --pool linux -- printenv https_proxy", 0, "http://proxy.example.org:3128")
	own.run("weir worker unpause linux w1 w2" + asAdmin)
}

const isDisabled = `[ "$(systemctl is-active %[1]s) $(systemctl is-enabled %[1]s)" = "inactive disabled" ]`

// checkRemovals tests weir setup remove. It expects that n1 to n4 are voters, and that w1 is the
// only worker of pool linux that takes jobs.
func checkRemovals(own *machine, named map[string]*machine) {
	w1, n4 := named["w1"], named["n4"]
	own.run("weir client add late --file late.cap" + asAdmin)
	job := strings.TrimSpace(own.run("weir submit --connect late.cap --pool linux --detach 2>/dev/null -- sh -c 'echo begun; sleep 600 & wait; echo ended'"))
	own.await("weir logs " + job + asAdmin + " | grep begun")
	own.run("weir setup remove w1 >log 2>&1 & echo $! >pid")
	own.await("grep 'job " + job + " on w1: a build of client late' log")
	own.expect("weir setup remove w2", 2, "another weir setup is working")
	own.run("kill $(cat pid)")
	own.await("grep 'interrupted: worker w1 stays paused' log; flock --nonblock weir-cluster/.lock true")
	own.run("(weir setup remove w1; echo exit $?) >log 2>&1 &")
	own.await("grep 'still running' log")
	w1.run("systemctl is-active weir-worker; kill $(pgrep -f '^sleep 600')")
	own.await("grep 'exit 0' log")
	own.expect("weir logs --attempt 1 "+job+asAdmin, 0, "ended")
	w1.run(fmt.Sprintf(isDisabled, "weir-worker") + "; [ -s /var/lib/weir-worker/instance-key ]; touch /var/lib/weir-worker/notes")
	own.expect("(weir worker list"+asAdmin+"; cat weir-cluster/plan.json) | grep w1", 1, "")

	// The same machine joins a new pool, under another name.
	own.run(`sed -i '1i Host w4\n  HostName w1.example.org' /root/.ssh/config`)
	own.expect(addToPool, 2, "already a worker of pool linux")
	own.expect("weir setup remove w1 --delete-data", 0, "kept /var/lib/weir-worker/notes")
	w1.run(`rm /var/lib/weir-worker/notes; [ ! -e /etc/weir/worker.cap ]; ! find /var/lib/weir-worker /var/lib/weir-work -mindepth 1 | grep .`)
	own.run("mv weir-cluster/ci.cap ci.removed")
	own.expect("echo no | script --quiet --return --command '"+addToPool+"' typescript", 2, "Go on?")
	checkSaid(own, own.expect(addToPool, 0, "succeeded on worker w4"), "This creates the new pool arm")
	own.expect("weir worker list arm"+asAdmin, 0, "w4")

	n4.run("echo 'admin ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/admin")
	own.expect(removeNode, 0, "removed node n4")
	n4.run(fmt.Sprintf(isDisabled, "weir-server") + "; [ -s /var/lib/weir/node-id ]")
	own.expect("(weir raft list"+asAdmin+"; cd weir-cluster; cat plan.json n1.setup) | grep -w n4 | grep -v '^[A-Za-z0-9+/]*$'", 1, "")
	own.expect("grep n4.example.org weir-cluster/*.cap", 1, "")
	for _, name := range []string{"n1", "n2", "n3"} {
		named[name].expect("grep n4.example.org /etc/weir/node.yaml", 1, "")
	}
	own.expect(addNode, 2, "which was removed")
	own.expect("weir setup remove n3", 2, "the cluster stops if any other voter fails")
	own.expect("weir setup remove w9", 2, "no machine called w9")
}

// bootForChanges starts machines without weir installed. None of them asks for a password.
func bootForChanges(t *testing.T) (own *machine, named map[string]*machine) {
	testenv.NeedRoot(t)
	dir := t.TempDir()
	program := filepath.Join(dir, "weir")
	testenv.Must(t, weirtest.Build(program, weirtest.BuildOptions{}))
	testenv.Must(t, Release{"../../..", "1.2.3", date}.buildPackages(t.Context(), program, runtime.GOARCH, dir, "deb"))
	own, named = bootSSHMachines(t, program, filepath.Join(dir, "weir_1.2.3_"+runtime.GOARCH+".deb"))
	named["n4"].run("echo 'admin ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/admin")
	named["w3"].run("gpasswd --delete weir-build docker")
	return own, named
}

// killAfterLines runs a command until it has printed some lines, and reports whether it ended before that.
func killAfterLines(own *machine, command string, lines int) (hasEnded bool) {
	own.t.Helper()
	said, _ := own.try(fmt.Sprintf(`: >log; %s >log 2>&1 & pid=$!
		while kill -0 $pid 2>/dev/null && [ "$(wc -l <log)" -lt %d ]; do sleep 0.01; done; kill -9 $pid 2>/dev/null || :; wait $pid && echo exit 0 || echo exit $?; cat log`,
		command, lines))
	own.t.Logf("%s, killed after %d lines: %s", command, lines, said)
	if !strings.Contains(said, "exit 0\n") && !strings.Contains(said, "exit 137\n") {
		own.t.Fatalf("%s has failed", command)
	}
	return strings.Contains(said, "exit 0\n") || strings.Contains(said, "has left the cluster") || strings.Contains(said, "The cluster works")
}

// n4 becomes a node and a worker of a second pool, and leaves again. Each command is killed after each of its steps.
func TestSetupChangesSurviveInterruptions(t *testing.T) {
	testenv.ReleaseOnly(t)
	own, named := bootForChanges(t)
	own.expect(sshCommand+"n1 n2 n3 --worker w1 --profile local --package weir_1.2.3_amd64.deb", 0, "The cluster works")
	const add, remove = addNode + " --worker n4 --pool arm", removeNode + " --delete-data"
	for lines, hasAdded, hasRemoved := 1, false, false; !hasAdded || !hasRemoved; lines++ {
		hasAdded = killAfterLines(own, add, lines)
		own.expect(add, 0, "worker n4 takes")
		own.await("weir raft list" + asAdmin + " | grep 'n4 .* voter'")
		hasRemoved = killAfterLines(own, remove, lines)
		if _, code := own.try("grep -q '\"n4\"' weir-cluster/plan.json"); code == 0 {
			own.expect(remove, 0, "has left the cluster")
		}
		own.expect("(weir raft list"+asAdmin+"; weir worker list"+asAdmin+"; cat weir-cluster/plan.json) | grep n4", 1, "")
		own.expect("grep n4.example.org weir-cluster/*.cap", 1, "")
		named["n4"].run(fmt.Sprintf(isDisabled, "weir-server") + "\n" + fmt.Sprintf(isDisabled, "weir-worker") + `
			! find /var/lib/weir /var/lib/weir-worker /var/lib/weir-work /etc/weir/tls -mindepth 1 | grep .`)
	}
}

// Three machines are nodes and workers. One dies and is replaced, and then the cluster shrinks to one.
func TestSetupRemovesDeadAndLastMachines(t *testing.T) {
	testenv.ReleaseOnly(t)
	own, named := bootForChanges(t)
	own.expect(createSmall, 0, "The cluster works")
	own.expect(addWorker, 0, "worker w3 takes")
	job := strings.TrimSpace(own.run("weir submit --connect weir-cluster/ci.cap --pool linux --detach --artifact file 2>/dev/null -- sh -c 'echo kept >file'"))
	own.run("weir job wait " + job + asAdmin)

	// A working machine is not removed if ssh cannot reach it, or if its ssh destination leads to a
	// different machine.
	own.run(`cp /root/.ssh/config config; sed -i '1i Host w3\n  HostName n1.example.org' /root/.ssh/config`)
	own.expect(removeWorker+" --wait 1s", 2, "it is node n1 and worker n1")
	own.run(`cp config /root/.ssh/config`)
	own.expect(removeWorker, 0, "stopped and disabled weir-worker on w3")

	named["n3"].run("ip link set eth0 down")
	own.await("weir raft list" + asAdmin + " | grep 'n3 .* silent'")
	own.expect("weir setup remove n2 --yes", 4, "would lose its majority")
	own.expect("weir setup remove n3 --delete-data", 2, "its data cannot be deleted")
	checkSaid(own, own.expect("weir setup remove n3", 0, "The machine itself was not changed"), "counts as dead", "now stops if any voter fails")
	own.expect("(weir raft list"+asAdmin+"; weir worker list"+asAdmin+"; cat weir-cluster/plan.json) | grep n3", 1, "")
	named["n1"].run("echo 'log-budget: 5GiB' >>/etc/weir/node.yaml")
	own.expect(addNode, 0, "node.yaml: log-budget: 5GiB")
	named["n4"].run("grep -x 'log-budget: 5GiB' /etc/weir/node.yaml")
	named["n2"].expect("grep -e bootstrap -e n4 /etc/weir/node.yaml | head -n 1", 0, "n4.example.org:7000")
	own.await("weir raft list" + asAdmin + " | grep 'n4 .* voter'")

	named["n3"].run("ip link set eth0 up")
	own.await("ssh n3 true")
	own.expect("weir setup remove n3", 0, "stopped and disabled weir-worker on n3")
	for _, name := range []string{"n2", "n4"} { // these nodes lose their stored files, and cannot fetch new copies
		named[name].run("cd /var/lib/weir/files; find . -type f -name '*.[0-9]*' -delete; chown -R root .; chmod -R 555 .")
	}
	own.expect("weir setup remove n1 --yes --delete-data --wait 1s", 4, "artifacts and uploaded directories")
	for _, name := range []string{"n2", "n4"} {
		named[name].run("cd /var/lib/weir/files; chown -R weir .; chmod -R 700 .; systemctl restart weir-server")
		own.await("weir raft may-stop n1 --votes-only" + asAdmin)
	}
	own.expect("weir setup remove n1 --yes --delete-data", 0, "removed node n1")
	own.run(`sed -i '/ProxyJump/d' /root/.ssh/config`)
	own.expect("weir setup remove n4", 0, "removed node n4")
	named["n2"].expect("grep -e join -e n4.example.org /etc/weir/node.yaml", 1, "")
	own.expect("weir setup remove n2", 4, "would lose its majority")
	own.expect("weir job download "+job+" out --connect weir-cluster/ci.cap; cat out/file", 0, "kept")
	own.expect(sshCommand+"n2 --worker n2", 0, "The cluster works")
}
