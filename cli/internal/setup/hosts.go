package setup

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/weirbuild/weir/cli/internal/sshshell"
	"github.com/weirbuild/weir/internal/textfile"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
)

// Host is a machine of a running cluster: a node, a worker, or both.
type Host struct {
	Login   string // its destination for ssh
	IsGuess bool   // the plan has no destination, so Login is the node's host or the worker's name

	Node    *Node      // nil: it is no node
	Member  *pb.Member // nil: the cluster does not list the node, so it was removed or has not joined
	Workers []HostWorker
}

// HostWorker is a worker on a Host.
type HostWorker struct {
	Name, Pool string
	Status     *pb.Worker // nil: only the plan lists it, so it was forgotten or has not connected
}

// WorkerNameFor names a worker after its destination for ssh: the hosts' own names are often all the same. The
// name has the whole host and the port, since a later run may add a machine that differs only there.
func WorkerNameFor(login string) string {
	hostAndPort := login[strings.LastIndexAny(login, "@/")+1:]
	return strings.Trim(strings.ReplaceAll(hostAndPort, ":", "-"), "-.")
}

// ListHosts combines the plan with what the cluster lists. The nodes come first. A plan may be out of date, and
// a guess wrong, so ask Remote.ReadIdentity before you change a machine.
func (p Plan) ListHosts(members []*pb.Member, workers []*pb.Worker) []Host {
	hosts := p.listNodeHosts(members)
	for _, planned := range p.Workers {
		w := HostWorker{Name: planned.Name, Pool: planned.Pool}
		if i := slices.IndexFunc(workers, w.isListedAs); i >= 0 {
			w.Status = workers[i]
		}
		hosts = addWorkerHost(hosts, Host{Login: planned.Login, Workers: []HostWorker{w}})
	}
	for _, listed := range workers {
		if !slices.ContainsFunc(p.Workers, func(w PlannedWorker) bool { return w.Name == listed.Name && w.Pool == listed.Pool }) {
			hosts = addWorkerHost(hosts, Host{Login: listed.Name, IsGuess: true, Workers: []HostWorker{{listed.Name, listed.Pool, listed}}})
		}
	}
	return hosts
}

// ListLogins returns the destinations to try for a host. A guess lacks the user that ssh was given for the machine,
// which is likely that of the nodes.
func (p Plan) ListLogins(h Host) []string {
	if !h.IsGuess || strings.ContainsAny(h.Login, "@/") {
		return []string{h.Login}
	}
	for _, n := range p.AllNodes() {
		if user, _, ok := strings.Cut(strings.TrimPrefix(p.Logins[n.Name], "ssh://"), "@"); ok {
			return []string{user + "@" + h.Login, h.Login}
		}
	}
	return []string{h.Login}
}

func (w HostWorker) isListedAs(listed *pb.Worker) bool {
	return listed.Name == w.Name && listed.Pool == w.Pool
}

// listNodeHosts takes a member's address from the cluster, since it may have moved.
func (p Plan) listNodeHosts(members []*pb.Member) (hosts []Host) {
	add := func(n Node, m *pb.Member) {
		hosts = append(hosts, Host{Login: cmp.Or(p.Logins[n.Name], n.Host), IsGuess: p.Logins[n.Name] == "", Node: &n, Member: m})
	}
	for _, m := range members {
		add(parseNode(m.Name+"="+m.Address), m)
	}
	for _, n := range p.AllNodes() {
		if !slices.ContainsFunc(members, func(m *pb.Member) bool { return m.Name == n.Name }) {
			add(n, nil)
		}
	}
	slices.SortStableFunc(hosts, func(a, b Host) int { return strings.Compare(a.Node.Name, b.Node.Name) })
	return hosts
}

// addWorkerHost adds a worker's host, or gives its worker to the host that is the same machine.
func addWorkerHost(hosts []Host, added Host) []Host {
	i := slices.IndexFunc(hosts, func(h Host) bool {
		isNamedAlike := WorkerNameFor(h.Login) == WorkerNameFor(added.Login)
		return isNamedAlike || (added.IsGuess && h.Node != nil && h.Node.Name == added.Login)
	})
	if i < 0 {
		return append(hosts, added)
	}
	if hosts[i].IsGuess && !added.IsGuess {
		hosts[i].Login, hosts[i].IsGuess = added.Login, false
	}
	hosts[i].Workers = append(hosts[i].Workers, added.Workers...)
	return hosts
}

// Identity is what a machine's own files say that it is in one cluster. The names are empty if it lacks the role.
type Identity struct {
	Node, Zone   string
	Worker, Pool string
}

// ReadIdentity returns what the machine's services are in the cluster that has one of these CAs. It runs no
// weir there, so it works with every release.
func (r *Remote) ReadIdentity(ours []mtls.Pin) (id Identity, err error) {
	read := func(file string) []byte {
		text, failure := r.readFile(file)
		err = cmp.Or(err, failure)
		return []byte(text)
	}
	node, worker := parseSettings(read(configDir+"/"+NodeConfig)), parseSettings(read(WorkerConfigPath))
	keys := cmp.Or(node["tls-dir"].Value, tlsDir)
	certs := parseCertificates(read(keys + "/" + certFile))
	if len(certs) > 0 && sharePin(PinsOf(read(keys+"/"+caFile)), ours) {
		id.Node, id.Zone = mtls.NodeName(certs[0]), node["zone"].Value
	}
	text := strings.TrimPrefix(cmp.Or(worker["connect"].Value, workerCap), "@")
	if !strings.Contains(text, "://") {
		text = textfile.String(read(text))
	}
	if c, invalid := capability.Parse(strings.TrimSpace(text)); invalid == nil && sharePin(c.Pins(), ours) {
		id.Worker = cmp.Or(worker["name"].Value, r.hostName)
		id.Pool = cmp.Or(worker["pool"].Value, c.Param(capability.ParamPool))
	}
	return id, err
}

// readFile returns the text of a small file, or nothing if it does not exist.
func (r *Remote) readFile(path string) (string, error) {
	text, err := r.shell.Run(fmt.Sprintf("[ ! -f %[1]s ] || cat %[1]s", sshshell.Quote(path)))
	if err != nil {
		return "", &os.PathError{Op: "read", Path: path, Err: err}
	}
	return text, nil
}

// parseSettings reads node.yaml or worker.yaml.
func parseSettings(text []byte) (settings map[string]yaml.Node) {
	_ = yaml.Unmarshal([]byte(textfile.String(text)), &settings) // the service explains what is wrong with a file
	return settings
}
