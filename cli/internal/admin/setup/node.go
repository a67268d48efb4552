package setup

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/network/dial"
	"github.com/weirbuild/weir/proto/mtls"
)

// This file makes the local machine a node: it checks the machine, and writes node.yaml and the TLS files from
// a NodeFile, the set-up file of one node. It keeps a node.yaml that the operator has edited.
//
// The first nodes get bootstrap-expect, with which they form a new cluster. Once the cluster has grown (nodes
// were added), no node may have that setting: first nodes that lost their data would form a second cluster.

// NodeConfig is the name of a node's configuration file.
const NodeConfig = "node.yaml"

func nodeConfig(f NodeFile) config {
	if f.hasGrown() {
		return formatNodeConfig(f, f.JoinAddresses(), "")
	}
	return formatNodeConfig(f, f.JoinAddresses(), strconv.Itoa(len(f.Nodes)))
}

// formatNodeConfig generates a node's configuration. If bootstrapExpect is empty, the node cannot
// bootstrap a cluster.
func formatNodeConfig(f NodeFile, join []string, bootstrapExpect string) config {
	self := f.Node()
	var b strings.Builder
	fmt.Fprintf(&b, "# From weir setup. The keys are the flags of `weir server`; see its --help.\n\n")
	fmt.Fprintf(&b, "name: %q\nadvertise: %q\n", self.Name, self.Address())
	added := parseSettings([]byte(f.Settings))
	if _, isAdded := added["listen"]; !isAdded {
		fmt.Fprintf(&b, "listen: %q\n", ":"+self.Port)
	}
	if zone := f.Zones[self.Name]; zone != "" {
		fmt.Fprintf(&b, "zone: %q\n", zone)
	}
	if bootstrapExpect != "" {
		fmt.Fprintf(&b, "bootstrap-expect: %s\n", bootstrapExpect)
	}
	b.WriteString(formatJoin(join))
	fmt.Fprintf(&b, "profile: %s\n\ntls-dir: %s\ndata-dir: %s\n", f.Profile, tlsDir, nodeDataDir)
	if _, isAdded := added["log-json"]; !isAdded {
		b.WriteString("log-json: true\n")
	}
	b.WriteString("\n# To let other machines read /metrics:\n# http-listen: \":7001\"\n")
	return config{NodeConfig, appendSettings(b.String(), f.Settings), map[string]string{"advertise": self.Address(), "tls-dir": tlsDir}}
}

// IsNode reports whether the machine has a node's certificate.
func (m Machine) IsNode() bool {
	_, err := os.Stat(m.underRoot(tlsDir + "/" + certFile))
	return err == nil
}

// CheckNodeArchitecture returns an error if this program must not be a node. Besides the reason in
// the error, the state's limits could overflow a 32-bit int, and the nodes would then disagree.
func CheckNodeArchitecture() error {
	if strconv.IntSize < 64 {
		return errors.New("a node needs a 64-bit weir, because its data can outgrow a 32-bit address space: " +
			"use this one as a worker or a client")
	}
	return nil
}

// CheckNode returns the error that InstallNode's checks would return, without changing anything.
func (m Machine) CheckNode(f NodeFile) error {
	if err := CheckNodeArchitecture(); err != nil {
		return err
	}
	_, err := m.checkNodeKeys(f)
	if err == nil {
		_, _, err = m.planNodeConfig(f)
	}
	return err
}

// planNodeConfig returns the configuration to install, and whether the operator has edited the
// existing one. A file that weir setup generated before nodes were added does not count as edited.
// Its join addresses are kept, because they may be newer than those in f.
func (m Machine) planNodeConfig(f NodeFile) (c config, isEdited bool, err error) {
	have, _ := m.readIfExists(configDir + "/" + NodeConfig) // checkConfig reports the error
	settings := m.readSettings(NodeConfig)
	f.Settings = cmp.Or(m.readAddedSettings(NodeConfig), f.Settings)
	f.SetZone(cmp.Or(f.Zones[f.Name], settings["zone"].Value))
	joinSetting, joins := settings["join"]
	var join []string
	for _, item := range joinSetting.Content {
		join = append(join, item.Value)
	}
	// The file is unedited if generating it with its own join and bootstrap-expect gives the same text.
	if f.hasGrown() && string(have) == formatNodeConfig(f, join, settings["bootstrap-expect"].Value).text {
		missing := slices.DeleteFunc(f.JoinAddresses(), func(address string) bool { return slices.Contains(join, address) })
		return formatNodeConfig(f, append(join, missing...), ""), false, nil
	}
	c = nodeConfig(f)
	isEdited, err = m.checkConfig(c)
	lacksNeededJoin := f.hasGrown() && !joins
	if err == nil && isEdited && lacksNeededJoin {
		err = fmt.Errorf("%s/%s has settings of its own, with which this node would not rejoin after losing its data: %s",
			configDir, NodeConfig, f.adviseOnJoin())
	}
	return c, isEdited, err
}

// PlannedNodeSetting is Setting for the node.yaml that the machine has after InstallNode.
func (m Machine) PlannedNodeSetting(f NodeFile, key string) (value string, isSet bool) {
	c, isEdited, err := m.planNodeConfig(f)
	if isEdited || err != nil { // CheckNode reports the error
		return m.Setting(NodeConfig, key)
	}
	node, isSet := parseSettings([]byte(c.text))[key]
	return node.Value, isSet
}

func (f NodeFile) adviseOnJoin() string {
	return fmt.Sprintf("remove bootstrap-expect there, and set `join: [\"%s\"]`", strings.Join(f.JoinAddresses(), `", "`))
}

func (m Machine) installNodeConfig(f NodeFile) error {
	c, isEdited, err := m.planNodeConfig(f)
	if err != nil {
		return err
	}
	if _, mayBegin := m.Setting(NodeConfig, "bootstrap-expect"); isEdited && f.hasGrown() && mayBegin {
		m.Notify("warning: %s/%s has settings of its own, with which the first nodes could make a second cluster: %s",
			configDir, NodeConfig, f.adviseOnJoin())
		return nil
	}
	return m.installConfig(c, isEdited)
}

// UpdateJoin adds the addresses of new nodes to the join setting of the machine's node. The node
// needs no restart, because join matters only when it starts without data.
func (m Machine) UpdateJoin(f NodeFile) error {
	if _, err := m.checkNodeKeys(f); err != nil {
		return err
	}
	if _, err := os.Stat(m.underRoot(tlsDir + "/" + certFile)); err != nil {
		return fmt.Errorf("it is not node %s: %w", f.Name, err)
	}
	return m.installNodeConfig(f)
}

// Pins returns the fingerprints of the cluster's CAs.
func (f NodeFile) Pins() []mtls.Pin { return PinsOf([]byte(f.TLS[caFile])) }

// InstallNode gives the machine a node's keys and configuration.
func (m Machine) InstallNode(f NodeFile) error {
	hasOwnKeys, err := m.checkNodeKeys(f)
	if err != nil {
		return err
	}
	if err := m.installNodeConfig(f); err != nil {
		return err
	}
	if err := m.installAgentConfig(f.AgentConfig); err != nil {
		return err
	}
	if hasOwnKeys {
		m.Notify("kept the files in %s, which differ from those in the node's file", tlsDir)
		return nil
	}
	err = errors.Join(os.MkdirAll(m.underRoot(tlsDir), 0o700), os.Chown(m.underRoot(tlsDir), m.UID, m.GID))
	for _, name := range TLSFiles {
		if file := m.underRoot(tlsDir + "/" + name); err == nil {
			err = errors.Join(mtls.WriteSecret(file, []byte(f.TLS[name])), os.Lchown(file, m.UID, m.GID))
		}
	}
	return err
}

// checkNodeKeys returns an error if the machine is, or was, a different node than f describes.
// hasOwnKeys reports that it is the same node, but that its TLS files differ from those in f, as
// after a renewal.
func (m Machine) checkNodeKeys(f NodeFile) (hasOwnKeys bool, err error) {
	have := map[string][]byte{}
	differs := false
	for _, name := range TLSFiles {
		if have[name], err = m.readIfExists(tlsDir + "/" + name); err != nil {
			return false, err
		}
		differs = differs || (have[name] != nil && string(have[name]) != f.TLS[name])
	}
	certs := parseCertificates(have[certFile])
	switch {
	case !differs && len(certs) == 0:
		return false, m.checkNoData(nodeDataDir, "node")
	case !differs:
		return false, nil
	case len(certs) == 0 || !sharePin(PinsOf(have[caFile]), PinsOf([]byte(f.TLS[caFile]))):
		return false, fmt.Errorf("%s has the keys of another cluster: if you have lost its directory, "+
			"see `weir setup reclaim`. "+
			"If this machine has left it, stop weir-server and move away the content of %[1]s and %s", tlsDir, nodeDataDir)
	case mtls.NodeName(certs[0]) != f.Name:
		return false, fmt.Errorf("this machine is already node %s of the cluster, and the file is for %s: apply it on %s",
			mtls.NodeName(certs[0]), f.Name, f.Node().Host)
	}
	return true, nil
}

func parseCertificates(text []byte) (certs []*x509.Certificate) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if cert, err := x509.ParseCertificate(block.Bytes); err == nil {
			certs = append(certs, cert)
		}
	}
	return certs
}

// PinsOf returns the fingerprints of the CAs in the text of a ca.pem.
func PinsOf(caText []byte) (pins []mtls.Pin) {
	for _, cert := range parseCertificates(caText) {
		pins = append(pins, mtls.Fingerprint(cert))
	}
	return pins
}

// sharePin reports whether two lists of CA pins have a pin in common, which means that they belong
// to the same cluster.
func sharePin(a, b []mtls.Pin) bool {
	return slices.ContainsFunc(a, func(p mtls.Pin) bool { return slices.Contains(b, p) })
}

// CheckClock returns an error if the node's certificate is not valid at the time now.
func (f NodeFile) CheckClock(now time.Time) error {
	cert := parseCertificates([]byte(f.TLS[certFile]))[0]
	show := func(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 MST") }
	switch {
	case now.Before(cert.NotBefore):
		return fmt.Errorf("this machine's clock says %s, but the node's certificate is only valid from %s: "+
			"correct the clock here, or on the machine that made the plan", show(now), show(cert.NotBefore))
	case now.After(cert.NotAfter):
		return fmt.Errorf("this machine's clock says %s, but the node's certificate ended on %s: "+
			"correct the clock, or renew the certificate with `weir tls cert create` and run `weir setup plan` again",
			show(now), show(cert.NotAfter))
	}
	return nil
}

// LookUp returns the IP addresses of a node.
func (n Node) LookUp(ctx context.Context) ([]string, error) {
	if isIP(n.Host) {
		return []string{n.Host}, nil
	}
	ips, err := dial.LookUp(ctx, n.Host)
	if err != nil {
		return nil, fmt.Errorf("this machine cannot resolve %s, the host of node %s: "+
			"add it to DNS or /etc/hosts, or plan with IP addresses (%w)", n.Host, n.Name, err)
	}
	return ips, nil
}

// CheckHosts returns an error if this machine cannot resolve the nodes' hosts, or is not the host
// that f is meant for. isBehindNAT accepts a machine that does not itself have the address that
// others dial.
func (f NodeFile) CheckHosts(ctx context.Context, isBehindNAT bool) error {
	var own []string // the IP addresses of the file's node
	var here *Node   // another node whose address this machine has
	for _, n := range append(f.listPeers(), f.Node()) {
		ips, err := n.LookUp(ctx)
		// Once nodes have been added, a peer need not resolve, because it may be gone and have been
		// replaced.
		if err != nil && (!f.hasGrown() || n.Name == f.Name) {
			return err
		}
		if n.Name == f.Name {
			own = ips
		} else if slices.ContainsFunc(ips, isLocalAddress) {
			here = &n
		}
	}
	hostname, _ := os.Hostname()
	switch self := f.Node(); {
	case slices.ContainsFunc(own, isLocalAddress):
		return nil
	case here != nil:
		return fmt.Errorf("the file is for %s, but this machine is %s: apply the file of node %s here", self.Host, here.Host, here.Name)
	case isBehindNAT || firstLabel(hostname) == firstLabel(self.Host):
		return nil
	default:
		return fmt.Errorf("the file is for %s, but this machine (%s) does not have the address %s: "+
			"apply it there, or add --behind-nat if that address is forwarded to this machine", self.Host, hostname, own[0])
	}
}

// isLocalAddress reports whether an IP address belongs to this machine.
func isLocalAddress(text string) bool {
	ip := net.ParseIP(text)
	own, _ := net.InterfaceAddrs()
	return ip.IsLoopback() || slices.ContainsFunc(own, func(a net.Addr) bool {
		network, ok := a.(*net.IPNet)
		return ok && network.IP.Equal(ip)
	})
}

// CheckPort refuses a machine on which another program has the node's port.
func (n Node) CheckPort() error {
	if err := CheckListen(":" + n.Port); err != nil {
		return fmt.Errorf("node %s cannot use port %s: stop the program that has it, or plan with %s (%w)",
			n.Name, n.Port, net.JoinHostPort(n.Host, "PORT"), err)
	}
	return nil
}

// gossipPort is the port that a node uses for gossip unless gossip-listen is set.
const gossipPort = "7946"

// CheckGossip returns an error if the other nodes could not reach this node's gossip port. That is
// not fatal, because a node works without gossip.
// isRunning says that the node already runs. It then has the port itself, so the port is not tested.
func (m Machine) CheckGossip(ctx context.Context, n Node, isRunning bool) error {
	listen, _ := m.Setting(NodeConfig, "gossip-listen")
	isOn, _ := m.Setting(NodeConfig, "gossip")
	isLoopback := n.Host == "localhost" || net.ParseIP(n.Host).IsLoopback()
	if isOn == "false" || listen != "" || isLoopback {
		return nil
	}
	ips, err := n.LookUp(ctx)
	if err != nil {
		return nil // CheckHosts reports it
	}
	// Prefer the first IPv4 address, as the node's gossip does.
	ip := ips[max(0, slices.IndexFunc(ips, func(ip string) bool { return !strings.Contains(ip, ":") }))]
	if net.ParseIP(ip).IsLoopback() {
		return fmt.Errorf("gossip listens only on loopback, because %s is %s on this machine: "+
			"in /etc/hosts, give that name the address that the other nodes dial", n.Host, ip)
	}
	if isRunning {
		return nil
	}
	if !isLocalAddress(ip) {
		ip = ""
	}
	address := net.JoinHostPort(ip, gossipPort)
	socket, err := net.ListenPacket("udp", address)
	if err == nil {
		err = errors.Join(socket.Close(), CheckListen(address))
	}
	if err != nil {
		return fmt.Errorf("gossip cannot use port %s: stop the program that has it, or set gossip-listen on all nodes (%w)", gossipPort, err)
	}
	return nil
}

// CheckListen fails if a service could not listen at a TCP address.
func CheckListen(address string) error {
	l, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	return l.Close()
}
