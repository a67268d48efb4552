package setup

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/weirbuild/weir/internal/text/shellquote"
	"github.com/weirbuild/weir/internal/text/textfile"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
)

// Host is a machine of a running cluster: a node, a worker, or both.
type Host struct {
	Login   string // the machine's ssh destination
	IsGuess bool   // the plan has no destination, so Login is the node's host or the worker's name

	Node    *Node      // nil if the machine is not a node
	Member  *pb.Member // nil: the cluster does not list the node, so it was removed or has not joined
	Workers []HostWorker
}

// HostWorker is a worker on a Host.
type HostWorker struct {
	Name, Pool string
	Status     *pb.Worker // nil if only the plan lists the worker: it was forgotten or has not connected
}

// WorkerNameFor derives a worker's name from its ssh destination, because the machines' own host
// names are often identical. The name includes the whole host and the port, because a later run may
// add a machine that differs only in those.
func WorkerNameFor(login string) string {
	hostAndPort := login[strings.LastIndexAny(login, "@/")+1:]
	return strings.Trim(strings.ReplaceAll(hostAndPort, ":", "-"), "-.")
}

// ListHosts merges the machines in the plan with the members and workers that the cluster lists.
// The nodes come first. The plan may be out of date and a guessed destination may be wrong, so call
// Remote.ReadIdentity before changing a machine.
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

// ListLogins returns the ssh destinations to try for a host. A guessed destination has no user
// name, so it is tried first with the user that the plan records for the nodes.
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

// listNodeHosts returns a Host for each node in the cluster or the plan, sorted by name. It prefers
// the address that the cluster reports, because a member may have moved.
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

// addWorkerHost appends a worker's host to hosts. If hosts already has the same machine, it adds
// the worker to that entry instead.
func addWorkerHost(hosts []Host, added Host) []Host {
	i := slices.IndexFunc(hosts, func(h Host) bool {
		isNamedAlike := WorkerNameFor(h.Login) == WorkerNameFor(added.Login)
		isGuessedNode := added.IsGuess && h.Node != nil && h.Node.Name == added.Login
		return isNamedAlike || isGuessedNode
	})
	if i < 0 {
		return append(hosts, added)
	}
	if hosts[i].IsGuess && !added.IsGuess {
		hosts[i].Login = added.Login
		hosts[i].IsGuess = false
	}
	hosts[i].Workers = append(hosts[i].Workers, added.Workers...)
	return hosts
}

// Identity holds the roles that a machine has in one cluster, according to its own files. The
// fields of a role that it does not have are empty.
type Identity struct {
	Node, Zone   string
	Worker, Pool string
}

// ReadIdentity returns the machine's roles in the cluster that has one of the CAs in ours. It only
// reads files and does not run weir on the machine, so it works with every release.
func (r *Remote) ReadIdentity(ours []mtls.Pin) (id Identity, err error) {
	read := func(file string) []byte {
		text, failure := r.readFile(file)
		err = cmp.Or(err, failure)
		return []byte(text)
	}
	node := parseSettings(read(configDir + "/" + NodeConfig))
	worker := parseSettings(read(WorkerConfigPath))
	keys := cmp.Or(node["tls-dir"].Value, tlsDir)
	certs := parseCertificates(read(keys + "/" + certFile))
	if len(certs) > 0 && sharePin(PinsOf(read(keys+"/"+caFile)), ours) {
		id.Node = mtls.NodeName(certs[0])
		id.Zone = node["zone"].Value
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
	text, err := r.shell.Run(fmt.Sprintf("[ ! -f %[1]s ] || cat %[1]s", shellquote.Word(path)))
	if err != nil {
		return "", &os.PathError{Op: "read", Path: path, Err: err}
	}
	return text, nil
}

// parseSettings reads node.yaml or worker.yaml.
func parseSettings(text []byte) (settings map[string]yaml.Node) {
	// Ignore the error: the service itself reports an invalid configuration.
	_ = yaml.Unmarshal([]byte(textfile.String(text)), &settings)
	return settings
}

// splitList returns the items of a setting, which is a YAML list or has commas between them.
func splitList(value yaml.Node) []string {
	items := strings.FieldsFunc(value.Value, func(r rune) bool { return r == ',' || r == ' ' })
	for _, item := range value.Content {
		items = append(items, splitList(*item)...)
	}
	return items
}
