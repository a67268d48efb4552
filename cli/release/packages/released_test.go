//go:build linux

package packages

import (
	"encoding/json"
	"flag"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/testenv"
)

var releasedPackage = flag.String("released-package", "",
	"the published .deb of the release that the tests upgrade from (default: its program in today's packaging)")

// oldVersion is the release that .ci/released builds.
const oldVersion = "0.13.0"

// The files in /srv/packages on the operator's machine, which has that directory in its PATH.
const (
	oldProgram = "weir-old"
	oldPackage = "weir_old_amd64.deb"
	newPackage = "weir_1.3.0_amd64.deb"
)

// oldCluster is a cluster that an earlier release has set up over ssh.
type oldCluster struct {
	t     *testing.T
	own   *machine
	named map[string]*machine
}

// buildReleases returns the files of two releases: this checkout built as release 1.3.0, and
// the last release. With withPackages, it includes their packages.
func buildReleases(t *testing.T, withPackages bool) (files []string) {
	testenv.NeedRoot(t)
	for program, debianPackage := range map[string]string{
		"dpkg":            "dpkg",
		"systemd-analyze": "systemd",
		"ip":              "iproute2",
		"/usr/sbin/sshd":  "openssh-server",
		"sudo":            "sudo",
		"runc":            "runc",
		"git-lfs":         "git-lfs",
		"slirp4netns":     "slirp4netns",
	} {
		testenv.Need(t, program, debianPackage)
	}
	dir := t.TempDir()
	program, old := filepath.Join(dir, "weir"), filepath.Join(dir, oldProgram)
	testenv.Must(t, weirtest.CopyProgram(weirtest.ReleasedProgram(t), old))
	testenv.Must(t, weirtest.Build(program, weirtest.BuildOptions{Flags: []string{"-ldflags=-X github.com/weirbuild/weir/cli.Version=1.3.0"}}))
	if !withPackages {
		return []string{program, old}
	}
	buildPackage := func(version, program, name string) {
		made := t.TempDir()
		testenv.Must(t, Release{"../../..", version, date}.buildPackages(t.Context(), program, runtime.GOARCH, made, "deb"))
		run(t, exec.Command("mv", filepath.Join(made, "weir_"+version+"_"+runtime.GOARCH+".deb"), filepath.Join(dir, name)))
	}
	buildPackage(oldVersion, old, oldPackage)
	buildPackage("1.3.0", program, newPackage)
	if *releasedPackage != "" {
		run(t, exec.Command("cp", *releasedPackage, filepath.Join(dir, oldPackage)))
	}
	return []string{program, old, filepath.Join(dir, oldPackage), filepath.Join(dir, newPackage)}
}

// bootPlainMachines starts the operator's machine with these files, and one machine for each name.
// The operator can log in to them over ssh as the user admin, who may use sudo.
func bootPlainMachines(t *testing.T, files []string, names ...string) *oldCluster {
	c := &oldCluster{t: t, own: bootMachine(t, "own", files...), named: map[string]*machine{}}
	all := []*machine{c.own}
	for _, name := range names {
		c.named[name] = bootMachine(t, name)
		all = append(all, c.named[name])
	}
	connectMachines(t, all)
	key := c.own.run(`find /srv/packages -maxdepth 1 -name '*.deb' -exec ln -s {} . ';'; mount -t tmpfs -o mode=700 tmpfs /root; mkdir /root/.ssh
		printf 'Host n? w?\n HostName %%h.example.org\nHost *\n StrictHostKeyChecking accept-new\n' >/root/.ssh/config
		ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519; cat /root/.ssh/id_ed25519.pub`)
	for _, m := range c.named {
		m.run(fmt.Sprintf(`mount -t tmpfs -o mode=700 tmpfs /root; rm -rf /etc/apt/sources.list* /etc/ssh/sshd_config.d /run/nologin
			for dir in weir-worker weir-work; do mkdir -p /srv/packages/$dir /var/lib/$dir; mount --bind /srv/packages/$dir /var/lib/$dir; done
			useradd --create-home admin; echo 'admin ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/admin
			echo '%s' >/etc/ssh/keys; printf 'AuthorizedKeysFile /etc/ssh/keys\nUsePAM yes\nPermitRootLogin no\nPasswordAuthentication no\n' >/etc/ssh/sshd_config
			mkdir -p /run/sshd; ssh-keygen -A; systemd-run --quiet --unit sshd-test --property Type=notify /usr/sbin/sshd -D`, strings.TrimSpace(key)))
	}
	return c
}

// setUpOldCluster has the old release set up the machines that the arguments name, as in "admin@n1 --worker admin@w1".
func setUpOldCluster(t *testing.T, files []string, arguments string) *oldCluster {
	names := regexp.MustCompile(`\b[nw]\d\b`).FindAllString(arguments, -1)
	slices.Sort(names)
	c := bootPlainMachines(t, files, slices.Compact(names)...)
	c.own.expect(oldProgram+" setup ssh --profile local "+arguments, 0, "The cluster works")
	return c
}

// readManualCommand returns the first command of a page of the operator's manual.
func readManualCommand(t *testing.T, page string) string {
	return strings.TrimSpace(strings.Split(readText(t, "../../../docs/operate/"+page), "```")[1])
}

const oldSubmit = oldProgram + " submit --connect weir-cluster/ci.cap --pool linux "

// startLoad starts a build that runs until endLongBuild, and then one short build after the other until checkLoad.
func (c *oldCluster) startLoad() {
	c.own.run(`(` + oldSubmit + `-- sh -c 'echo begun; until [ -e /srv/end ]; do sleep 0.2; done; echo ended'; echo "exit $?") >long.log 2>&1 &`)
	c.own.await("grep -x begun long.log")
	c.own.run(`(until [ -e stop ]; do ` + oldSubmit + `-- echo short || echo "failed with $?"; sleep 1; done; echo stopped) >load.log 2>&1 &`)
}

func (c *oldCluster) endLongBuild() {
	for _, m := range c.named {
		m.run("touch /srv/end")
	}
}

// checkLoad checks that every job of client ci has succeeded at its first attempt, and that its client has seen so.
func (c *oldCluster) checkLoad() {
	c.t.Helper()
	c.own.run("touch stop")
	c.own.await("grep -x stopped load.log; grep ^exit long.log")
	c.own.expect("tail -n 3 long.log", 0, "\nexit 0\n")
	c.own.run("cat long.log; [ $(grep -cx begun long.log) = 1 ]")
	c.own.run("cat long.log; grep -x ended long.log")
	c.own.run("! grep -B 3 '^failed' load.log")
	var list struct {
		Jobs []struct {
			ID       json.Number
			State    string
			Attempts []any
		}
	}
	testenv.Must(c.t, json.Unmarshal([]byte(c.own.run("weir jobs --client ci --limit 1000 -o json=v2"+asAdmin)), &list))
	for _, job := range list.Jobs {
		if job.State != "succeeded" || len(job.Attempts) != 1 {
			c.t.Errorf("job %s is %s after %d attempts", job.ID, job.State, len(job.Attempts))
		}
	}
	c.t.Logf("%d jobs have run", len(list.Jobs))
	if len(list.Jobs) < 5 {
		c.t.Error("that is no load")
	}
}

// interruptAtEachStep runs a command, kills it whenever it prints a step for the first time, and
// runs it again. When the command finally ends by itself, it must have succeeded. atStep runs after
// each kill. The result is the output of all runs.
func (c *oldCluster) interruptAtEachStep(command, stepPattern string, atStep func(step string)) (all string) {
	c.t.Helper()
	c.own.run("echo none >seen")
	for {
		step := strings.TrimSpace(c.own.run(`: >log; ` + command + ` >log 2>&1 &
			while kill -0 $! 2>/dev/null; do
				step=$(grep -oE '` + stepPattern + `' log | grep -vxFf seen | head -n 1)
				if [ -n "$step" ]; then kill -9 $! 2>/dev/null || :; wait $! 2>/dev/null || echo "$step" | tee -a seen; exit; fi
				sleep 0.1
			done
			wait $! || { cat log; exit 1; }`))
		all += c.own.run("cat log")
		if step == "" {
			return all
		}
		c.t.Logf("interrupted at %q", step)
		atStep(step)
	}
}

const showPIDs = "systemctl show --property MainPID --value weir-server weir-worker"

// listPIDs returns a text that changes when a service of the machines restarts.
func (c *oldCluster) listPIDs(names ...string) (pids string) {
	for _, name := range names {
		pids += c.named[name].run(showPIDs)
	}
	return pids
}

// checkRuns checks the release of all services that run on the machines.
func (c *oldCluster) checkRuns(release string, names ...string) {
	c.t.Helper()
	for _, name := range names {
		c.named[name].run(`pids=$(` + showPIDs + ` | grep '^[1-9]'); for pid in $pids; do /proc/$pid/exe --version | grep -F 'weir ` + release + ` '; done`)
	}
}

// giveCertificate gives a node a new certificate that is valid for the given duration, and that
// also names a load balancer.
func (c *oldCluster) giveCertificate(name, valid string) {
	c.own.run(fmt.Sprintf(`weir tls cert create --dir weir-cluster/tls --name %s --host %[1]s.example.org --host lb.example.org --valid %s
		tar -C weir-cluster/tls/%[1]s -c node-key.pem node.pem | ssh admin@%[1]s sudo -u weir tar -C /etc/weir/tls -x`, name, valid))
}

func checkSays(t *testing.T, said string, inOrder ...string) {
	t.Helper()
	rest := said
	for _, want := range inOrder {
		_, after, isFound := strings.Cut(rest, want)
		if !isFound {
			t.Errorf("it does not say %q, or not in this order:\n%s", want, said)
			return
		}
		rest = after
	}
}
