//go:build linux

package processtest

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/network/freeport"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/mtls"
)

// TestManual follows the operator's manual on an old cluster, and runs each of its weir commands. After every
// procedure, the cluster still has its old jobs and builds new ones. Other tests check the same tasks in depth, and under load.
func TestManual(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	t.Parallel()
	for _, store := range []string{"bolt", "wal"} {
		t.Run(store, func(t *testing.T) {
			if store == "wal" {
				testenv.ReleaseOnly(t)
			}
			t.Parallel()
			followManual(startOldCluster(t, store))
		})
	}
}

func followManual(r *runbook) {
	// Forget the commands run so far. The previous release ran them, so they do not count as
	// tested.
	r.typed = map[string]bool{}
	r.startLinuxWorker()
	for _, procedure := range []func(){
		r.runReadOnlyCommands, r.maintainWorker, r.replaceAdminCapability, r.rotateGossipKey, r.usesBalancerAndSync,
		r.backUp, r.restoreAndUndo, r.restoreWithTemporaryCapability, r.resetDamagedNode, r.recoverLostMajority, r.moveAllNodes,
		func() { r.replaceNode(r.Nodes[0]) }, r.changeNodes, r.shutOutStolenKey, r.setZonesAndBucket, r.restoreIntoNewNodes,
	} {
		procedure()
		r.checkNothingLost()
		r.runBuild()
	}
	r.runWaitingJobs()
	r.run("weir worker pause linux w1", "paused 1 worker")
	r.Must(r.linuxWorker.Stop())
	r.run("weir worker forget linux w1", "removed worker w1")
	r.checkAllTyped("weir admin init", "weir cap refresh", "weir logs", "weir pool create --worker-cap", "weir pool pause",
		"weir raft may-stop", "weir server reset", "weir snapshot agent", "weir tls cert create")
}

func (r *runbook) startLinuxWorker() {
	r.linuxWorker = r.worker("linux", "w1", r.Path("worker.cap"), 1, "--update-command", "/bin/true")
}

func (r *runbook) maintainWorker() {
	r.run("weir pool create --worker-cap spare.cap spare", "spare.cap")
	r.run("weir worker drain linux w1 --reason maintenance", "")
	r.run("weir worker unpause linux w1", "")
	r.run("weir pool set linux --hold-back on", "")
	r.run("weir pool set linux --reserve-memory on", "")
	r.run("weir worker update linux", "w1 is back")
}

func (r *runbook) replaceAdminCapability() {
	r.run("weir admin init --tls-dir tls/n1 --node n1.example.org:7000 --again --file second.cap", "second.cap")
	r.run("weir cap list --connect second.cap", "admin")
}

// issueCertificate creates the certificate of node i and copies it to the node's TLS directory.
func (r *runbook) issueCertificate(i int) {
	n := r.Nodes[i]
	r.here[n.Name+".example.org"] = r.Hosts[i]
	r.run(fmt.Sprintf("weir tls cert create --name %s --host %[1]s.example.org", n.Name), "wrote")
	r.Must(os.MkdirAll(n.TLSDir(), 0o700))
	r.Must(exec.Command("cp", "-a", r.Path("tls/"+n.Name)+"/.", n.TLSDir()).Run())
}

func (r *runbook) runBuild() {
	r.t.Helper()
	r.run("weir submit --connect ci.cap --pool linux -- echo built", "built\n")
}

// allReady waits until all nodes in r.Nodes are ready and are voters.
func (r *runbook) allReady() {
	r.t.Helper()
	var names []string
	for _, n := range r.Nodes {
		names = append(names, n.Name)
		r.WaitUntil(n.Name+" to be ready", func() bool { return r.NodeStatus(n).GetReady() })
	}
	r.untilMembers(strings.Join(names, " "))
}

// runReadOnlyCommands runs the commands of docs/operate/status.md, docs/operate/sizing.md and docs/operate/alerts.md that change nothing.
func (r *runbook) runReadOnlyCommands() {
	r.run("weir status", "CERT ENDS")
	monitor := r.startCommand("weir monitor -f")
	r.WaitUntil("a line of a node's log", func() bool { return monitor.out.Contains("n1") })
	monitor.signal(syscall.SIGINT)
	r.run("weir monitor n1 --level warn", "")
	r.run("weir debug", ".tar.gz")
	r.run("weir worker list", "w1")
	r.run("weir worker list linux", "w1")
	r.run("weir worker show linux w1", "ready")
	r.run("weir pool show linux", "w1")
	r.run("weir job show 1", "succeeded")
	r.run("weir job explain 1", "job 1")
	r.run("weir jobs --stale --node n1.example.org:7000", "succeeded")
	r.run("weir logs -f 1 --stale --node n1.example.org:7000", "built\n")
	events := r.startCommand("weir events -f --node n1.example.org:7000")
	r.WaitUntil("an event", func() bool { r.runBuild(); return events.out.Contains("job-ended") })
	events.signal(syscall.SIGINT)
	// Exit code 1 is allowed: it means that this machine cannot run such jobs.
	if a := r.startCommand("weir worker check command").wait(); a.Code > 1 || !strings.Contains(a.Out, "command") {
		r.t.Errorf("weir worker check: %+v", a)
	}
	r.WaitUntil("the time to be right already", func() bool {
		return strings.Contains(r.startCommand("weir raft set-time").wait().Err, "needs no correction")
	})
}

func (r *runbook) rotateGossipKey() {
	lastWord := func(text string) string { return strings.TrimSpace(text[strings.LastIndex(text, " "):]) }
	r.here["NEW-ID"] = lastWord(r.run("weir gossip keys add new.key", "next: weir gossip keys use"))
	r.here["OLD-ID"] = lastWord(r.run("weir gossip keys use NEW-ID", "next: weir gossip keys remove"))
	r.run("weir gossip keys remove OLD-ID", "removed")
	r.run("weir gossip keys list", r.here["NEW-ID"])
	r.Must(os.Remove(r.Path("new.key")))
}

func (r *runbook) backUp() {
	r.here["/mnt/backups/weir"] = r.t.TempDir()
	r.run("weir cap create backup --file backup.cap", "backup.cap")
	r.checkRefused(r.weir(r.Path("backup.cap"), "jobs"), 4, "not allowed with a backup capability")
	r.runBackupAgent("weir snapshot agent --connect backup.cap --to /mnt/backups/weir", r.here["/mnt/backups/weir"])
	const toS3 = "weir snapshot agent --connect backup.cap --to s3://backups/weir --s3-endpoint https://s3.example.org"
	// Mark the commands as covered here. If the subtest cannot run them, the subtest is reported as
	// skipped.
	const saveToS3, listS3 = "weir snapshot save s3://backups/weir/now.snap", "weir snapshot inspect s3://backups/weir"
	r.typed[toS3], r.typed[saveToS3], r.typed[listS3] = true, true, true
	r.t.Run("s3", func(t *testing.T) {
		own := *r
		own.world = r.forSubtest(t)
		bucket := own.startS3()
		own.runBackupAgent(toS3, filepath.Join(bucket, "weir"))
		own.env = append(own.env, "AWS_ENDPOINT_URL_S3="+own.here["https://s3.example.org"])
		own.run(saveToS3, "saved")
		own.checkRefused(own.startCommand(saveToS3).wait(), 2, "replaces no object")
		own.run(listS3, "now.snap")
		own.run(listS3+"/now.snap", "is whole")
	})
	r.WaitUntil("a snapshot on standard output", func() bool {
		a := r.startCommand("weir snapshot save -").wait()
		r.Must(os.WriteFile(r.Path("piped.snap"), []byte(a.Out), 0o600))
		return a.Code == 0
	})
	r.run("weir snapshot inspect piped.snap", "is whole")
	r.run("weir snapshot save weir.snap", "saved")
	r.run("weir snapshot inspect weir.snap", "is whole")
}

// runBackupAgent runs an agent until there is a snapshot in a directory.
func (r runbook) runBackupAgent(line, dir string) {
	metrics, err := freeport.Find("127.0.0.1")
	r.Must(err)
	r.env = slices.Concat(r.env, []string{"WEIR_METRICS_LISTEN=" + metrics})
	agent := r.startCommand(line)
	var files []string
	r.WaitUntil("a snapshot in "+dir, func() bool {
		if agent.hasExited() {
			r.t.Fatalf("%s: %s", line, agent.err)
		}
		// After a failure, for example during an election, the agent retries only after a minute.
		// Restart it instead of waiting.
		if agent.err.Contains("trying again") {
			agent.signal(syscall.SIGTERM)
			r.t.Log(agent.wait().Err)
			agent = r.startCommand(line)
		}
		files, _ = filepath.Glob(filepath.Join(dir, "weir-*.snap"))
		return len(files) > 0
	})
	agent.signal(syscall.SIGTERM)
	r.checkSucceeded(agent.wait())
	r.ok("", "snapshot", "inspect", files[0])
}

// startS3 runs versitygw on loopback, and returns the directory of its bucket.
func (r *runbook) startS3() (bucket string) {
	cache, _ := os.UserCacheDir()
	programs, _ := filepath.Glob(filepath.Join(cache, "weir", "versitygw-*", "versitygw")) // installed by .ci/s3
	if len(programs) == 0 {
		testenv.Missing(r.t, "an S3 server: run make test-deps")
	}
	bucket = filepath.Join(r.t.TempDir(), "backups")
	address, err := freeport.Find("127.0.0.1")
	r.Must(errors.Join(err, os.Mkdir(bucket, 0o700)))
	server := exec.Command(programs[0], "--quiet", "--port", address, "--cert", r.Path("tls/n1/node.pem"), "--key", r.Path("tls/n1/node-key.pem"),
		"posix", "--sidecar", r.t.TempDir(), filepath.Dir(bucket))
	server.Env = []string{"ROOT_ACCESS_KEY=weir", "ROOT_SECRET_KEY=right"}
	r.launch(server, "")
	r.WaitUntil("the S3 server", func() bool {
		conn, err := net.Dial("tcp", address)
		return err == nil && conn.Close() == nil
	})
	r.here["https://s3.example.org"] = "https://" + address
	r.env = []string{"AWS_ACCESS_KEY_ID=weir", "AWS_SECRET_ACCESS_KEY=right", "AWS_SESSION_TOKEN=", "AWS_REGION=", "SSL_CERT_FILE=" + r.Path("tls/ca.pem")}
	return bucket
}

// replaceNode starts a node again with an empty data directory.
func (r *runbook) replaceNode(n *local.Node) {
	r.run("weir raft may-stop "+n.Name+" --wait 10m", "may be stopped")
	r.Must(n.Process.Stop())
	r.Must(os.RemoveAll(n.DataDir()))
	r.RestartNode(n)
	r.allReady()
	for _, other := range r.Nodes {
		r.run("weir raft may-stop "+other.Name+" --wait 10m", "may be stopped")
	}
}

// moveAllNodes gives all nodes new addresses at once.
func (r *runbook) moveAllNodes() {
	r.Must(r.linuxWorker.Stop())
	r.stopNodes()
	for i, n := range r.Nodes {
		var err error
		n.Address, err = freeport.Find(r.Hosts[i])
		r.Must(err)
	}
	for i := range r.Nodes {
		r.Must(r.StartNode(i))
	}
	r.here["n1.example.org:7000"], r.here["n1.new.example.org:7000"] = r.Nodes[0].Address, r.Nodes[0].Address
	for _, file := range capabilityFiles {
		r.WaitUntil(file+" to name the new addresses", func() bool {
			r.run("weir cap refresh "+file+" --node n1.new.example.org:7000", file)
			c, err := capability.Load(r.Path(file))
			r.Must(err)
			return slices.Equal(slices.Sorted(slices.Values(c.Addrs())), r.Addresses())
		})
	}
	r.reloadAdmin()
	r.allReady()
	r.startLinuxWorker()
}

// changeNodes goes from three nodes to five, and removes one.
func (r *runbook) changeNodes() {
	for i := 3; i < 5; i++ {
		name := fmt.Sprint("n", i+1)
		ports, err := local.FreePorts(r.Hosts[i], 2)
		r.Must(err)
		r.Nodes = append(r.Nodes, &local.Node{Name: name, Address: ports[0], HTTP: ports[1], Dir: r.Path(name)})
		r.NodeFlags[name] = append(r.NodeFlags[name], "--bootstrap-expect", "0")
		r.issueCertificate(i)
		r.Must(r.StartNode(i))
	}
	r.untilMembers("n1 n2 n3 n4 n5")
	n5 := r.Nodes[4]
	r.run("weir cap refresh admin.cap ci.cap worker.cap", n5.Address)
	r.run("weir raft may-stop n2 --wait 10m", "yes, n2 may be stopped")
	r.run("weir raft may-stop n2 --votes-only --wait 10m", "build logs were not counted")
	r.WaitUntil("the older logs to be on three of the five nodes", func() bool {
		return strings.Contains(r.run("weir raft autopilot health", "The cluster"), "survives the loss of 2 voters")
	})
	r.run("weir raft autopilot set --leader-zone fra", "no node is in zone")
	r.here["weir-cluster/admin.cap"] = r.AdminFile
	r.run("weir raft autopilot set --leader-zone fra,ams --connect weir-cluster/admin.cap", "no node is in zone")
	r.run("weir raft autopilot get", "fra,ams")
	r.run("weir raft demote n2", "n2 has no vote")
	r.run("weir raft promote n2", "n2 votes")
	r.removeNode("weir raft remove n5", n5)
	r.killNode(n5)
}

// removeNode repeats the removal command until n is no longer a member. It checks the member list
// and not the exit code, because repeating a removal whose response was lost fails.
func (r *runbook) removeNode(line string, n *local.Node) {
	r.WaitUntil(line, func() bool {
		r.startCommand(line).wait()
		return !strings.Contains(r.run("weir raft list", "n1"), n.Address)
	})
	r.Must(os.RemoveAll(r.Path("tls/" + n.Name)))
}

// setZonesAndBucket changes the configuration of one node after the other: its zone, its profile, and where new files go.
func (r *runbook) setZonesAndBucket() {
	bucket := r.startS3()
	for _, n := range r.Nodes {
		r.NodesBy[n.Name] = append([]string{"env"}, r.env...)
		r.NodeFlags[n.Name] = append(r.NodeFlags[n.Name], "--zone", "zone-"+n.Name, "--profile", "wan",
			"--files-bucket", "s3://backups/files", "--s3-endpoint", r.here["https://s3.example.org"])
		r.run("weir raft may-stop "+n.Name+" --votes-only --wait 10m", "build logs were not counted")
		r.Must(n.Process.Stop())
		r.RestartNode(n)
	}
	r.run("weir raft autopilot set --leader-zone zone-n3", "zone-n3")
	r.WaitUntil("n3 to lead", func() bool { leader, _ := r.FindLeader(); return leader.Name == "n3" })
	r.ok(r.Path("ci.cap"), "submit", "--pool", "linux", "--artifact", "out", "--", "sh", "-c", "echo new >out")
	if objects, _ := filepath.Glob(filepath.Join(bucket, "files", "*", "[^.]*")); len(objects) == 0 {
		r.t.Error("the new artifact is not in the bucket")
	}
}

// capabilityFiles are the capabilities that the operator refreshes.
var capabilityFiles = []string{"admin.cap", "ci.cap", "worker.cap", "queue.cap"}

// shutOutStolenKey follows the manual's procedure for a stolen node key, with n2 as the victim.
func (r *runbook) shutOutStolenKey() {
	r.killNode(r.Nodes[1])
	r.run("weir tls cert revoke tls/n2/node.pem", "certificate")
	r.copyCA()
	r.removeNode("weir raft remove n2 --force", r.Nodes[1])
	r.rotateCA()
	r.Nodes = slices.DeleteFunc(r.Nodes, func(n *local.Node) bool { return n.Process == nil })
	r.run("weir audit", "member.remove")
	r.run("weir cap list", "admin")
}

func (r *runbook) copyCA() {
	for _, n := range r.Nodes {
		r.Must(mtls.CopyTrust(r.Path("tls/ca.pem"), filepath.Join(n.TLSDir(), "ca.pem")))
	}
}

func (r *runbook) rotateCA() {
	refresh := func(says string) {
		for _, file := range capabilityFiles {
			r.run("weir cap refresh "+file, says)
		}
		if r.linuxWorker != nil {
			r.Must(r.linuxWorker.Signal(syscall.SIGHUP))
		}
	}
	r.run("weir tls ca rotate", "has the new CA")
	r.copyCA()
	refresh("trusts 2 CAs")
	for i, n := range r.Nodes {
		if n.Process != nil {
			r.issueCertificate(i)
		}
	}
	r.run("weir tls ca retire", "only the new CA")
	r.copyCA()
	refresh("trusts 1 CA")
	r.reloadAdmin()
}
