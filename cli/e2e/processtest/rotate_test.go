//go:build linux

package processtest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/gossipkey"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
)

// The manual's procedures for a stolen key and for a new CA work without restarting the nodes.
func TestRevokeAndRotateCA(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	t.Parallel()
	w := start(t, local.Config{})
	dir := t.TempDir()
	w.Must(w.CA.Save(filepath.Join(dir, "ca.pem"), filepath.Join(dir, "ca-key.pem")))
	tls := func(args ...string) string {
		return w.ok("", append([]string{"tls"}, append(args, "--dir", dir)...)...)
	}
	copyCA := func() {
		for _, n := range w.Nodes {
			w.Must(mtls.CopyTrust(filepath.Join(dir, "ca.pem"), filepath.Join(n.TLSDir(), "ca.pem")))
		}
	}
	ci, workerCap := w.createClient("tests"), w.createPool("p", nil)
	stale := w.capabilityFor(ci, w.Nodes...)
	w.Must(os.Chmod(ci, 0o640))
	worker := w.worker("p", "w", workerCap, 2)
	build := w.gatedJob("p", "build")
	w.awaitAttempt(build, 1)

	for _, name := range []string{"stolen", "forgotten"} {
		tls("cert", "create", "--name", name, "--host", "127.0.0.1")
	}
	stolen, forgotten := w.callsAsNode(filepath.Join(dir, "stolen")), w.callsAsNode(filepath.Join(dir, "forgotten"))
	w.WaitUntil("both certificates to be accepted", func() bool { return stolen() == 3 && forgotten() == 3 })
	w.Must(os.Rename(filepath.Join(dir, "stolen"), filepath.Join(t.TempDir(), "taken")))
	tls("cert", "create", "--name", "stolen", "--host", "127.0.0.1", "--out", filepath.Join(dir, "renewed"))
	tls("cert", "revoke", filepath.Join(dir, "renewed", "node.pem"))
	copyCA()
	w.WaitUntil("only the stolen key to be shut out", func() bool { return stolen() == 0 && forgotten() == 3 })

	tls("ca", "rotate")
	w.checkRefused(w.weir("", "tls", "ca", "rotate", "--dir", dir), 2, "has begun")
	copyCA()
	w.refreshCapabilities(2, ci, workerCap, w.AdminFile)
	w.Must(worker.Signal(syscall.SIGHUP))
	w.AdminClient = w.DialFile(w.AdminFile)
	for _, n := range w.Nodes {
		tls("cert", "create", "--name", n.Name, "--host", "127.0.0.1", "--out", n.TLSDir())
		w.WaitUntil(n.Name+" to use its new certificate", func() bool { return w.NodeStatus(n).GetCertificateExpiresMs() > w.CA.Cert.NotAfter.UnixMilli() })
	}
	w.checkRefused(w.weir("", "tls", "ca", "retire", "--dir", dir), 2, "forgotten/node.pem is still signed by the old CA")
	w.Must(os.RemoveAll(filepath.Join(dir, "forgotten")))
	tls("ca", "retire")
	copyCA()
	w.WaitUntil("the old CA to be shut out", func() bool { return forgotten() == 0 })
	w.refreshCapabilities(1, ci, workerCap, w.AdminFile)

	leader, _ := w.FindLeader()
	w.killNode(leader) // force the worker to make a new connection
	w.ok(ci, "submit", "--pool", "p", "--", "true")
	w.finishInFirstAttempt(build)
	w.checkRefused(w.weir(stale, "jobs"), 3, "is not the pinned one")
	if info, err := os.Stat(ci); err != nil || info.Mode() != 0o640 {
		t.Errorf("the refreshed file: %v, %v", info, err)
	}

	lost := w.capabilityFor(ci, leader)
	leader, _ = w.FindLeader()
	w.ok("", "cap", "refresh", lost, "--node", leader.Address)
	w.ok(lost, "jobs")
}

// refreshCapabilities refreshes each capability file until it trusts cas CAs. It retries because
// the nodes need a moment to reload their CA files.
func (w *world) refreshCapabilities(cas int, files ...string) {
	w.t.Helper()
	for _, file := range files {
		w.WaitUntil(fmt.Sprintf("%d CAs in %s", cas, file), func() bool {
			w.ok("", "cap", "refresh", file)
			c, err := capability.Load(file)
			w.Must(err)
			return len(c.Pins()) == cas
		})
	}
}

// callsAsNode connects to every node with the node certificate in dir, and keeps the connections
// open. The returned function counts the nodes that answer.
func (w *world) callsAsNode(dir string) (answers func() int) {
	w.t.Helper()
	node, err := mtls.LoadNode(mtls.Files{
		Cert: filepath.Join(dir, "node.pem"),
		Key:  filepath.Join(dir, "node-key.pem"),
		CA:   filepath.Join(dir, "ca.pem"),
	}, hclog.NewNullLogger())
	w.Must(err)
	var clients []pb.MembershipClient
	for _, address := range w.Addresses() {
		conn, err := grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(node.Dialing()))
		w.Must(err)
		w.t.Cleanup(func() { conn.Close() })
		clients = append(clients, pb.NewMembershipClient(conn))
	}
	return func() (n int) {
		for _, c := range clients {
			if _, err := c.Status(w.ctx, &pb.StatusRequest{}); err == nil {
				n++
			}
		}
		return n
	}
}

// Nodes gossip with the key in their TLS directories, and still use a rotated key after a restart.
func TestRotateGossipKey(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	t.Parallel()
	dir := weirtest.PublicDir(t)
	oldFile, newFile := filepath.Join(dir, "old.key"), filepath.Join(dir, "new.key")
	testenv.Must(t, gossipkey.Create(oldFile))
	c := local.Config{Dir: dir, Hosts: []string{"127.0.0.1", "127.0.0.2", "127.0.0.3"}, NodeFlags: map[string][]string{}}
	free, err := local.FreePorts("127.0.0.1", 1)
	for i, host := range c.Hosts {
		name := fmt.Sprint("n", i+1)
		tls := filepath.Join(dir, name, "tls")
		testenv.Must(t, errors.Join(err, os.MkdirAll(tls, 0o700), os.Link(oldFile, filepath.Join(tls, "gossip.key"))))
		c.NodeFlags[name] = []string{"--gossip-listen", strings.Replace(free[0], "127.0.0.1", host, 1)}
	}
	w := start(t, c)
	keys := func(args ...string) answer {
		return w.weir(w.AdminFile, append([]string{"gossip", "keys"}, args...)...)
	}
	allUse := func(id string) {
		want := fmt.Sprintf("n1 %s - n2 n3 n2 %[1]s - n1 n3 n3 %[1]s - n1 n2", id)
		w.WaitUntil(want, func() bool { return strings.HasSuffix(strings.Join(strings.Fields(keys("list").Out), " "), want) })
	}
	idOf := func(file string) string {
		key, err := raftnode.ReadGossipKey(file)
		w.Must(err)
		return gossipkey.ID(key)
	}
	allUse(idOf(oldFile))
	w.checkRefused(keys("use", "0123"), 4, "weir gossip keys add")
	w.ok(w.AdminFile, "gossip", "keys", "add", newFile)
	w.checkRefused(keys("add", filepath.Join(dir, "third.key")), 4, "two gossip keys already")
	w.checkRefused(keys("remove", idOf(oldFile)), 4, "uses gossip key")
	w.ok(w.AdminFile, "gossip", "keys", "use", idOf(newFile))
	w.ok(w.AdminFile, "gossip", "keys", "remove", idOf(oldFile))
	w.killNode(w.Nodes[0])
	w.RestartNode(w.Nodes[0])
	allUse(idOf(newFile))
}
