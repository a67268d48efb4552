//go:build linux

package processtest

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

func TestTeamsFlag(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	testenv.NeedRoot(t)
	testenv.Need(t, "slirp4netns", "slirp4netns")
	testenv.Need(t, "busybox", "busybox-static")
	t.Parallel()
	w := start(t, local.Config{})
	workerCap, ann, bob := w.createPool("linux", nil), w.createClient("ann"), w.Path("bob.cap")
	plain := w.worker("linux", "plain", workerCap, 1)
	w.checkAnswer(w.weir(w.AdminFile, "worker", "show", "linux", "plain"), 0, "not kept apart: isolate is off; jobs can use the host's network")
	w.ok(w.AdminFile, "client", "add", "elsewhere", "--no-cap")
	if said := w.ok(w.AdminFile, "status"); strings.Contains(said, "--teams") {
		t.Errorf("a pool with one client needs no advice:\n%s", said)
	}
	w.checkAnswer(w.weir(w.AdminFile, "client", "add", "bob", "--file", bob), 0, "Pool linux has 2 clients", "--teams")
	w.checkAnswer(w.weir(w.AdminFile, "status"), 0, "1 worker does not keep them apart")
	w.Must(plain.Stop())

	pod := w.startWorker([]string{"setpriv", "--bounding-set", "-sys_admin"}, "linux", "pod", workerCap, 1, "--isolate")
	w.awaitOutput("worker show linux pod", "not kept apart: jobs have no namespaces here")
	w.Must(pod.Stop())

	teams := []string{"--teams", "--job-uids", "71930-71931"}
	for flags, says := range map[string]string{
		"--isolate=false":         "needs --isolate",
		"--host-network host":     "needs --host-network private",
		"--isolate-except tmp":    "isolate/tmp is off",
		"--shared-path /run/lock": "all jobs share /run/lock",
		"--pass-env DOCKER_HOST":  "the engine of DOCKER_HOST",
		"--custom say=/bin/echo":  "custom jobs always have the host's network",
		"--custom say=/bin/none":  "install the program",
		"--git-credentials-for *": "replace '*' in --git-credentials-for with names",
		"--registry-logins-for *": "replace '*' in --registry-logins-for with names",
		"--git-credentials /none": "name those that may with --git-credentials-for",
	} {
		args := append([]string{"worker", "--connect", workerCap, "--state-dir", weirtest.PublicDir(t) + "/w",
			"--metrics-listen=", "--allow-command", "--job-user", "nobody"}, teams...)
		w.checkAnswer(w.launch(exec.Command(w.program, append(args, strings.Fields(flags)...)...), "").wait(), 2, says)
	}

	w.worker("linux", "apart", workerCap, 2, teams...)
	w.checkAnswer(w.weir(w.AdminFile, "worker", "show", "linux", "apart"), 0, "  kept apart\n")
	if said := w.ok(w.AdminFile, "status"); strings.Contains(said, "--teams") {
		t.Errorf("all connected workers keep clients apart:\n%s", said)
	}
	const fetch = "busybox wget -qO- http://127.0.0.1:23456/file"
	server := w.startWeir(ann, "submit", "--pool", "linux", "--", "sh", "-c", "echo of-$USER >file; busybox httpd -p 127.0.0.1:23456; "+fetch+"; sleep 1000")
	w.WaitUntil("the first client's server", func() bool { return server.out.Contains("of-weir-job") })
	w.checkAnswer(w.weir(bob, "submit", "--pool", "linux", "--", "sh", "-c", fetch), 1, "Connection refused")
	w.ok(ann, "job", "cancel", "1")
}

func TestWorkerLoginsAreOnlyForNamedClients(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	testenv.NeedRoot(t)
	testenv.Need(t, "runc", "runc")
	t.Parallel()
	w := start(t, local.Config{})
	workerCap, ann, bob := w.createPool("linux", nil), w.createClient("ann"), w.createClient("bob")
	image, dir := enginetest.ServePrivate(t), t.TempDir()
	config, spec := filepath.Join(dir, "config.json"), filepath.Join(dir, "spec")
	w.Must(os.WriteFile(config, enginetest.DockerConfig(image, enginetest.Ann, enginetest.AnnPassword), 0o600))
	w.Must(os.WriteFile(spec, []byte("((from "+image+"))"), 0o600))
	check := func(who string, code int, says ...string) {
		t.Helper()
		w.checkAnswer(w.weir(who, "submit", "--pool", "linux", "--image", image, "--", "true"), code, says...)
		w.checkAnswer(w.weir(who, "submit", "--pool", "linux", "--obuilder", spec), code, says...)
	}
	loggedIn, flags := []string{"env", "DOCKER_CONFIG=" + dir}, []string{"--allow-sandbox", "--allow-obuilder", "--obuilder-min-free", "0"}
	forAll := w.startWorker(loggedIn, "linux", "w1", workerCap, 1, append(flags, "--registry-logins-for", "*")...)
	check(bob, 0)
	w.Must(forAll.Stop())

	forNone := w.startWorker(loggedIn, "linux", "w1", workerCap, 1, flags...)
	check(bob, 1, "registry-logins-for") // although the image is stored
	w.checkAnswer(w.weir(w.AdminFile, "worker", "show", "linux", "w1"), 0, "not lent", "the login for 127.0.0.1")
	w.Must(forNone.Stop())

	w.startWorker(loggedIn, "linux", "w1", workerCap, 1, append(flags, "--registry-logins-for", "ann")...)
	check(bob, 1, "registry-logins-for") // although the image is stored
	check(ann, 0)
	check(bob, 1, "registry-logins-for")
}
