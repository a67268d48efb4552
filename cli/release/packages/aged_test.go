//go:build linux

package packages

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

// asTeam makes a command run as the client team, whose jobs from before the upgrade the test
// checks. The client ci runs the load and the shell.
const asTeam = " --connect " + homeDir + "/team.cap"

var (
	agedNodes   = []string{"n1", "n2", "n3"}
	agedWorkers = []string{"n2", "n3", "w1", "w2"}
)

// agedCluster is a cluster of the last release with the jobs, caches and workspaces that a team has
// accumulated in it.
type agedCluster struct {
	*oldCluster
	jobs               []string
	builtJob, keptJob  string            // builtJob has an upload and artifacts; keptJob failed and its directory is kept
	records, contents  string            // the jobs' records and contents, as the last release returned them
	cacheSum           string            // checksum of the files in the team's caches
	outputsByWorkspace map[string]string // the checksum of a file that only the worker has
}

// The last release sets up a cluster, which accumulates jobs and files. The cluster is then upgraded
// under load with an open shell, and is downgraded by following the manual.
func TestSetupUpgradeOfAgedCluster(t *testing.T) {
	testenv.ReleaseOnly(t)
	c := &agedCluster{oldCluster: bootPlainMachines(t, buildReleases(t, true), "n1", "n2", "n3", "w1", "w2")}
	c.growAndAge()

	c.upgradeAroundShell()
	c.checkOldJobs()
	c.checkOldCaches()
	c.checkOldWorkspaces()
	c.own.expect("weir exec --job "+c.keptJob+asTeam+" -- cat evidence", 0, "found")
	c.own.run("weir snapshot inspect aged.snap")
	c.checkAgentsStoreSnapshots(agedNodes...)

	lostJob := c.submitAsTeam("-- true")
	c.goBackByManual(agedNodes, func(node *machine) {
		c.own.copyTo(node, "../packages/"+oldPackage)
		node.run("dpkg --install " + oldPackage)
	})
	c.checkIsBack(lostJob)
	c.checkAgentsStoreSnapshots(agedNodes...)
}

// growAndAge sets up the cluster and fills it with history. It starts with one node and adds the
// others, so that the downgrade needs all steps of the manual. Node n3 has a cluster address that
// differs from its ssh address.
func (c *agedCluster) growAndAge() {
	c.own.expect(oldProgram+" setup ssh --profile local admin@n1 --worker admin@w1 --worker admin@w2 --package "+oldPackage, 0, "The cluster works")
	c.own.run(oldProgram + " client add team --file team.cap" + asAdmin)
	c.runTeamJobs()
	c.own.expect(oldProgram+" setup ssh admin@n2 admin@n3=203.0.113.4 --worker admin@n2 --worker admin@n3", 0, "The cluster works")
	for _, name := range agedWorkers {
		// The workers use this machine's disk, and would prune their workspaces if it is nearly
		// full.
		c.named[name].run("echo 'obuilder-min-free: 0' >>/etc/weir/worker.yaml; systemctl restart weir-worker")
		c.named[name].await("weir health")
	}
	c.fillCachesAndWorkspaces()

	c.own.run(`for i in $(seq 20); do
			` + oldProgram +
		` worker --connect weir-cluster/worker.cap --name gone$i --state-dir /var/lib/gone$i --allow-command --job-user nobody --metrics-listen '' --exit-when-idle 1s >>gone.log 2>&1 &
		done; wait`)
	c.own.expect(oldProgram+" worker list linux"+asAdmin+" | grep -c gone || cat gone.log", 0, "20\n")
	c.giveCertificate("n2", "2000h")
	for _, name := range agedNodes {
		// Restart the nodes, because a leader that has never heard from a worker treats it as long
		// gone.
		c.own.run(oldProgram + " raft may-stop " + name + " --wait 2m" + asAdmin)
		c.named[name].run("echo 'snapshot-entries: 64' >>/etc/weir/node.yaml; systemctl restart weir-server")
	}
	// wait until the leader no longer expects these workers
	c.own.await("[ $(" + oldProgram + " worker list linux" + asAdmin + " | grep -c 'gone.* disconnected') = 20 ]")
	c.named["n1"].await("ls /var/lib/weir/snapshots/*/")
	c.own.run(oldProgram + " snapshot save aged.snap" + asAdmin)
	c.records, c.contents = c.readRecords(), c.readContents(oldProgram)
}

// submitAsTeam has the old client submit a job, and waits for its end.
func (c *agedCluster) submitAsTeam(arguments string) (job string) {
	job = strings.TrimSpace(c.own.run(oldProgram + " submit --pool linux --detach 2>/dev/null" + asTeam + " " + arguments))
	c.own.run(oldProgram + " job wait " + job + asTeam + " || [ $? = 1 ]")
	return job
}

func (c *agedCluster) runTeamJobs() {
	c.own.run("mkdir source; head -c 3000000 /dev/urandom >source/data; echo hidden >secret")
	c.builtJob = c.submitAsTeam("--upload source --name build --ref main --artifact out -- sh -c 'mkdir out; cp data out; ln -s data out/link; sha256sum data'")
	c.keptJob = c.submitAsTeam("--keep-failed 1h --artifact evidence -- sh -c 'echo found | tee evidence; exit 3'")
	c.jobs = []string{
		c.builtJob, c.keptJob,
		c.submitAsTeam("-- seq 1000000"),
		c.submitAsTeam("-- true"),
		c.submitAsTeam("--secret s:secret -- sh -c 'wc -c <$WEIR_SECRETS/s'"),
		c.submitAsTeam("--retry-exit-codes 9 -- sh -c 'date +%N; exit 9'"),
		c.submitAsTeam("--timeout 1s -- sh -c 'echo slow; sleep 60'"),
	}
}

// withCaches is the start of a submit command that runs a script with one cache in the checkout and
// one outside it.
const withCaches = " submit --pool linux --upload source --cache build --cache '~/.cache' 2>/dev/null" + asTeam + " -- sh -ec "

const sumCaches = "cat build/object ~/.cache/module | sha256sum"

func (c *agedCluster) fillCachesAndWorkspaces() {
	said := c.own.run(oldProgram + withCaches + "'mkdir -p build ~/.cache; head -c 100000 /dev/urandom | tee build/object >~/.cache/module; " + sumCaches + "'")
	c.cacheSum = findChecksum(c.t, said)
	c.own.await("[ $(" + oldProgram + " cache list" + asTeam + " | grep -c -e build -e .cache) = 2 ]")

	c.outputsByWorkspace = map[string]string{}
	for _, worker := range []string{"n3", "w1"} {
		dir := "project-" + worker
		c.own.run("git init --quiet " + dir + "; echo output >" + dir + "/.gitignore")
		c.useOnlyWorker(worker, func() {
			said := c.own.run(
				"cd " + dir + "; " + oldProgram + " exec --pool linux" + asTeam +
					" -- sh -c 'head -c 100000 /dev/urandom >output; sha256sum output'")
			c.outputsByWorkspace[dir] = findChecksum(c.t, said)
		})
	}
}

func findChecksum(t *testing.T, said string) string {
	t.Helper()
	return findText(t, `[0-9a-f]{64}`, said)
}

func findText(t *testing.T, pattern, said string) string {
	t.Helper()
	found := regexp.MustCompile(pattern).FindString(said)
	if found == "" {
		t.Fatalf("nothing matches %s in:\n%s", pattern, said)
	}
	return found
}

// useOnlyWorker pauses the other workers while start runs.
func (c *agedCluster) useOnlyWorker(name string, start func()) {
	others := strings.Join(slices.DeleteFunc(slices.Clone(agedWorkers), func(w string) bool { return w == name }), " ")
	c.own.run(oldProgram + " worker pause linux " + others + asAdmin)
	start()
	c.own.run(oldProgram + " worker unpause linux " + others + asAdmin)
}

// readRecords returns the jobs' records as the old client prints them, which leaves out new fields.
// It removes the logs' holders, because logs may move between nodes.
func (c *agedCluster) readRecords() string {
	said := c.own.run("for job in " + strings.Join(c.jobs, " ") + "; do " + oldProgram + " job show $job -o json=v2" + asTeam + "; done")
	return regexp.MustCompile(`"holders": \[[^\]]*\],`).ReplaceAllString(said, "")
}

// readContents returns checksums of the jobs' logs, with and without times, and of their artifacts.
func (c *agedCluster) readContents(program string) string {
	return c.own.run(fmt.Sprintf(`rm -rf contents; mkdir contents; cd contents
		for job in %[1]s; do
			%[3]s logs $job %[4]s >$job.log 2>../errors || { cat ../errors; exit 1; }
			%[3]s logs $job --timestamps --attempt 1 %[4]s >$job.times 2>../errors || { cat ../errors; exit 1; }
		done
		for job in %[2]s; do %[3]s job download $job $job %[4]s >../errors 2>&1 || { cat ../errors; exit 1; }; done
		find . -type f | sort | xargs sha256sum; find . -mindepth 2 ! -type d -printf '%%p %%M %%l\n' | sort`,
		strings.Join(c.jobs, " "), c.builtJob+" "+c.keptJob, program, asTeam))
}

// upgradeAroundShell runs the manual's command while w1 has a long build and w2 a shell.
func (c *agedCluster) upgradeAroundShell() {
	c.useOnlyWorker("w2", func() { c.openShell(oldProgram) })
	c.own.run("echo 'note=remembered' >>shell.in")
	c.useOnlyWorker("w1", c.startLoad)
	upgrade := readManualCommand(c.t, "upgrade.md")
	c.own.run("(" + upgrade + " || echo exit $?; echo ended) >log 2>&1 &")
	c.awaitUpgradeSays("on w1: a build of client ci")
	c.awaitUpgradeSays("on w2: a shell of client ci")
	c.awaitUpgradeSays("worker linux/n2 .*is healthy")
	c.awaitUpgradeSays("worker linux/n3 .*is healthy")
	c.checkRuns("1.3.0", agedNodes...)
	c.checkRuns(oldVersion, "w1", "w2")

	c.endLongBuild()
	c.awaitUpgradeSays("worker linux/w1 .*is healthy")
	c.checkRuns(oldVersion, "w2")
	c.own.run("echo 'echo $note; echo done >work; exit' >>shell.in")
	c.own.await("grep -x remembered shell.log; grep -x 'exit 0' shell.log; grep -x done tree/work")
	c.awaitUpgradeSays("^ended")
	c.checkRuns("1.3.0", "w1", "w2")
	c.checkLoad()

	said := c.own.run("cat log")
	c.t.Log(said)
	checkSays(c.t, said, "20 workers of pool linux, long disconnected", "node n2 uses a new certificate", "saved weir-cluster/snapshots/before-1.3.0_",
		"a shell of client ci", "old, time limit 1h00m", "weir job cancel", "exit 7")
	if strings.Contains(said, "logging in to gone") {
		c.t.Error("it has tried ssh for a worker that is gone")
	}
	c.own.run(findText(c.t, "weir worker forget [^`]*", said))
	c.own.expect(upgrade, 0, "The cluster runs 1.3.0: 3 nodes and 4 workers")
}

// awaitUpgradeSays waits for a line of the upgrade, and fails at once if that has ended without it.
func (c *agedCluster) awaitUpgradeSays(pattern string) {
	c.t.Helper()
	c.own.run("timeout 300 sh -c \"until grep -q -e '" + pattern + "' -e ^ended log; do sleep 0.2; done\" || :; cat log; grep '" + pattern + "' log")
}

func (c *agedCluster) checkOldJobs() {
	c.t.Helper()
	if now := c.readRecords(); now != c.records {
		c.t.Errorf("the jobs have changed from\n%s\nto\n%s", c.records, now)
	}
	for _, program := range []string{oldProgram, "weir"} {
		if now := c.readContents(program); now != c.contents {
			c.t.Errorf("for %s, the logs and artifacts have changed from\n%s\nto\n%s", program, c.contents, now)
		}
	}
	sum := findChecksum(c.t, c.own.run("sha256sum source/data"))
	c.own.expect("weir submit --pool linux --input "+c.builtJob+asTeam+" -- sha256sum out/link", 0, sum)
}

// checkOldCaches checks the caches from before the upgrade on every worker, including workers that
// must fetch them from the nodes.
func (c *agedCluster) checkOldCaches() {
	c.t.Helper()
	for _, worker := range agedWorkers {
		c.useOnlyWorker(worker, func() { c.own.expect("weir"+withCaches+"'"+sumCaches+"'", 0, c.cacheSum) })
	}
}

// checkOldWorkspaces checks that the workspaces from before the upgrade still have their files. It
// pauses no worker, so the cluster must also remember which worker has each workspace.
func (c *agedCluster) checkOldWorkspaces() {
	c.t.Helper()
	for dir, sum := range c.outputsByWorkspace {
		for _, program := range []string{oldProgram, "weir"} {
			c.own.expect("cd "+dir+"; "+program+" exec --pool linux"+asTeam+" -- sha256sum output", 0, sum)
		}
	}
}

// checkAgentsStoreSnapshots restarts the agents without their snapshots, so that each stores one at once.
func (c *oldCluster) checkAgentsStoreSnapshots(nodes ...string) {
	c.t.Helper()
	for _, name := range nodes {
		c.named[name].run("systemctl is-active weir-backup; systemctl stop weir-backup; rm -f /var/lib/weir-backups/*; systemctl start weir-backup")
		c.named[name].await("weir snapshot inspect /var/lib/weir-backups/*.snap")
	}
}

// checkIsBack checks what the manual promises after a downgrade.
func (c *agedCluster) checkIsBack(lostJob string) {
	c.own.await("[ $(weir worker list linux" + asAdmin + " | grep -c ' ready') = 4 ]")
	c.checkRuns(oldVersion, agedNodes...)
	c.checkRuns("1.3.0", "w1", "w2")
	c.own.expect("weir job show "+lostJob+asTeam, 4, lostJob)
	// the restored snapshot still lists the long build and the shell
	c.own.await("! weir jobs --client ci" + asAdmin + " | grep -e running -e queued")

	for _, name := range agedNodes {
		// waits until the other nodes have all logs and files
		c.own.run("weir raft may-stop " + name + " --wait 2m" + asAdmin)
	}
	c.checkOldJobs()
	c.checkOldCaches()
	c.checkOldWorkspaces()
	if job, _ := strconv.Atoi(c.submitAsTeam("-- true")); job < 1_000_000 {
		c.t.Errorf("a new job has the id %d, which a lost one may have had", job)
	}
}
