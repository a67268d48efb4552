//go:build linux

package processtest

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
)

// forwardConnections listens on a host, and forwards each connection to the address that choose
// returns.
func (w *world) forwardConnections(host string, choose func(net.Conn) string) (address string) {
	l, err := net.Listen("tcp", host+":0")
	w.Must(err)
	ctx, stop := context.WithCancel(context.Background())
	var all sync.WaitGroup
	w.t.Cleanup(func() { stop(); l.Close(); all.Wait() })
	all.Go(func() {
		for {
			near, err := l.Accept()
			if err != nil {
				return
			}
			context.AfterFunc(ctx, func() { near.Close() })
			all.Go(func() {
				defer near.Close()
				far, err := net.Dial("tcp", choose(near))
				if err != nil {
					return
				}
				context.AfterFunc(ctx, func() { far.Close() })
				all.Go(func() { io.Copy(far, near); far.Close() })
				io.Copy(near, far)
			})
		}
	})
	return l.Addr().String()
}

// allowOnly starts an HTTP proxy that allows connections only to address, and returns the proxy's
// URL.
func (w *world) allowOnly(address string) string {
	return "http://" + w.forwardConnections("127.0.0.1", func(c net.Conn) string {
		if r, err := http.ReadRequest(bufio.NewReader(c)); err != nil || r.Host != address {
			io.WriteString(c, "HTTP/1.1 403 Forbidden\r\n\r\n")
			return ""
		}
		io.WriteString(c, "HTTP/1.1 200 OK\r\n\r\n")
		return address
	})
}

func (w *world) checkAddresses(file string, want ...string) {
	w.t.Helper()
	c, err := capability.Load(file)
	w.Must(err)
	if got := c.Addrs(); !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
		w.t.Errorf("%s names %v, want %v", filepath.Base(file), got, want)
	}
}

// A client and a worker can reach only a load balancer, which forwards them to a follower.
func TestLoadBalancer(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	t.Parallel()
	const host = "127.0.0.9"
	w := start(t, local.Config{})
	_, followers := w.FindLeader()
	var backend atomic.Pointer[local.Node]
	backend.Store(followers[0])
	balancer := w.forwardConnections(host, func(net.Conn) string { return backend.Load().Address })
	only := "--http-proxy=" + w.allowOnly(balancer)
	file := func(name string) string { return w.Path(name) }
	ci, workerCap, old := file("lb-ci.cap"), file("lb-worker.cap"), w.createClient("old")

	w.checkRefused(w.weir(w.AdminFile, "client", "add", "ci", "--balancer", host), 2, "want host:port")
	w.ok(w.AdminFile, "client", "add", "ci", "--file", ci, "--balancer", balancer)
	w.ok(w.AdminFile, "pool", "create", "p", "--worker-cap", workerCap, "--balancer", balancer)
	w.checkRefused(w.weir("", "cap", "refresh", old, "--balancer", balancer), 3, "needs a --host for the balancer")
	w.checkAddresses(old, w.Addresses()...)

	dir := t.TempDir()
	w.Must(w.CA.Save(filepath.Join(dir, "ca.pem"), filepath.Join(dir, "ca-key.pem")))
	for _, n := range w.Nodes {
		w.ok("", "tls", "cert", "create", "--dir", dir, "--name", n.Name, "--host", "127.0.0.1", "--host", host, "--out", n.TLSDir())
	}
	w.WaitUntil("the new certificate", func() bool { return w.weir("", "cap", "refresh", old, "--balancer", balancer).Code == 0 })
	w.checkWorkerWhoseConnectionsPart(host)
	w.worker("p", "w", workerCap, 1, only)
	w.checkOutputHas(w.weir(ci, "submit", only, "--pool", "p", "--", "echo", "built"), "built\n")
	for _, c := range []string{ci, workerCap, old} {
		w.ok("", "cap", "refresh", c)
		w.checkAddresses(c, balancer)
	}

	backend.Store(followers[1])
	w.killNode(followers[0])
	w.checkOutputHas(w.weir(old, "submit", only, "--pool", "p", "--", "echo", "again"), "again\n")

	byHand := w.capabilityFor(old, &local.Node{Name: "by-hand", Address: balancer})
	w.ok("", "cap", "refresh", byHand, old)
	w.checkAddresses(byHand, append(w.Addresses(), balancer)...)
	w.ok("", "cap", "refresh", old, "--no-balancer")
	w.checkAddresses(old, w.Addresses()...)
}

// checkWorkerWhoseConnectionsPart starts a worker whose load balancer gives the session to the
// leader, and the connections for logs and consoles to a follower.
func (w *world) checkWorkerWhoseConnectionsPart(host string) {
	workerCap, clientCap := w.createPool("parted", nil), w.createClient("parted")
	leader, followers := w.FindLeader()
	var dials atomic.Int32
	balancer := w.forwardConnections(host, func(net.Conn) string {
		if dials.Add(1) == 1 {
			return leader.Address
		}
		return followers[0].Address
	})
	c, err := capability.Load(workerCap)
	w.Must(err)
	c, err = c.AtBalancer([]string{balancer})
	w.Must(err)
	w.Must(c.Save(w.Path("balanced.cap")))
	w.worker("parted", "parted", w.Path("balanced.cap"), 1)
	w.checkOutputHas(w.weir(clientCap, "submit", "--pool", "parted", "--", "echo", "logged"), "logged\n")

	tree := w.t.TempDir()
	w.Must(exec.Command("git", "init", tree).Run())
	for range 2 {
		before := dials.Load()
		cmd := exec.Command(w.program, "exec", "--pool", "parted", "--", "echo", "attached")
		cmd.Dir = tree
		w.checkOutputHas(w.launch(cmd, clientCap).wait(), "attached\n")
		if dials.Load() == before {
			w.t.Error("a console has used an earlier connection, whose node may have been cut off since")
		}
	}
}

// usesBalancerAndSync runs the manual's commands for a load balancer, and for files that were
// changed by hand.
func (r *runbook) usesBalancerAndSync() {
	r.here["lb.example.org"] = "127.0.0.1"
	r.here["lb.example.org:7000"] = r.forwardConnections("127.0.0.1", func(net.Conn) string { return r.Nodes[0].Address })
	r.run("weir tls cert create --name n1 --host n1.example.org --host lb.example.org", "wrote")
	r.run("weir cap create read --file read.cap --balancer lb.example.org:7000", "read.cap")
	r.run("weir cap refresh ci.cap worker.cap --balancer lb.example.org:7000", r.here["lb.example.org:7000"])
	r.runBuild()
	r.run("weir cap refresh ci.cap worker.cap --no-balancer", r.Nodes[0].Address)
	r.run("weir tls sync", "checked")
}
