//go:build linux

package local

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/weirbuild/weir/internal/network/freeport"
	"github.com/weirbuild/weir/internal/owndir"
	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/mtls"
)

// Config describes the cluster to run. Dir must exist; Binary is the weir program.
type Config struct {
	Dir       string
	Binary    string
	Nodes     int                 // 0: three
	Profile   string              // "" means local
	LogStore  string              // "" means bolt
	Host      string              // IP address of all nodes; "" means 127.0.0.1
	Hosts     []string            // instead of Host: the IP address of each node
	AlsoHosts []string            // more hosts in the certificate of every node, such as a load balancer
	Flags     []string            // more flags for every node
	NodeFlags map[string][]string // more flags for a node, by its name
	NodesBy   map[string][]string // a program that starts a node, by the node's name; see StartWorkerBy
	Command   []string            // a node's command; nil: "server", and Start makes an admin capability
	WorkerEnv []string            // more variables for every worker, as NAME=VALUE

	// HasPrivateMounts gives each worker a mount namespace, so that even a killed one leaves no mount. It needs root.
	HasPrivateMounts bool

	// Proxy, if not nil, starts a proxy to a node's address and returns the address for the node to
	// advertise.
	Proxy func(to string) (address string, err error)
}

// Node is one scheduler node; Process is nil while it is down.
type Node struct {
	Name    string
	Address string
	Listen  string // the node's real address behind the proxy; empty without a proxy
	HTTP    string
	Dir     string
	Process *Process
}

// Cluster is a running cluster.
type Cluster struct {
	Config
	Nodes []*Node
	Admin capability.Capability
	CA    *mtls.Authority

	mu      sync.Mutex
	workers []*Process
}

// Start makes certificates, starts the nodes, and makes the admin capability.
func Start(ctx context.Context, c Config) (*Cluster, error) {
	c.Nodes = cmp.Or(c.Nodes, 3)
	c.Profile = cmp.Or(c.Profile, "local")
	c.Host = cmp.Or(c.Host, "127.0.0.1")
	cl := &Cluster{Config: c}
	if err := cl.prepareNodes(); err != nil {
		return nil, err
	}
	for i := range cl.Nodes {
		if err := cl.StartNode(i); err != nil {
			return nil, errors.Join(err, cl.Close())
		}
	}
	if c.Command != nil {
		return cl, nil
	}
	if err := cl.initAdmin(ctx); err != nil {
		return nil, errors.Join(err, cl.Close())
	}
	return cl, nil
}

// prepareNodes makes the CA, a certificate and a directory for each node.
func (c *Cluster) prepareNodes() error {
	ca, err := mtls.NewAuthority("weir on one machine", 7*24*time.Hour)
	if err != nil {
		return err
	}
	c.CA = ca
	for i := range c.Config.Nodes {
		host := c.Host
		if c.Hosts != nil {
			host = c.Hosts[i]
		}
		ports, err := FreePorts(host, 2)
		if err != nil {
			return err
		}
		n := &Node{Name: fmt.Sprintf("n%d", i+1), Address: ports[0], HTTP: ports[1]}
		if c.Proxy != nil {
			n.Listen = n.Address
			if n.Address, err = c.Proxy(n.Listen); err != nil {
				return err
			}
		}
		n.Dir = filepath.Join(c.Dir, n.Name)
		if err := writeTLS(ca, n, append([]string{host}, c.AlsoHosts...)); err != nil {
			return fmt.Errorf("prepare node %s: %w", n.Name, err)
		}
		c.Nodes = append(c.Nodes, n)
	}
	return nil
}

func writeTLS(ca *mtls.Authority, n *Node, hosts []string) error {
	dir := n.TLSDir()
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	pair, err := ca.Issue(mtls.Request{Role: mtls.RoleNode, Name: n.Name, Hosts: hosts, Valid: 7 * 24 * time.Hour})
	if err != nil {
		return err
	}
	if err := pair.Save(filepath.Join(dir, "node.pem"), filepath.Join(dir, "node-key.pem")); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, "ca.pem"), ca.CertPEM(), 0o644)
}

// TLSDir is the directory with the node's certificate.
func (n *Node) TLSDir() string { return filepath.Join(n.Dir, "tls") }

// DataDir is where the node keeps its state.
func (n *Node) DataDir() string { return filepath.Join(n.Dir, "data") }

// Addresses are all nodes' addresses.
func (c *Cluster) Addresses() []string {
	var all []string
	for _, n := range c.Nodes {
		all = append(all, n.Address)
	}
	return all
}

// StartNode starts a node that is down, with its existing data.
func (c *Cluster) StartNode(i int) error {
	n := c.Nodes[i]
	command := c.Command
	if command == nil {
		command = []string{"server"}
	}
	args := append(slices.Clone(command),
		"--name", n.Name, "--data-dir", n.DataDir(), "--listen", cmp.Or(n.Listen, n.Address), "--advertise", n.Address,
		"--http-listen", n.HTTP, "--tls-dir", n.TLSDir(), "--bootstrap-expect", fmt.Sprint(len(c.Nodes)), "--profile", c.Profile)
	for _, other := range c.Nodes {
		if other != n {
			args = append(args, "--join", other.Address)
		}
	}
	if c.LogStore != "" {
		args = append(args, "--log-store", c.LogStore)
	}
	argv := slices.Concat(c.NodesBy[n.Name], []string{c.Binary}, args, c.Flags, c.NodeFlags[n.Name])
	p, err := startProcess(n.Name, filepath.Join(n.Dir, "log"), argv[0], 0, nil, argv[1:]...)
	n.Process = p
	return err
}

// initAdmin makes the first admin capability as soon as there is a leader.
func (c *Cluster) initAdmin(ctx context.Context) error {
	file := filepath.Join(c.Dir, "admin.cap")
	args := []string{"admin", "init", "--tls-dir", c.Nodes[0].TLSDir(), "--file", file, "--wait", Patience.String()}
	for _, a := range c.Addresses() {
		args = append(args, "--node", a)
	}
	p, err := startProcess("admin init", filepath.Join(c.Dir, "admin-init.log"), c.Binary, 0, nil, args...)
	if err != nil {
		return err
	}
	if err := c.awaitExit(ctx, p); err != nil {
		p.Kill()
		return err
	}
	if c.Admin, err = capability.Load(file); err != nil {
		output, _ := os.ReadFile(p.Log)
		return fmt.Errorf("make the admin capability: %s", output)
	}
	return nil
}

// awaitExit waits for a process to end, as long as all nodes run and make progress.
func (c *Cluster) awaitExit(ctx context.Context, p *Process) error {
	ctx, stop := c.WhileProgressing(ctx)
	defer stop()
	for tick := time.Tick(100 * time.Millisecond); ; {
		select {
		case <-p.Done():
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-tick:
		}
		for _, n := range c.Nodes {
			if err := n.Process.CheckStarted(); err != nil {
				return fmt.Errorf("node %w", err)
			}
		}
	}
}

// Client returns a client that uses the given capability.
func (c *Cluster) Client(with capability.Capability, o client.Options) (*client.Client, error) {
	return client.New(with, o)
}

// StartWorker starts a worker; its state is under the cluster's directory.
func (c *Cluster) StartWorker(name string, capFile string, flags ...string) (*Process, error) {
	return c.StartWorkerBy(nil, name, capFile, flags...)
}

// StartWorkerBy starts a worker through a wrapper command, such as nsenter. by holds the wrapper
// and its arguments. The wrapper must exec the worker.
func (c *Cluster) StartWorkerBy(by []string, name string, capFile string, flags ...string) (*Process, error) {
	dir := c.WorkerDir(name)
	if err := owndir.Make(dir, 0o755); err != nil { // builds run as another user, so ignore the umask
		return nil, fmt.Errorf("start worker %s: %w", name, err)
	}
	argv := append(slices.Clone(by), c.Binary, "worker", "--connect", capFile, "--name", name, "--state-dir", filepath.Join(dir, "state"),
		"--metrics-listen", "")
	argv = append(argv, flags...)
	var unshare uintptr
	if c.HasPrivateMounts {
		unshare = syscall.CLONE_NEWNS
	}
	p, err := startProcess(name, filepath.Join(dir, "log"), argv[0], unshare, c.WorkerEnv, argv[1:]...)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.workers = append(c.workers, p)
	return p, nil
}

// WorkerDir is the directory with a worker's state and log.
func (c *Cluster) WorkerDir(name string) string { return filepath.Join(c.Dir, name) }

// Leader waits until one of the nodes is the leader.
func (c *Cluster) Leader(ctx context.Context, cl *client.Client) (*Node, error) {
	for {
		for _, r := range cl.Survey(ctx) {
			if r.Status.GetState() != statename.NodeLeader {
				continue
			}
			i := slices.IndexFunc(c.Nodes, func(n *Node) bool { return n.Address == r.Address })
			if i >= 0 {
				return c.Nodes[i], nil
			}
		}
		if retry.Sleep(ctx, 20*time.Millisecond) != nil {
			return nil, fmt.Errorf("find the leader: %w", context.Cause(ctx))
		}
	}
}

// Close stops the workers and their builds, then the nodes, and waits for all.
func (c *Cluster) Close() error {
	c.mu.Lock()
	workers := slices.Clone(c.workers)
	c.mu.Unlock()
	nodes := make([]*Process, 0, len(c.Nodes))
	for _, n := range c.Nodes {
		if n.Process != nil {
			nodes = append(nodes, n.Process)
		}
	}
	return errors.Join(stopAll(workers, (*Process).stopWorker), stopAll(nodes, (*Process).Stop))
}

func stopAll(all []*Process, stop func(*Process) error) error {
	errs := make([]error, len(all))
	var wg sync.WaitGroup
	for i, p := range all {
		wg.Go(func() { errs[i] = stop(p) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// FreePorts finds unused addresses of a host.
func FreePorts(host string, n int) (all []string, err error) {
	for range n {
		address, err := freeport.Find(host)
		if err != nil {
			return nil, err
		}
		all = append(all, address)
	}
	return all, nil
}
