//go:build linux

package packages

import (
	"strings"
	"testing"
)

const submitToLinux = "weir submit --connect weir-cluster/ci.cap --pool linux "

// Under weir's own unit, jobs survive a clean-up of /tmp, get the machine's shared paths, and survive its shutdown.
func TestWorkerUnderItsUnit(t *testing.T) {
	t.Parallel()
	c := bootPlainMachines(t, buildReleases(t, false), "n1", "w1")
	c.own.run(sshCommand + "admin@n1 --worker admin@w1 --profile local --teams=false")
	checkEmptiedTmp(c.own, c.named["w1"])
	checkSharedPaths(c.own, c.named["w1"])
	checkFailureInShutdown(c.own, c.named["w1"])
}

func checkEmptiedTmp(own, worker *machine) {
	const emptyTmp = "rm -rf /tmp/* /var/tmp/*"
	const useTmp = submitToLinux + "--network private -- sh -c 'echo built >/tmp/out && cat /tmp/out'"
	pids := worker.run(showPIDs)
	worker.run(emptyTmp)
	own.expect(useTmp, 0, "built\n")
	worker.expect(showPIDs, 0, pids)
}

func checkSharedPaths(own, worker *machine) {
	worker.run(`touch /tmp/unshared /var/tmp/lock
		echo 'shared-path: [/tmp/.X11-unix, /var/tmp/lock]' >>/etc/weir/worker.yaml; systemctl restart weir-worker`)
	own.expect(submitToLinux+"-- true", 0, "--shared-path /tmp/.X11-unix is not shared: no such file")
	worker.await("journalctl --unit weir-worker | grep 'X11-unix is not shared'")

	worker.run("mkdir -m 1777 /tmp/.X11-unix; systemd-run --quiet flock /var/tmp/lock sleep infinity")
	worker.await("! flock -n /var/tmp/lock true")
	const script = "touch /tmp/.X11-unix/made; [ ! -e /tmp/unshared ]; ! flock -n /var/tmp/lock true"
	for _, network := range []string{"host", "private"} {
		own.expect(submitToLinux+"--network "+network+" -- sh -ec '"+script+"'", 0, "Job succeeded")
		worker.run("rm /tmp/.X11-unix/made; ! findmnt /tmp/.X11-unix")
	}

	// An upgrade keeps the units in /etc, which had this line up to release 0.12.0.
	writeDropIn(worker, "weir-worker", "PrivateTmp=yes")
	worker.run("systemctl restart weir-worker")
	worker.await("journalctl --unit weir-worker | grep 'has PrivateTmp, so no job can start'")
	own.expect(submitToLinux+"-- true", 0, "/var/tmp/lock is not shared: the worker's unit has PrivateTmp")
	writeDropIn(worker, "weir-worker", "")
	worker.run("systemctl restart weir-worker")
}

func checkFailureInShutdown(own, worker *machine) {
	failWhileStopping := func(stop, want string) {
		const script = "cd /tmp/.X11-unix; touch began; until [ -e go ]; do sleep 0.1; done; exit 3"
		worker.run("rm -f /tmp/.X11-unix/*")
		job := strings.TrimSpace(own.run(submitToLinux + "--detach -- sh -c '" + script + "' 2>submit.log"))
		worker.await("[ -e /tmp/.X11-unix/began ]")
		worker.try("systemctl --no-block " + stop + "; touch /tmp/.X11-unix/go") // The machine may end before this shell.
		own.await("weir job show " + job + " -o json=v2" + asAdmin + " | grep -i " + want)
	}
	failWhileStopping("restart weir-worker", "settled")
	own.run("! weir jobs -o json=v2" + asAdmin + " | grep -i shut")
	failWhileStopping("start exit.target", "'machine is shutting down'")
}
