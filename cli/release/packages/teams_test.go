//go:build linux

package packages

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/testsupport/dockertest"
)

const showTeams = "grep ^teams: /etc/weir/worker.yaml"

// A new pool keeps teams apart, and the manual's second pool builds and pushes images.
func TestSetupOfPoolsWithAndWithoutTeams(t *testing.T) {
	testenv.ReleaseOnly(t)
	testenv.Need(t, "docker-registry", "docker-registry")
	buildKit := dockertest.BuildKitDir(t)
	c := bootPlainMachines(t, buildReleases(t, false), "n1", "w1", "w4")
	own, w1, w4 := c.own, c.named["w1"], c.named["w4"]
	own.run("echo ' User admin' >>/root/.ssh/config")
	const create = sshCommand + "n1 --worker w1"
	checkNetworksWithoutTeams(own, w1, create)

	w1.run("cp /usr/bin/git-lfs /root; dpkg --purge git-lfs; ! git lfs version; " + offerProgram("git-lfs", "/usr/bin"))
	checkSays(t, own.expect(create, 0, "The cluster works"), "w1: installed git-lfs", "and keeps clients apart")
	w1.run("git lfs version")
	own.run("weir client add team-b --file team-b.cap" + asAdmin)

	said := own.expect(addImagePool, 0, "does not keep clients apart")
	checkSays(t, said, "to weir-cluster/ci.cap: store that file in CI again")
	_, derive, _ := strings.Cut(said, "weir cap derive CLIENT.cap")
	derive, _, _ = strings.Cut(derive, "\n")
	own.run("weir cap derive team-b.cap" + derive)
	run(t, exec.Command("cp", buildKit+"/buildkitd", buildKit+"/buildctl", w4.dir))
	checkPush(own, w4, "weir-cluster/ci.cap", "NEW.cap")

	// A repeat changes neither pool. A flag wins over the mark, and a later run keeps what it has done.
	pids := c.listPIDs("w1", "w4")
	own.run(create + "; " + sshCommand + "--worker w4")
	if now := c.listPIDs("w1", "w4"); now != pids {
		t.Errorf("a repeat has changed the processes from %q to %q", pids, now)
	}
	own.expect(create+" --teams=false", 0, "does not keep clients apart")
	own.expect(create, 0, "warning: worker w1 does not keep clients apart")
	w1.expect(showTeams, 0, "false")

	// The old release accepts a marked capability, and a new directory gets the marks back.
	own.run(oldProgram + " cap refresh weir-cluster/worker.cap; grep -q teams=yes weir-cluster/worker.cap")
	own.run("rm -r weir-cluster; weir setup reclaim n1 --stolen --yes")
	own.run("cd weir-cluster; grep -l teams=yes *.cap | xargs grep -q pool=linux; grep -l teams=no *.cap | xargs grep -q pool=images")
	w4.run("grep -q teams=no /etc/weir/worker.cap")
}

// checkNetworksWithoutTeams checks that set-up refuses teams where jobs on private networks would reach no server.
func checkNetworksWithoutTeams(own, worker *machine, create string) {
	for _, proxy := range []string{"http://localhost:3128", "w1.example.org:3128"} {
		worker.run("echo https_proxy=" + proxy + " >/etc/environment")
		checkSays(own.t, own.expect(create, 2, ""), "jobs would get the proxy on", "--teams=false")
	}
	worker.run(": >/etc/environment; ip -6 route add default dev eth0")
	checkSays(own.t, own.expect(create, 2, ""), "its only default route is IPv6", "--teams=false")
	worker.run("ip route add default dev eth0")
	own.run("[ ! -e weir-cluster ]")
}

// checkPush gives a worker the manual's settings for Dockerfiles, and pushes an image with each capability.
func checkPush(own, worker *machine, capabilities ...string) {
	const registry = "localhost:5000"
	_, settings, _ := strings.Cut(readText(own.t, "../../../docs/operate/install.md"), "```yaml\n")
	settings, _, _ = strings.Cut(settings, "```")
	worker.run(`cd /srv/packages; mkdir -p buildkit /var/lib/buildkit; mount --bind buildkit /var/lib/buildkit; cp buildctl /usr/bin
		echo '{version: 0.1, storage: {inmemory: {}}, http: {addr: "` + registry + `"}}' >registry.yml
		systemd-run --quiet docker-registry serve $PWD/registry.yml; systemd-run --quiet $PWD/buildkitd`)
	worker.await("buildctl debug workers; curl --fail " + registry + "/v2/")
	worker.run("printf %s '" + strings.ReplaceAll(settings, "registry.example.org", registry) + "dockerfile-min-free: 0\n' >>/etc/weir/worker.yaml\n" +
		"systemctl restart weir-worker")
	own.run(`mkdir app; printf 'FROM scratch\nCOPY Dockerfile /\n' >app/Dockerfile
		echo '{"auths": {"` + registry + `": {"auth": "dXNlcjpwYXNzd29yZA=="}}}' >login.json`)
	for i, capability := range capabilities {
		tag := fmt.Sprint("v", i)
		own.expect("weir submit --connect "+capability+" --pool images --upload app --dockerfile Dockerfile --push "+registry+"/team/app:"+tag+
			" --secret docker-config:login.json", 0, registry+"/team/app@sha256:")
		worker.expect("curl "+registry+"/v2/team/app/tags/list", 0, `"`+tag+`"`)
	}
}
