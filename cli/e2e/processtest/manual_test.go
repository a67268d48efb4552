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
	"github.com/weirbuild/weir/internal/freeport"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/gossipkey"
	"github.com/weirbuild/weir/proto/mtls"
)

// TestManual runs every weir command of the operator's manual, on one cluster. Other tests check
// the same tasks in depth, and under load.
func TestManual(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	t.Parallel()
	r := startManual(t)
	r.run("weir pool create --worker-cap worker.cap linux", "worker.cap")
	r.createClient("ci")
	worker := r.worker("linux", "w1", r.path("worker.cap"), 1, "--update-command", "/bin/true")
	r.runBuild()
	r.runReadOnlyCommands()
	r.run("weir worker update linux", "w1 is back")
	r.rotateGossipKey()
	r.usesBalancerAndSync()
	r.backUp()
	r.restoreBackup()
	r.repairNodes()
	r.changeNodes()
	r.rotateCA(worker)
	r.runBuild()
	r.run("weir worker pause linux w1", "paused 1 worker")
	r.must(worker.Stop())
	r.run("weir worker forget linux w1", "removed worker w1")
	r.checkAllTyped("weir admin init", "weir cap refresh", "weir logs", "weir pool create --worker-cap", "weir raft may-stop", "weir server reset",
		"weir snapshot agent", "weir tls cert create")
}

// startManual starts three nodes that gossip, with their CA in the directory tls.
func startManual(t *testing.T) *runbook {
	dir := publicDir(t)
	key := filepath.Join(dir, "tls", "gossip.key")
	gossip, err := freeport.Find("127.0.0.1")
	if err := errors.Join(err, os.Mkdir(filepath.Dir(key), 0o700), gossipkey.Create(key)); err != nil {
		t.Fatal(err)
	}
	c := local.Config{Dir: dir, Profile: "default", NodeFlags: map[string][]string{}}
	for i := range 5 {
		host := fmt.Sprint("127.0.0.", i+1)
		c.Hosts = append(c.Hosts, host)
		c.NodeFlags[fmt.Sprint("n", i+1)] = []string{"--gossip-key-file", key, "--gossip-listen", strings.Replace(gossip, "127.0.0.1", host, 1)}
	}
	r := newRunbook(start(t, c))
	r.must(r.cluster.CA.Save(r.path("tls/ca.pem"), r.path("tls/ca-key.pem")))
	for i := range r.cluster.Nodes {
		r.issueCertificate(i)
	}
	r.here["n1.example.org:7000"] = r.cluster.Nodes[0].Address
	r.run("weir admin init --tls-dir tls/n1 --node n1.example.org:7000 --again --file second.cap", "second.cap")
	r.run("weir raft autopilot set --stable-after 1s", "1s")
	return r
}

// issueCertificate creates a node's certificate and copies it.
func (r *runbook) issueCertificate(i int) {
	n := r.cluster.Nodes[i]
	r.here[n.Name+".example.org"] = r.cluster.Hosts[i]
	r.run(fmt.Sprintf("weir tls cert create --name %s --host %[1]s.example.org", n.Name), "wrote")
	r.must(os.MkdirAll(n.TLSDir(), 0o700))
	r.must(exec.Command("cp", "-a", r.path("tls/"+n.Name)+"/.", n.TLSDir()).Run())
}

func (r *runbook) runBuild() {
	r.t.Helper()
	r.run("weir submit --connect ci.cap --pool linux -- echo built", "built\n")
}

// allReady waits until these nodes vote and are ready.
func (r *runbook) allReady() {
	r.t.Helper()
	var names []string
	for _, n := range r.cluster.Nodes {
		names = append(names, n.Name)
		r.waitUntil(n.Name+" to be ready", func() bool { return r.status(n).GetReady() })
	}
	r.untilMembers(strings.Join(names, " "))
}

// runReadOnlyCommands runs the commands of docs/operate/status.md, docs/operate/stale-reads.md and docs/operate/alerts.md that change nothing.
func (r *runbook) runReadOnlyCommands() {
	r.run("weir status", "CERT ENDS")
	monitor := r.startCommand("weir monitor -f")
	r.waitUntil("a line of a node's log", func() bool { return monitor.out.has("n1") })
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
	r.waitUntil("an event", func() bool { r.runBuild(); return events.out.has("job-ended") })
	events.signal(syscall.SIGINT)
	if a := r.startCommand("weir worker check command").wait(); a.code > 1 || !strings.Contains(a.out, "command") { // 1: not on this machine
		r.t.Errorf("weir worker check: %+v", a)
	}
	r.waitUntil("the time to be right already", func() bool {
		return strings.Contains(r.startCommand("weir raft set-time").wait().err, "needs no correction")
	})
}

func (r *runbook) rotateGossipKey() {
	lastWord := func(text string) string { return strings.TrimSpace(text[strings.LastIndex(text, " "):]) }
	r.here["NEW-ID"] = lastWord(r.run("weir gossip keys add new.key", "next: weir gossip keys use"))
	r.here["OLD-ID"] = lastWord(r.run("weir gossip keys use NEW-ID", "next: weir gossip keys remove"))
	r.run("weir gossip keys remove OLD-ID", "removed")
	r.run("weir gossip keys list", r.here["NEW-ID"])
}

func (r *runbook) backUp() {
	r.here["/mnt/backups/weir"] = r.t.TempDir()
	r.run("weir cap create backup --file backup.cap", "backup.cap")
	r.checkRefused(r.weir(r.path("backup.cap"), "jobs"), 4, "not allowed with a backup capability")
	r.runBackupAgent("weir snapshot agent --connect backup.cap --to /mnt/backups/weir", r.here["/mnt/backups/weir"])
	const toS3 = "weir snapshot agent --connect backup.cap --to s3://backups/weir --s3-endpoint https://s3.example.org"
	r.typed[toS3] = true // or reported as skipped
	r.t.Run("s3", func(t *testing.T) {
		own := *r
		own.world = r.forSubtest(t)
		bucket := own.startS3()
		own.runBackupAgent(toS3, filepath.Join(bucket, "weir"))
	})
	r.waitUntil("a snapshot on standard output", func() bool {
		a := r.startCommand("weir snapshot save -").wait()
		r.must(os.WriteFile(r.path("piped.snap"), []byte(a.out), 0o600))
		return a.code == 0
	})
	r.run("weir snapshot inspect piped.snap", "is whole")
	r.run("weir snapshot save weir.snap", "saved")
	r.run("weir snapshot inspect weir.snap", "is whole")
}

// runBackupAgent runs an agent until there is a snapshot in a directory.
func (r runbook) runBackupAgent(line, dir string) {
	metrics, err := freeport.Find("127.0.0.1")
	r.must(err)
	r.env = slices.Concat(r.env, []string{"WEIR_METRICS_LISTEN=" + metrics})
	agent := r.startCommand(line)
	var files []string
	r.waitUntil("a snapshot in "+dir, func() bool {
		if agent.hasExited() {
			r.t.Fatalf("%s: %s", line, agent.err)
		}
		if agent.err.has("trying again") { // as after an election, but only in a minute
			agent.signal(syscall.SIGTERM)
			r.t.Log(agent.wait().err)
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
	programs, _ := filepath.Glob(filepath.Join(cache, "weir", "versitygw-*", "versitygw")) // from .ci/s3
	if len(programs) == 0 {
		testenv.Missing(r.t, "an S3 server: run make test-deps")
	}
	bucket = filepath.Join(r.t.TempDir(), "backups")
	address, err := freeport.Find("127.0.0.1")
	r.must(errors.Join(err, os.Mkdir(bucket, 0o700)))
	server := exec.Command(programs[0], "--quiet", "--port", address, "--cert", r.path("tls/n1/node.pem"), "--key", r.path("tls/n1/node-key.pem"),
		"posix", "--sidecar", r.t.TempDir(), filepath.Dir(bucket))
	server.Env = []string{"ROOT_ACCESS_KEY=weir", "ROOT_SECRET_KEY=right"}
	r.launch(server, "")
	r.waitUntil("the S3 server", func() bool {
		conn, err := net.Dial("tcp", address)
		return err == nil && conn.Close() == nil
	})
	r.here["https://s3.example.org"] = "https://" + address
	r.env = []string{"AWS_ACCESS_KEY_ID=weir", "AWS_SECRET_ACCESS_KEY=right", "AWS_SESSION_TOKEN=", "AWS_REGION=", "SSL_CERT_FILE=" + r.path("tls/ca.pem")}
	return bucket
}

// restoreBackup goes back to the snapshot, then puts it into new nodes, with the build logs of the old ones.
func (r *runbook) restoreBackup() {
	r.run("weir snapshot restore weir.snap", "restored the state")
	for _, n := range r.cluster.Nodes {
		r.killNode(n)
		old := n.DataDir() + ".old"
		r.must(errors.Join(os.Rename(n.DataDir(), old), os.Mkdir(n.DataDir(), 0o700)))
		r.must(exec.Command("cp", "-a", filepath.Join(old, "logs"), n.DataDir()).Run())
	}
	for i := range r.cluster.Nodes {
		r.must(r.cluster.StartNode(i))
	}
	r.run("weir snapshot restore weir.snap --other-cluster --tls-dir tls/n1 --node n1.example.org:7000", "restored the state")
	r.run("weir logs 1", "built\n")
	r.run("weir raft autopilot set --stable-after 1s", "1s")
	r.allReady()
}

// useNodeConfig makes the manual's configuration file that of a node.
func (r *runbook) useNodeConfig(n *local.Node) {
	file := filepath.Join(n.Dir, "node.yaml")
	others := slices.DeleteFunc(r.cluster.Addresses(), func(a string) bool { return a == n.Address })
	r.must(os.WriteFile(file, fmt.Appendf(nil, "name: %s\ndata-dir: %s\ntls-dir: %s\njoin:\n  - %s\n",
		n.Name, n.DataDir(), n.TLSDir(), strings.Join(others, "\n  - ")), 0o600))
	r.here["/etc/weir/node.yaml"] = file
}

// repairNodes recovers n1 and n2, and resets n3.
func (r *runbook) repairNodes() {
	nodes := r.cluster.Nodes
	r.run("weir job show 1 --stale --connect "+filepath.Base(r.capabilityFor(r.adminAt, nodes[0])), "succeeded") // n1 has the restored state
	r.killNode(nodes[1])
	r.createClient("later") // needs n1, whose log is then newer than that of n2
	r.killNode(nodes[0])
	r.killNode(nodes[2])
	r.useNodeConfig(nodes[0])
	r.run("weir server recover --config /etc/weir/node.yaml", "Nothing was changed")
	r.run("weir server recover --config /etc/weir/node.yaml --member n1 --dry-run", "Nothing was changed")
	r.run("weir server recover --config /etc/weir/node.yaml --member n1 --dry-run", "permanently:") // the other nodes' logs will be lost
	r.run("weir server recover --config /etc/weir/node.yaml", nodes[1].Address)                     // still a member
	r.run("weir server recover --config /etc/weir/node.yaml --member n1,n2", "n1 is now the only voter")
	r.must(r.cluster.StartNode(0))
	r.waitUntil("n1 to lead", func() bool { return r.status(nodes[0]).GetState() == "leader" })
	r.useNodeConfig(nodes[1])
	r.run("weir server recover --config /etc/weir/node.yaml --member n1,n2 --dry-run", "Nothing was changed")
	r.run("weir server recover --config /etc/weir/node.yaml --member n1,n2", "it joins n1")
	r.useNodeConfig(nodes[2])
	r.run("weir server reset --config /etc/weir/node.yaml", "the node is reset")
	r.must(errors.Join(r.cluster.StartNode(1), r.cluster.StartNode(2)))
	r.allReady()
}

// changeNodes goes from three nodes to five, and removes one.
func (r *runbook) changeNodes() {
	for i := 3; i < 5; i++ {
		name := fmt.Sprint("n", i+1)
		ports, err := local.FreePorts(r.cluster.Hosts[i], 2)
		r.must(err)
		r.cluster.Nodes = append(r.cluster.Nodes, &local.Node{Name: name, Address: ports[0], HTTP: ports[1], Dir: r.path(name)})
		r.cluster.NodeFlags[name] = append(r.cluster.NodeFlags[name], "--bootstrap-expect", "0")
		r.issueCertificate(i)
		r.must(r.cluster.StartNode(i))
	}
	r.untilMembers("n1 n2 n3 n4 n5")
	n5 := r.cluster.Nodes[4]
	r.run("weir cap refresh admin.cap ci.cap worker.cap", n5.Address)
	r.run("weir raft may-stop n2 --wait 10m", "yes, n2 may be stopped")
	r.run("weir raft may-stop n2 --votes-only --wait 10m", "build logs were not counted")
	r.run("weir raft autopilot health", "survives the loss of 2 voters")
	r.run("weir raft autopilot set --leader-zone fra", "no node is in zone")
	r.run("weir raft autopilot get", "fra")
	r.run("weir raft demote n2", "n2 has no vote")
	r.run("weir raft promote n2", "n2 votes")
	r.removeNode("weir raft remove n5", n5)
	r.killNode(n5)
	r.here["n1.new.example.org:7000"] = r.cluster.Nodes[0].Address
	r.run("weir cap refresh ci.cap --node n1.new.example.org:7000", "ci.cap now names")
}

// removeNode checks the member list, because a removal whose response was lost cannot be repeated.
func (r *runbook) removeNode(line string, n *local.Node) {
	r.waitUntil(line, func() bool {
		r.startCommand(line).wait()
		return !strings.Contains(r.run("weir raft list", "n1"), n.Address)
	})
	r.must(os.RemoveAll(r.path("tls/" + n.Name)))
}

// rotateCA takes the steps for a stolen key of n2.
func (r *runbook) rotateCA(worker *local.Process) {
	copyCA := func() {
		for _, n := range r.cluster.Nodes {
			r.must(mtls.CopyTrust(r.path("tls/ca.pem"), filepath.Join(n.TLSDir(), "ca.pem")))
		}
	}
	refresh := func(says string) {
		for _, file := range []string{"admin.cap", "ci.cap", "worker.cap"} {
			r.run("weir cap refresh "+file, says)
		}
		r.must(worker.Signal(syscall.SIGHUP))
	}
	r.killNode(r.cluster.Nodes[1])
	r.run("weir tls cert revoke tls/n2/node.pem", "revoked 1 certificate of n2")
	copyCA()
	r.removeNode("weir raft remove n2 --force", r.cluster.Nodes[1])
	r.run("weir tls ca rotate", "has the new CA")
	copyCA()
	refresh("trusts 2 CAs")
	for i, n := range r.cluster.Nodes {
		if n.Process != nil {
			r.issueCertificate(i)
		}
	}
	r.run("weir tls ca retire", "only the new CA")
	copyCA()
	refresh("trusts 1 CA")
	r.run("weir audit", "member.remove")
	r.run("weir cap list", "admin")
}
