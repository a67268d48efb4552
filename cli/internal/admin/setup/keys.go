package setup

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/weirbuild/weir/internal/text/shellquote"
	"github.com/weirbuild/weir/internal/text/textfile"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/mtls"
)

// The functions in this file read and replace a machine's keys when the cluster directory has been
// lost. They do not run weir on the machine.

// NodeSettings are the settings needed to rebuild a node's entry in the plan, as read from the
// node's machine.
type NodeSettings struct {
	Node
	Profile         string
	BootstrapExpect string
	GossipKey       string // empty if the node has no gossip key
}

// ReadNodeSettings reads the configuration of the machine's node.
func (r *Remote) ReadNodeSettings(t NodeTLS) (s NodeSettings, err error) {
	text, err := r.readFile(configDir + "/" + NodeConfig)
	if err != nil {
		return s, err
	}
	settings := parseSettings([]byte(text))
	address := settings["advertise"].Value
	if address == "" {
		return s, fmt.Errorf("%s/%s does not say where others reach the node: add `advertise: HOST:PORT`", configDir, NodeConfig)
	}
	s.Node = parseNode(mtls.NodeName(t.Certificate) + "=" + address)
	s.Profile = cmp.Or(settings["profile"].Value, "default")
	s.BootstrapExpect = settings["bootstrap-expect"].Value
	s.GossipKey, err = r.readFile(t.dir + "/" + gossipFile)
	return s, err
}

// PlanOfNodes rebuilds the plan of a running cluster from its nodes' settings. The plan lets the
// nodes bootstrap a cluster only if all their configurations already allow that.
func PlanOfNodes(nodes []NodeSettings) (Plan, error) {
	p := Plan{Format: format, Pool: "linux", Profile: nodes[0].Profile}
	areFirstNodes := len(nodes)%2 == 1 && len(nodes) <= 5
	for _, n := range nodes {
		areFirstNodes = areFirstNodes && n.BootstrapExpect == fmt.Sprint(len(nodes))
		p.Nodes = append(p.Nodes, n.Node)
	}
	if !areFirstNodes {
		p.Nodes, p.Added = p.Nodes[:1:1], p.Nodes[1:]
	}
	return p, p.checkSettings()
}

// replaceFile is a script that replaces a file atomically. It follows symbolic links and keeps the
// file's owner and mode. printf is a shell builtin, so the text never appears in a process's
// arguments.
const replaceFile = `file=$(readlink -f "$path"); rm -f "$file.new"; trap 'rm -f "$file.new"' EXIT
printf %s "$text" | install $(stat -c '-o %u -g %g -m %a' "$file") /dev/stdin "$file.new"
sync "$file.new"; mv -f "$file.new" "$file"; sync "${file%/*}"`

func (r *Remote) replaceFile(path, text string) error {
	_, err := r.shell.Run(fmt.Sprintf("path=%s text=%s\n%s", shellquote.Word(path), shellquote.Word(text), replaceFile))
	if err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return nil
}

// ReplaceTrust gives the machine's node another ca.pem. A running node notices it by itself.
func (r *Remote) ReplaceTrust(t NodeTLS, trust []byte) error {
	return r.replaceFile(t.dir+"/"+caFile, string(trust))
}

// ReplaceGossipKey replaces the node's gossip key file, which is used when the node starts with an
// empty data directory.
func (r *Remote) ReplaceGossipKey(t NodeTLS, key []byte) error {
	return r.replaceFile(t.dir+"/"+gossipFile, string(key))
}

// WorkerSettings are the settings of a worker that are needed to rebuild the cluster directory, as
// read from the worker's machine.
type WorkerSettings struct {
	Capability capability.Capability
	HasTeams   bool

	file string
}

// ReadWorkerSettings reads the configuration and the capability of the machine's worker.
func (r *Remote) ReadWorkerSettings() (s WorkerSettings, err error) {
	text, err := r.readFile(WorkerConfigPath)
	if err != nil {
		return s, err
	}
	settings := parseSettings([]byte(text))
	s.HasTeams = settings["teams"].Value == "true"
	s.file = strings.TrimPrefix(cmp.Or(settings["connect"].Value, workerCap), "@")
	if strings.Contains(s.file, "://") {
		return s, errors.New(WorkerConfigPath + " has the capability itself: put that into a file, and restart weir-worker")
	}
	text, err = r.readFile(s.file)
	if err != nil {
		return s, err
	}
	s.Capability, err = capability.Parse(strings.TrimSpace(textfile.String([]byte(text))))
	return s, err
}

// ReplaceWorkerCapability replaces a worker's capability file. A running worker is signalled to
// reload the file, and keeps its builds. A worker whose service has failed, as when the cluster
// refused its old capability, is started again.
func (r *Remote) ReplaceWorkerCapability(s WorkerSettings, c capability.Capability) error {
	if err := r.replaceFile(s.file, c.Reveal()+"\n"); err != nil {
		return err
	}
	_, err := r.shell.Run(fmt.Sprintf(`if systemctl is-failed --quiet %[1]s; then systemctl start %[1]s
elif systemctl is-active --quiet %[1]s; then systemctl kill --kill-who=main --signal HUP %[1]s; fi`, WorkerService.Unit))
	return err
}
