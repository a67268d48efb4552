//go:build linux

package processtest

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/weirbuild/weir/cli/internal/local"
)

// useNodeConfig writes a configuration file for n, and substitutes it for /etc/weir/node.yaml in
// the manual's commands.
func (r *runbook) useNodeConfig(n *local.Node) {
	file := filepath.Join(n.Dir, "node.yaml")
	others := slices.DeleteFunc(r.Addresses(), func(a string) bool { return a == n.Address })
	r.Must(os.WriteFile(file, fmt.Appendf(nil, "name: %s\ndata-dir: %s\ntls-dir: %s\njoin:\n  - %s\n",
		n.Name, n.DataDir(), n.TLSDir(), strings.Join(others, "\n  - ")), 0o600))
	r.here["/etc/weir/node.yaml"] = file
}

// resetDamagedNode kills a node, corrupts its Raft log, and follows the manual to reset the node.
func (r *runbook) resetDamagedNode() {
	n := r.Nodes[1]
	r.run("weir raft may-stop n2 --wait 10m", "yes, n2 may be stopped")
	r.killNode(n)
	overwriteBytes(map[string]string{"bolt": "log.db", "wal": "log/*.wal"}[r.LogStore], 8192, 1<<20)(r.t, n.DataDir())
	r.Must(r.StartNode(1))
	if code := r.waitForExit(n.Process); code == 0 || !strings.Contains(nodeLog(n), "it is damaged") {
		r.t.Fatalf("the damaged node has ended with exit code %d", code)
	}
	r.useNodeConfig(n)
	r.run("weir server reset --config /etc/weir/node.yaml", "the node is reset")
	r.RestartNode(n)
	r.allReady()
}

// recoverLostMajority recovers n1 and n2, and resets n3.
func (r *runbook) recoverLostMajority() {
	nodes := r.Nodes
	r.run("weir raft may-stop n3 --wait 10m", "yes, n3 may be stopped")
	r.killNode(nodes[1])
	// With n2 down, this write must reach n1, so n1's log is newer than n2's.
	r.createClient("later")
	r.killNode(nodes[0])
	r.killNode(nodes[2])
	r.useNodeConfig(nodes[2])
	r.checkRefused(r.startCommand("weir server reset --config /etc/weir/node.yaml").wait(), 4, "may be the only copy")
	r.run("weir server reset --config /etc/weir/node.yaml --force", "jobs, and the cluster's pools")

	r.useNodeConfig(nodes[0])
	r.run("weir server recover --config /etc/weir/node.yaml", "Nothing was changed")
	// The dry run must warn that the other nodes' build logs would be lost.
	r.run("weir server recover --config /etc/weir/node.yaml --member n1 --dry-run", "permanently:")
	// After the dry run, n2 is still a member.
	r.run("weir server recover --config /etc/weir/node.yaml", nodes[1].Address)
	r.run("weir server recover --config /etc/weir/node.yaml --member n1,n2", "n1 is now the only voter")
	r.Must(r.StartNode(0))
	r.WaitUntil("n1 to lead", func() bool { return r.NodeStatus(nodes[0]).GetState() == "leader" })
	r.useNodeConfig(nodes[1])
	r.run("weir server recover --config /etc/weir/node.yaml --member n1,n2 --dry-run", "Nothing was changed")
	r.run("weir server recover --config /etc/weir/node.yaml --member n1,n2", "it joins n1")
	r.Must(errors.Join(r.StartNode(1), r.StartNode(2)))
	r.allReady()
	r.run("weir client list", "later")
}

// restoreAndUndo restores the snapshot, and then undoes the restore.
func (r *runbook) restoreAndUndo() {
	r.run("weir submit --connect ci.cap --pool linux --name younger -- true", "")
	r.run("weir pool pause linux", "")
	said := r.run("weir snapshot restore weir.snap", "restored the state")
	r.checkNothingLost()
	if list := r.run("weir jobs", ""); strings.Contains(list, "younger") {
		r.t.Errorf("after the restore, the jobs are\n%s", list)
	}
	undo := regexp.MustCompile(`(?m)^ +weir snapshot restore (\S+)(.*)$`).FindStringSubmatch(said)
	if undo == nil {
		r.t.Fatalf("no command undoes the restore:\n%s", said)
	}
	r.here["UNDO"] = undo[1]
	r.run("weir snapshot restore UNDO"+undo[2], "restored the state")
	r.run("weir jobs", "younger")
	r.run("weir pool unpause linux", "") // the undo has brought the pause back
}

// restoreWithTemporaryCapability runs the restore of the procedure for nothing but a snapshot. The
// whole procedure needs ssh, so cli/release/packages tests it.
func (r *runbook) restoreWithTemporaryCapability() {
	r.run("weir snapshot save weir.snap", "saved")
	r.here["temporary/admin.cap"] = r.AdminFile
	r.run("weir snapshot restore weir.snap --other-cluster --connect temporary/admin.cap", "restored the state")
}

// restoreIntoNewNodes restores a snapshot into empty nodes. Each new node gets an old node's build
// logs, and one node also gets the stored files.
func (r *runbook) restoreIntoNewNodes() {
	r.run("weir snapshot save weir.snap", "saved")
	for _, n := range r.Nodes {
		r.killNode(n)
		old := n.DataDir() + ".old"
		r.Must(errors.Join(os.Rename(n.DataDir(), old), os.Mkdir(n.DataDir(), 0o700)))
		r.Must(exec.Command("cp", "-a", filepath.Join(old, "logs"), n.DataDir()).Run())
		r.NodeFlags[n.Name] = append(r.NodeFlags[n.Name], "--bootstrap-expect", fmt.Sprint(len(r.Nodes)))
	}
	for i := range r.Nodes {
		r.Must(r.StartNode(i))
	}
	r.run("weir snapshot restore weir.snap --other-cluster --tls-dir tls/n1 --node n1.example.org:7000", "restored the state")
	r.allReady()
	first := r.Nodes[0].DataDir()
	r.Must(os.CopyFS(filepath.Join(first, "files"), os.DirFS(filepath.Join(first+".old", "files"))))
}
