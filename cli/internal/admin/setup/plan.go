// Package setup has the parts of weir setup: the plan of a new cluster, the file that each node
// gets, and the changes that turn a machine with weir's package into a node or a worker.
//
// Every change can be repeated. All checks come before the first change, and nothing replaces keys,
// data, or a configuration that somebody has edited.
package setup

import (
	"cmp"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/grpc/credentials"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
)

// format is the version of a plan's file and of the nodes' files.
const format = 1

// DefaultPort is a node's port if its address does not specify one.
const DefaultPort = "7000"

// Plan describes a cluster that weir setup manages: its nodes and workers, and how to log in to their machines.
// It has no secrets.
//
// It has no zones either, because the operator changes a zone on the node, and only the cluster learns of that.
// The key "zones" in a plan of release 0.6.0 is ignored.
type Plan struct {
	Format  int    `json:"weir_setup"`
	Nodes   []Node `json:"nodes"` // the nodes that bootstrap the cluster
	Pool    string `json:"pool"`
	Profile string `json:"profile"` // the nodes' timing profile

	Added  []Node `json:"added,omitempty"`  // nodes that were added after the cluster was bootstrapped
	Others []Node `json:"others,omitempty"` // members in neither Nodes nor Added, such as those added by hand
	Teams  bool   `json:"teams,omitempty"`  // weir setup ssh gives --teams to all workers whose capability has no mark

	Logins map[string]string `json:"logins,omitempty"` // ssh destinations by node name

	// Releases up to 0.4.0 do not write Workers and Packages, and drop both when they extend a
	// plan.
	Workers []PlannedWorker `json:"workers,omitempty"` // the workers that weir setup ssh has added
	// Packages names the files in the cluster directory's "packages" subdirectory. It is empty if
	// weir is on the machines as a single file and not as a package, or if that is unknown.
	Packages []string `json:"packages,omitempty"`
}

// PlannedWorker is a worker of a plan.
type PlannedWorker struct {
	Name  string `json:"name"` // the worker's name in the cluster
	Pool  string `json:"pool"`
	Login string `json:"login"` // the machine's ssh destination
}

// Node is a node of a plan.
type Node struct {
	Name string `json:"name"`
	Host string `json:"host"`
	Port string `json:"port"`
}

// Address returns the host:port that others dial.
func (n Node) Address() string { return net.JoinHostPort(n.Host, n.Port) }

// NewPlan makes a plan for nodes that are written as [NAME=]HOST[:PORT]. A node without a name is
// named after the first label of its host name. If the host is an IP address or that label is not
// unique, the node is named by its position: n1, n2 and so on.
func NewPlan(nodes []string, pool, profile string) (Plan, error) {
	p := Plan{Format: format, Pool: pool, Profile: profile}
	uses := map[string]int{}
	for _, text := range nodes {
		n := parseNode(text)
		p.Nodes = append(p.Nodes, n)
		uses[cmp.Or(n.Name, firstLabel(n.Host))]++
	}
	for i := range p.Nodes {
		switch n, label := &p.Nodes[i], firstLabel(p.Nodes[i].Host); {
		case n.Name != "":
		case isIP(n.Host) || uses[label] > 1:
			n.Name = fmt.Sprint("n", i+1)
		default:
			n.Name = label
		}
	}
	return p, p.checkSettings()
}

func parseNode(text string) (n Node) {
	if name, rest, ok := strings.Cut(text, "="); ok {
		n.Name = name
		text = rest
	}
	var err error
	if n.Host, n.Port, err = net.SplitHostPort(text); err != nil || strings.Contains(text, "/") {
		n.Host, n.Port = strings.Trim(text, "[]"), DefaultPort
	}
	n.Host = strings.ToLower(strings.TrimSuffix(n.Host, "."))
	return n
}

func firstLabel(host string) string {
	label, _, _ := strings.Cut(host, ".")
	return strings.ToLower(label)
}

func isIP(host string) bool {
	ip, err := netip.ParseAddr(host)
	return err == nil && ip.Zone() == "" && !ip.IsUnspecified()
}

// hostName matches a DNS name. The last label must contain a letter, so that a mistyped IP address
// does not match.
var hostName = lazyregexp.New(`^([a-z0-9]([a-z0-9-]*[a-z0-9])?\.)*([0-9-]*[a-z][a-z0-9-]*)$`)

// checkSettings returns an error for the first invalid setting: the number of nodes, the profile, a node's
// host, port or name, or the pool's name. No two nodes may have the same host or name.
func (p Plan) checkSettings() error {
	if !slices.Contains([]int{1, 3, 5}, len(p.Nodes)) {
		return fmt.Errorf("a cluster begins with 1, 3 or 5 nodes, not %d: name the nodes only, without workers", len(p.Nodes))
	}
	if !slices.Contains([]string{"local", "default", "wan"}, p.Profile) {
		return fmt.Errorf("profile %q is unknown: use local, default or wan", p.Profile)
	}
	nodes := p.AllNodes()
	for i, n := range nodes {
		if !isIP(n.Host) && !hostName.MatchString(n.Host) {
			return fmt.Errorf("%q is not a host name or IP address that others can dial: write a node as HOST, HOST:PORT or NAME=HOST", n.Host)
		}
		if port, err := strconv.ParseUint(n.Port, 10, 16); err != nil || port < 1024 {
			return fmt.Errorf("port %q of %s: give a number from 1024 to 65535, because a node does not run as root", n.Port, n.Host)
		}
		if err := fsm.ValidateName("node", n.Name); err != nil {
			return err
		}
		for _, earlier := range nodes[:i] {
			if earlier.Host == n.Host {
				return fmt.Errorf("host %s is named twice: each node needs a machine of its own", n.Host)
			}
			if strings.EqualFold(earlier.Name, n.Name) {
				return fmt.Errorf("two nodes are called %s: name them with NAME=HOST", n.Name)
			}
		}
	}
	return fsm.ValidateName("pool", p.Pool)
}

// AllNodes returns all nodes that weir setup has keys for: those that bootstrap the cluster, followed by those
// that were added later. It leaves out the members in Others.
func (p Plan) AllNodes() []Node { return slices.Concat(p.Nodes, p.Added) }

// knownNodes returns AllNodes plus the members in Others, for which weir setup has no keys.
func (p Plan) knownNodes() []Node { return slices.Concat(p.AllNodes(), p.Others) }

// SetMembers sets p.Others to the members of the running cluster whose addresses the plan lacks.
func (p *Plan) SetMembers(members []*pb.Member) {
	p.Others = nil
	for _, m := range members {
		if n := parseNode(m.Name + "=" + m.Address); !slices.Contains(p.Addresses(), n.Address()) {
			p.Others = append(p.Others, n)
		}
	}
}

// FindOrAddNode parses text as [NAME=]HOST[:PORT] and returns the plan's node with that address. If
// there is none, it appends a new node to p.Added. A node found in p.Others keeps its name, moves
// to p.Added, and counts as new.
func (p *Plan) FindOrAddNode(text string) (n Node, isNew bool, err error) {
	n = parseNode(text)
	nodes := p.knownNodes()
	hasAddress := func(old Node) bool { return old.Address() == n.Address() }
	isTaken := func(name string) bool {
		return slices.ContainsFunc(nodes, func(old Node) bool { return strings.EqualFold(old.Name, name) })
	}
	if i := slices.IndexFunc(nodes, hasAddress); i >= 0 {
		n = nodes[i]
		if !slices.Contains(p.Others, n) {
			return n, false, nil
		}
		p.Others = slices.DeleteFunc(p.Others, hasAddress)
	} else if isTaken(n.Name) {
		return n, false, fmt.Errorf("two nodes are called %s: give the new one another name", n.Name)
	}
	if n.Name == "" && !isIP(n.Host) && !isTaken(firstLabel(n.Host)) {
		n.Name = firstLabel(n.Host)
	}
	for number := len(nodes) + 1; n.Name == ""; number++ {
		if name := fmt.Sprint("n", number); !isTaken(name) {
			n.Name = name
		}
	}
	p.Added = append(p.Added, n)
	return n, true, p.checkSettings()
}

// Addresses returns the addresses of all the plan's nodes, including those in Others.
func (p Plan) Addresses() (addresses []string) {
	for _, n := range p.knownNodes() {
		addresses = append(addresses, n.Address())
	}
	return addresses
}

// Equal reports whether two plans have the same original nodes, pool and profile. It ignores later
// additions.
func (p Plan) Equal(other Plan) bool {
	return slices.Equal(p.Nodes, other.Nodes) && p.Pool == other.Pool && p.Profile == other.Profile
}

// NodeFile is all that a machine needs to become a node. It contains the node's key, but not the CA's.
type NodeFile struct {
	Plan
	Name string            `json:"name"`
	TLS  map[string]string `json:"tls"` // the content of each of TLSFiles

	Settings    string `json:"settings,omitempty"`     // extra YAML settings for a new node
	AgentConfig string `json:"agent_config,omitempty"` // the agent.yaml of a new node; empty: the usual one

	// Zones has the node's zone under the node's name. It is a map because release 0.6.0 reads and writes it as one.
	Zones map[string]string `json:"zones,omitempty"`
}

// TLSFiles are the files of a node's TLS directory, in the order in which they are written.
var TLSFiles = []string{caFile, gossipFile, keyFile, certFile}

const (
	caFile     = "ca.pem"
	certFile   = "node.pem"
	keyFile    = "node-key.pem"
	gossipFile = "gossip.key"
)

// Node returns the node that the file is for.
func (f NodeFile) Node() Node {
	nodes := f.AllNodes()
	return nodes[slices.IndexFunc(nodes, func(n Node) bool { return n.Name == f.Name })]
}

// Credentials returns the credentials with which the file's node calls other nodes.
func (f NodeFile) Credentials() (credentials.TransportCredentials, error) {
	cert, err := tls.X509KeyPair([]byte(f.TLS[certFile]), []byte(f.TLS[keyFile]))
	if err != nil {
		return nil, err
	}
	pins := PinsOf([]byte(f.TLS[caFile]))
	return mtls.Dialing(func(host string) *tls.Config {
		config := mtls.PinnedConfig(pins, host, mtls.ProtoGRPC)
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &cert, nil }
		return config
	}), nil
}

// SetZone sets the zone of the node that the file is for. An empty string means no zone.
func (f *NodeFile) SetZone(zone string) { f.Zones = map[string]string{f.Name: zone} }

// listPeers returns all known nodes except the one that the file is for.
func (f NodeFile) listPeers() []Node {
	return slices.DeleteFunc(f.knownNodes(), func(n Node) bool { return n.Name == f.Name })
}

// hasGrown reports whether nodes were added after the cluster was bootstrapped. From then on no
// node may bootstrap a cluster: if the original nodes lost their data, they would form a second
// cluster without the added nodes.
func (p Plan) hasGrown() bool { return len(p.Added)+len(p.Others) > 0 }

// JoinAddresses returns the addresses of the node's peers, for its join setting.
func (f NodeFile) JoinAddresses() []string { return Plan{Nodes: f.listPeers()}.Addresses() }

// Encode returns the text of a Plan or NodeFile.
func Encode[T Plan | NodeFile](v T) []byte {
	text, _ := json.MarshalIndent(v, "", "  ") // strings and numbers cannot fail
	return append(text, '\n')
}

// ErrNotSetupFile means that a text was not written by Encode, or is incomplete.
var ErrNotSetupFile = errors.New("weir setup plan did not write it, or a part is missing")

// ParsePlan reads the text of a Plan.
func ParsePlan(text []byte) (p Plan, err error) {
	switch err := json.Unmarshal(text, &p); {
	case p.Format > format:
		return p, errors.New("it is from a newer release of weir: install that release here")
	case err != nil || p.Format != format:
		return p, ErrNotSetupFile
	}
	return p, p.checkSettings()
}

// ParseNodeFile parses the text of a NodeFile. Its errors never quote the secret keys in the text.
func ParseNodeFile(text []byte) (f NodeFile, err error) {
	if _, err := ParsePlan(text); err != nil {
		return f, err
	}
	if json.Unmarshal(text, &f) != nil || f.Name == "" {
		return f, errors.New("it is the plan of the whole cluster, not the file of one machine")
	}
	if !slices.ContainsFunc(f.AllNodes(), func(n Node) bool { return n.Name == f.Name }) ||
		slices.ContainsFunc(TLSFiles, func(name string) bool { return f.TLS[name] == "" }) ||
		len(parseCertificates([]byte(f.TLS[certFile]))) == 0 {
		return f, ErrNotSetupFile
	}
	return f, fsm.ValidateZone(f.Zones[f.Name])
}
