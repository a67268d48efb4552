//go:build linux

package packages

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

const (
	sshCommand = "weir setup ssh "
	asAdmin    = " --connect weir-cluster/admin.cap"
)

// The commands of the operator's manual that add and remove machines.
const (
	createCluster = sshCommand + "n1 n2 n3 --worker w1 --worker w2 --package weir_1.2.3_amd64.deb"
	createSmall   = sshCommand + "n1 n2 n3 --worker n1 --worker n2 --worker n3"
	addWorker     = sshCommand + "--worker w3"
	addToPool     = sshCommand + "--worker w4 --pool arm"
	addImagePool  = sshCommand + "--worker w4 --pool images --teams=false"
	createImages  = sshCommand + "n1 n2 n3 --worker w1 --pool images --teams=false"
	addNode       = sshCommand + "n4"
	replaceNode   = sshCommand + "n3"
	removeWorker  = "weir setup remove w3"
	removeNode    = "weir setup remove n4"
	createSites   = sshCommand + "n1 n2 n3 --zone fra=n1 --zone ams=n2 --zone lon=n3 --worker w1"
	addToZone     = sshCommand + "n4 --zone fra=n4"
)

func TestManualShowsTheTestedSSHCommands(t *testing.T) {
	pages, _ := filepath.Glob("../../../docs/operate/*.md")
	var shown []string
	for _, page := range pages {
		shown = append(shown, regexp.MustCompile("weir setup (ssh|remove) [^`\n]*").FindAllString(readText(t, page), -1)...)
	}
	tested := []string{restoreCluster, createForLost, createCluster, createSmall, addWorker, addToPool, addImagePool, createImages,
		removeWorker, addNode, replaceNode, removeNode, replaceNode, createSites, addToZone}
	if !slices.Equal(shown, tested) {
		t.Errorf("the manual has %q, and the tests run %q", shown, tested)
	}
}

func readText(t *testing.T, file string) string {
	text, err := os.ReadFile(file)
	testenv.Must(t, err)
	return string(text)
}

// quirks has a script for each machine that gives it a different unusual configuration. All
// machines have sshd and the user admin.
var quirks = map[string]string{
	"n1": `sed -i '1i echo Welcome; printf "no newline"; echo oops >&2' /root/.bashrc`,
	"n2": `for dir in /tmp /var/tmp; do mount -t tmpfs -o noexec tmpfs $dir; done; echo 'umask 077' >>/etc/profile`,
	"n3": `echo 'Defaults requiretty' >>/etc/sudoers.d/admin`,
	"n4": `hostname n1; echo 'admin ALL=(ALL) ALL' >/etc/sudoers.d/admin; echo admin:open-sesame | chpasswd`,
	"w1": `usermod --shell /usr/bin/tcsh admin; echo 'echo Welcome' >/home/admin/.cshrc; hostname clone`,
	"w2": `mv "$(command -v runc)" /root/runc; hostname clone`,
	"w3": `groupadd -f docker; useradd --system --groups docker weir-build; mkdir /var/lib/weir-worker/.weir-check-1`,
}

// offerProgram returns a script that creates an apt repository with a program that was moved to /root. It also makes
// dpkg look as if it had been interrupted.
func offerProgram(name, dir string) string {
	return fmt.Sprintf(`name=%s dir=%s
mkdir -p /srv/apt/$name/DEBIAN /srv/apt/$name$dir; cd /srv/apt; cp /root/$name $name$dir/
printf "Package: $name\nVersion: 99\nArchitecture: all\nMaintainer: test\nDescription: $name\n" | tee $name/DEBIAN/control >Packages
dpkg-deb -Znone --build $name; echo "Filename: $name.deb
Size: $(stat -c %%s $name.deb)
SHA256: $(sha256sum $name.deb | cut -d ' ' -f 1)" >>Packages
echo 'deb [trusted=yes] file:/srv/apt ./' >/etc/apt/sources.list; touch /var/lib/dpkg/updates/0001`, name, dir)
}

const sshConfig = `Host n1
  User root
Host n2
  ProxyJump n1
Host w1
  RequestTTY force
  RemoteCommand tmux attach
Host w1-again
  HostName w1.example.org
Host n? w?
  HostName %h.example.org
Host *
  User admin
  StrictHostKeyChecking accept-new
`

// bootSSHMachines returns the operator's machine, and bare machines that it reaches with ssh.
func bootSSHMachines(t *testing.T, program, deb string) (own *machine, named map[string]*machine) {
	own, named = bootMachine(t, "own", program, deb), map[string]*machine{}
	all := []*machine{own}
	for name := range quirks {
		named[name] = bootMachine(t, name)
		all = append(all, named[name])
	}
	connectMachines(t, all)
	key := own.run(fmt.Sprintf(`cp /srv/packages/%s weir_1.2.3_amd64.deb; mount -t tmpfs -o mode=700 tmpfs /root; mkdir /root/.ssh
		printf %%s '%s' >/root/.ssh/config; ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519; cat /root/.ssh/id_ed25519.pub`,
		filepath.Base(deb), sshConfig))
	for name, m := range named {
		// Containers need a file system that supports id-mapped mounts.
		m.run(fmt.Sprintf(`mount -t tmpfs -o mode=700 tmpfs /root; echo >/root/.bashrc; rm -rf /etc/apt/sources.list* /etc/ssh/sshd_config.d /run/nologin
			for dir in weir-worker weir-work; do mkdir -p /srv/packages/$dir /var/lib/$dir; mount --bind /srv/packages/$dir /var/lib/$dir; done
			useradd --create-home admin; echo 'admin ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/admin
			echo '%s' >/etc/ssh/keys; printf 'AuthorizedKeysFile /etc/ssh/keys\nUsePAM yes\nPasswordAuthentication no\n' >/etc/ssh/sshd_config
			%s
			mkdir -p /run/sshd; ssh-keygen -A; systemd-run --quiet --property Type=notify /usr/sbin/sshd -D`, strings.TrimSpace(key), quirks[name]))
	}
	return own, named
}

// checkSetupOverSSH runs the manual's commands with a real ssh, sshd and sudo.
func checkSetupOverSSH(t *testing.T, program, deb string) {
	own, named := bootSSHMachines(t, program, deb)
	checkRefusalsOverSSH(own, named)

	// The command is killed while it installs. Then n3 admits only the operator's machine to its port.
	own.run(createCluster + ` >log 2>&1 & until grep -q 'installing weir' log; do kill -0 $! || { cat log; exit 1; }; sleep 0.05; done; kill -9 $!`)
	named["n3"].run("ip rule add to 203.0.113.1 lookup main pref 1; ip rule add ipproto tcp sport 7000 blackhole pref 2")
	// weir blames a port only if all nodes have answered it throughout the second half of the wait.
	own.expect(createCluster+" --wait 40s", 3, "cannot reach node n3 at n3.example.org:7000: open TCP port 7000")
	named["n3"].run("ip rule del pref 2")
	said := own.expect(createCluster, 0, "The cluster works")
	t.Log(said)
	for _, want := range []string{"worker w1 takes command, container, obuilder jobs, and keeps clients apart",
		"worker w2 takes command jobs", "install runc"} {
		if !strings.Contains(said, want) {
			t.Errorf("it does not say %q", want)
		}
	}

	checkBackups(own, named, said)

	// A repeat installs runc, and restarts only the worker that can now run containers.
	const describe = "systemctl show --property MainPID weir-server weir-worker weir-backup; cat /etc/weir/*.yaml"
	before := named["n1"].run(describe) + named["w1"].run(describe)
	named["w2"].run(offerProgram("runc", "/usr/sbin"))
	own.expect(createCluster, 0, "worker w2 takes command, container, obuilder jobs")
	for _, other := range []string{"n1", "w1", "w3 --worker n1", "w3 --worker w1"} {
		own.expect(sshCommand+"--dir other "+other, 2, "belongs to another cluster")
	}
	if after := named["n1"].run(describe) + named["w1"].run(describe); after != before {
		t.Errorf("n1 or w1 has changed from\n%s\nto\n%s", before, after)
	}

	own.expect(addWorker, 2, "--teams would not work on this machine: job user weir-build is in the group docker")
	named["w3"].run("gpasswd --delete weir-build docker")
	checkAddingToPausedPool(own, named)
	named["n4"].run("rm /usr/bin/apt-get") // Without apt-get, n4 gets the plain program instead of the package.
	own.expect(addNode, 2, "sudo wants a password")
	own.expect(`printf 'wrong\nopen-sesame\n' | script --quiet --return --command '`+addNode+"' typescript", 0, "that was wrong")
	named["n4"].run("[ -x /usr/local/bin/weir ]")
	own.run("grep -q n4.example.org weir-cluster/ci.cap")
	named["n2"].expect("grep -e bootstrap -e n4 /etc/weir/node.yaml | head -n 1", 0, "n4.example.org:7000")

	checkNothingIsLeft(own, named)
	own.run("weir worker pause linux w2" + asAdmin + "; weir worker pause linux w3" + asAdmin)
	checkJobExamples(own, named["w1"])
	checkChangesByHand(own, named["w1"])
	checkAutoscaledWorker(own, named["w3"])
	own.await("weir raft list" + asAdmin + " | grep 'n4 .* voter'")

	checkRemovals(own, named)

	for _, name := range []string{"n1", "n2", "n3"} {
		named[name].run("systemctl kill --signal KILL weir-server; systemctl stop weir-server")
	}
	named["n1"].run("find /var/lib/weir -mindepth 1 -delete")
	own.expect(sshCommand+"n1", 2, "could begin a second cluster")
}

// checkBackups runs on a new cluster, and restores it from the snapshot that a node has made.
func checkBackups(own *machine, named map[string]*machine, said string) {
	checkSays(own.t, said, "hourly snapshots in /var/lib/weir-backups", "lack build logs")
	own.expect("weir jobs --connect weir-cluster/backup-agent.cap", 4, "not allowed with a backup capability")
	named["w1"].run("[ ! -e /etc/weir/backup ]")
	for _, name := range []string{"n1", "n2", "n3"} {
		named[name].await("weir snapshot inspect $(ls /var/lib/weir-backups/*.snap | tail -n 1)")
		named[name].expect("stat -c '%U %a' /etc/weir/backup/agent.cap /var/lib/weir-backups", 0, "weir 600\nweir 700")
	}

	// A repeat replaces a revoked capability, and keeps what the operator has changed.
	n1, n2 := named["n1"], named["n2"]
	n2.run("systemctl disable --now --quiet weir-backup")
	n1.run("echo 'keep: 2' >>/etc/weir/backup/agent.yaml; sed -i '/^keep: 24/d' /etc/weir/backup/agent.yaml; rm /var/lib/weir-backups/*")
	own.run("weir cap revoke $(weir cap list" + asAdmin + " | awk '/backup/ { print $1 }')" + asAdmin)
	own.expect(sshCommand+"n1 n2 n3", 0, "backup-agent.cap, which was revoked")
	n2.expect("systemctl is-active weir-backup", 3, "inactive")
	n1.await("grep -x 'keep: 2' /etc/weir/backup/agent.yaml; ls /var/lib/weir-backups/*.snap")

	own.run("weir client add after-the-backup --file after.cap" + asAdmin)
	n1.run("cp $(ls /var/lib/weir-backups/*.snap | head -n 1) first.snap")
	n1.copyTo(own, "first.snap")
	own.run("weir snapshot restore first.snap --yes" + asAdmin)
	own.expect("weir client list"+asAdmin+" | grep after-the-backup", 1, "")
	own.run("weir submit --connect weir-cluster/ci.cap --pool linux -- true")
}

// checkRefusalsOverSSH checks that weir setup ssh rejects wrong command lines. It runs before weir
// is installed on any machine, and leaves the machines unchanged.
func checkRefusalsOverSSH(own *machine, named map[string]*machine) {
	own.run("cp weir_1.2.3_amd64.deb weir_1.2.3_s390x.deb; head -c 100000 weir_1.2.3_amd64.deb >short.deb")
	for arguments, says := range map[string]string{
		"-- -oProxyCommand=id":              "not a destination for ssh",
		"--worker w1":                       "there is no cluster in weir-cluster",
		"n1 n2 n1":                          "named twice",
		"n1 --worker w1 --worker w1-again":  "w1-again: it is the same machine as w1",
		"n1 --worker w9":                    "w9: cannot log in: ssh: Could not resolve hostname w9.example.org",
		"n1=203.0.113.99":                   "--behind-nat",
		"n1 --package weir_1.2.3_s390x.deb": "n1: it needs a .deb package for ",
		"n1 --package short.deb":            "not a whole package",
	} {
		own.expect(sshCommand+arguments, 2, says)
	}
	checkPortsAndDisks(own, named["n1"])
	named["n1"].run("systemctl mask weir-server")
	own.expect(sshCommand+"n1", 2, "service weir-server is masked")
	named["n1"].run("systemctl unmask weir-server")
	own.run("[ ! -e weir-cluster ]")
	for _, name := range []string{"n1", "w1"} {
		named[name].run("[ ! -e /etc/weir ]; [ ! -e /usr/local/bin/weir ]; [ ! -e /usr/bin/weir ]")
	}
}

// checkChangesByHand repeats set-up after the operator has removed its client, and has turned teams on in the
// file of a running worker.
func checkChangesByHand(own, w1 *machine) {
	own.run("weir client remove ci" + asAdmin)
	w1.run("sed -i 's/^teams:.*/teams: false/' /etc/weir/worker.yaml; systemctl restart weir-worker")
	own.await("weir worker show linux w1" + asAdmin + " | grep 'not kept apart'")
	own.expect(sshCommand+"--worker w2 --teams", 2, "worker w1 does not keep clients apart")
	w1.run("sed -i 's/^teams:.*/teams: true # now/' /etc/weir/worker.yaml")
	own.expect(sshCommand+"--worker w1 --teams", 0, "weir-cluster/ci.cap no longer works")
	own.expect("weir client list"+asAdmin+" | grep '^ci '", 1, "")
}

// checkNothingIsLeft checks that weir setup has left no temporary directories on the machines, and
// no keys outside /etc/weir.
func checkNothingIsLeft(own *machine, named map[string]*machine) {
	keys := strings.Fields(
		own.run(`cd weir-cluster; for key in tls/ca-key.pem tls/*/node-key.pem; do sed -n 3p $key; done; grep -o 'AGE-SECRET-KEY-[A-Z0-9]*' worker.cap`))
	for _, m := range named {
		m.await("! ls -d /tmp/weir-setup.* /var/tmp/weir-setup.* /usr/local/weir-setup.* 2>/dev/null | grep .")
		m.expect("journalctl >/tmp/journal; grep -rlF -D skip -e "+strings.Join(keys, " -e ")+" /tmp /var/tmp /root /home/admin /run", 1, "")
		m.expect("grep -rlF -e "+keys[0]+" /etc/weir", 1, "")
	}
}

// checkAutoscaledWorker tests the manual's systemd drop-in for autoscaled workers. It changes the
// drop-in to create a file instead of powering off.
func checkAutoscaledWorker(own, w *machine) {
	blocks := strings.Split(readText(own.t, "../../../docs/operate/autoscaling.md"), "```")
	dropIn := blocks[slices.IndexFunc(blocks, func(b string) bool { return strings.Contains(b, "[Service]") })]
	dropIn = strings.ReplaceAll(dropIn, "systemctl poweroff", "touch /run/powered-off")
	if strings.Contains(dropIn, "poweroff") {
		own.t.Fatalf("the test does not know this way to power off:%s", dropIn)
	}
	const file = "/etc/systemd/system/weir-worker.service.d/autoscale.conf"
	w.run("mkdir -p " + filepath.Dir(file) + "; cat >" + file + " <<'END'" + dropIn + "END\nsystemctl daemon-reload; systemctl restart weir-worker")
	w.await("weir health")
	w.run("sed -i s/=10m/=1s/ " + file + "; systemctl daemon-reload; [ ! -e /run/powered-off ]; " +
		"systemctl stop weir-worker; [ ! -e /run/powered-off ]; systemctl start weir-worker")
	w.await("[ -e /run/powered-off ]")

	w.run("rm " + file + ` "$(command -v runc)"; systemctl daemon-reload; systemctl restart weir-worker`)
	w.await("systemctl is-failed weir-worker") // The service stays failed: systemd does not restart it.
	w.expect("systemctl show --property ExecMainStatus weir-worker", 0, "=2\n")
}
