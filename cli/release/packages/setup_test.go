//go:build linux

package packages

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

// step is a command of the manual, and the machine that it runs on.
type step struct{ machine, command string }

const addClient = "weir client add team-b --connect admin.cap --file team-b.cap"

// readInstallSteps returns the commands in docs/operate/install.md that set up a cluster without
// ssh. They run on the operator's machine, unless a comment in their code block names another
// machine.
func readInstallSteps(t *testing.T) (steps []step) {
	page, err := os.ReadFile("../../../docs/operate/install.md")
	testenv.Must(t, err)
	for i, block := range strings.Split(string(page), "```") {
		if strings.HasPrefix(block, "yaml\n") {
			continue
		}
		on := "own"
		for line := range strings.Lines(block) {
			line = strings.TrimSpace(line)
			if name, ok := strings.CutPrefix(line, "# on "); ok {
				on = name
			} else if i%2 == 1 && line != "" && !strings.HasPrefix(line, sshCommand) && line != removeWorker && line != addClient {
				steps = append(steps, step{on, line})
			}
		}
	}
	return steps
}

// This test checks that readInstallSteps finds the commands for every machine. checkSetup runs
// whatever it finds, and would also pass if a misread page gave no commands.
func TestInstallPageSetsUpEveryMachine(t *testing.T) {
	steps := readInstallSteps(t)
	find := func(machine, command string) int {
		i := slices.IndexFunc(steps, func(s step) bool { return s.machine == machine && strings.HasPrefix(s.command, command) })
		if i < 0 {
			t.Fatalf("the page does not run %q on %s: %v", command, machine, steps)
		}
		return i
	}
	for machine, file := range map[string]string{"n1": "n1.setup", "n2": "n2.setup", "n3": "n3.setup", "w1": "worker.cap"} {
		installed, applied := find(machine, "apt install"), find(machine, "weir setup apply "+file)
		if !slices.IsSorted([]int{find("own", "weir setup plan"), installed, applied, find("own", "weir setup finish")}) {
			t.Errorf("the page has the steps for %s in the wrong order: %v", machine, steps)
		}
	}
}

// checkSetup runs the manual's commands on five machines, with the usual mistakes among them. The
// operator's own machine has the binary, but not the package.
func checkSetup(t *testing.T, program, deb string) {
	own := bootMachine(t, "own", program, deb)
	all, named := []*machine{own}, map[string]*machine{"own": own}
	for _, name := range []string{"n1", "n2", "n3", "w1"} {
		named[name] = bootMachine(t, name, deb)
		all = append(all, named[name])
	}
	connectMachines(t, all)
	for _, m := range all {
		m.run("cp /srv/packages/" + filepath.Base(deb) + " weir_1.2.3_amd64.deb")
	}
	steps := readInstallSteps(t)
	for _, s := range steps {
		m := named[s.machine]
		if file, ok := strings.CutPrefix(s.command, "weir setup apply "); ok {
			own.copyTo(m, "weir-cluster/"+strings.Fields(file)[0])
			if m.name == "n3" {
				checkRefusals(own, m)
			}
		}
		m.run(s.command)
	}
	own.run("cd weir-cluster; " + addClient + "; weir submit --connect team-b.cap --pool linux -- true")
	own.expect("weir submit --connect weir-cluster/ci.cap --pool linux --label isolate/tmp=yes --wait-limit 1m -- id -un", 0, "weir-job-70000")
	own.expect("find weir-cluster -type f -perm /077 ! -name ca.pem ! -name node.pem ! -path '*/.issued/*' | wc -l", 0, "0\n")
	key := strings.Fields(own.run("sed -n 2p weir-cluster/tls/ca-key.pem"))[0]
	for _, m := range all[1:] {
		m.expect("grep -rF -e '"+key+"' /etc/weir "+homeDir, 1, "")
	}
	own.expect("weir setup finish", 0, "The cluster has no backups yet")
	own.copyTo(named["n1"], "weir-cluster/backup-agent.cap")
	own.copyTo(named["w1"], "weir-cluster/backup-agent.cap")
	named["w1"].expect("weir setup apply backup-agent.cap", 2, "is for a node")
	named["n1"].expect("weir setup apply backup-agent.cap", 0, "hourly snapshots")
	named["n1"].await("ls /var/lib/weir-backups/*.snap")
	checkRepeats(steps, named)
	checkWorkersThatLeave(own, named["w1"])
}

// checkRefusals checks that weir setup rejects common mistakes. It expects n1 and n2 to be nodes
// already, and n3 to have only the package and its set-up file.
func checkRefusals(own, n3 *machine) {
	own.expect("weir setup finish --wait 1s", 3, "n3.example.org:7000: connect: connection refused: check that")
	own.expect("weir setup apply weir-cluster/n1.setup", 2, "the file is for n1.example.org")
	own.run("[ ! -e /usr/local/bin/weir ]") // a refused file installs nothing
	own.expect("weir setup apply weir-cluster/plan.json", 2, "not the file of one machine")
	own.copyTo(n3, "weir-cluster/n1.setup")
	n3.expect("weir setup apply n1.setup", 2, "the file is for n1.example.org, but this machine is n3.example.org")
	n3.expect("install -o nobody -m 600 n3.setup /tmp; setpriv --reuid nobody weir setup apply /tmp/n3.setup", 2, "sudo")
	n3.expect("unshare --mount sh -c 'mount -t tmpfs none /run; weir setup apply n3.setup'", 2, "systemd does not run")
	n3.expect("grep -v n2 /etc/hosts >hosts; unshare --mount sh -c 'mount --bind hosts /etc/hosts; weir setup apply n3.setup'",
		2, "cannot resolve n2.example.org")
	n3.run(`[ -z "$(ls -A /etc/weir/tls)" ]; cmp /etc/weir/node.yaml /usr/share/weir/node.yaml`)
}

// checkRepeats runs the manual's weir commands again. It checks that they restart nothing and keep
// the operator's changes.
func checkRepeats(steps []step, named map[string]*machine) {
	const describe = "systemctl show --property MainPID weir-server weir-worker; cat /etc/weir/*.yaml; cksum /etc/weir/tls/*"
	n1 := named["n1"]
	before := n1.run("echo 'log-level: debug' >>/etc/weir/node.yaml; " + describe)
	for _, s := range steps {
		if strings.HasPrefix(s.command, "weir ") {
			named[s.machine].run(s.command)
		}
	}
	n1.expect("weir setup plan --dir other n1.example.org; weir setup apply other/n1.setup", 2, "the keys of another cluster")
	if after := n1.run(describe); after != before {
		n1.t.Errorf("n1 has changed from\n%s\nto\n%s", before, after)
	}
}

// checkWorkersThatLeave checks that w1 returns its running job to the queue when it stops, and that
// a new worker then runs only that job and exits.
func checkWorkersThatLeave(own, w1 *machine) {
	const admin, dropIn = " --connect weir-cluster/admin.cap", "mkdir -p /etc/systemd/system/weir-worker.service.d; " +
		"printf '[Service]\\nRestart=on-failure\\nEnvironment=WEIR_FORGET_ON_EXIT=true %s\\n' "
	const install = " >/etc/systemd/system/weir-worker.service.d/autoscale.conf; systemctl daemon-reload"
	w1.run(dropIn + "WEIR_HAND_BACK=true" + install + "; systemctl restart weir-worker")
	own.run("weir pool set linux --attempts 1" + admin)
	job := strings.TrimSpace(
		own.run(
			`weir submit --connect weir-cluster/ci.cap --pool linux --detach 2>/dev/null -- sh -c 'echo "on $(uname -n)"; [ $(uname -n) = own ] || sleep 600'`))
	own.await("weir logs " + job + admin + " | grep '^on w1'")
	w1.run("systemctl stop weir-worker")
	own.expect("weir logs --attempt 1 "+job+admin, 0, "hands the job back")

	own.run("dpkg -i weir_1.2.3_amd64.deb; " + dropIn + "WEIR_ONE_JOB=true" + install)
	own.run("mv /usr/bin/git /usr/bin/git.away")
	own.expect("weir setup apply weir-cluster/worker.cap", 2, "a worker needs git")
	own.run("mv /usr/bin/git.away /usr/bin/git")
	own.expect("weir setup apply weir-cluster/worker.cap", 0, "has the key of the cluster's CA")
	// The service must have exited cleanly: "inactive", not "failed".
	own.await("weir job show " + job + admin + "; systemctl is-active weir-worker | grep inactive")
	own.expect("weir job show "+job+admin, 0, "succeeded")
	own.expect("weir logs "+job+admin, 0, "on own\n")
	own.expect("weir worker list"+admin+" | grep -E 'w1|own'", 1, "")

	w1.run("rm -r /usr/bin/git /etc/systemd/system/weir-worker.service.d; systemctl daemon-reload; systemctl start weir-worker")
	w1.await("systemctl is-failed weir-worker")
}
