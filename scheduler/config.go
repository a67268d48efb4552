package scheduler

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/bytesize"
	"github.com/weirbuild/weir/internal/s3"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
)

// Config holds all settings of a node.
type Config struct {
	// DataDir and TLSDir are required.
	DataDir string
	TLSDir  string

	// The node's identity and addresses.
	Name       string // empty: the name in its certificate
	Listen     string
	Advertise  string // empty: Listen, when that names a host
	HTTPListen string // empty: none
	Zone       string // empty: none
	Standby    bool

	// These settings are for finding the other nodes at the first start.
	BootstrapExpect int
	Join            []string
	Gossip          bool
	GossipKeyFile   string // empty: gossip.key in TLSDir, if it exists
	GossipListen    string

	// Artifacts, uploaded sources and saved caches.
	FilesBudget bytesize.Size // 0: a quarter of the disk
	FilesBucket string        // empty: files are stored on the nodes
	S3          s3.Options

	// Tuning.
	Profile   string
	LogStore  string
	LogBudget bytesize.Size
	LogLevel  string
	LogJSON   bool

	SnapshotEntries uint64

	Version  string       // announced to the other nodes; not a flag
	Revision *pb.Revision // announced as well

	// ReportSettings returns the settings that the cluster keeps for a replacement of this node. They must
	// not contain secrets. If it is nil, the cluster keeps none.
	ReportSettings func() *pb.NodeSettings

	// Unreadable is called if this program is too old for the node's data. It must end the process.
	// If it is nil, the node panics.
	Unreadable func(error)
}

// The files of a TLS directory.
const (
	caFile     = "ca.pem"
	certFile   = "node.pem"
	keyFile    = "node-key.pem"
	gossipFile = "gossip.key"
)

// Default returns the configuration that flags start from.
func Default() Config {
	return Config{
		Listen:     ":7000",
		HTTPListen: "127.0.0.1:7001",
		Gossip:     true,
		Profile:    raftnode.Default.Name,
		LogStore:   raftnode.DefaultLogStore,
		LogBudget:  20 << 30,
		LogLevel:   "info",

		SnapshotEntries: raftnode.SnapshotEntries,
	}
}

// AddFlags adds a flag for each field. A configuration file and the environment
// use the same names.
func (c *Config) AddFlags(fs *pflag.FlagSet) {
	fs.StringVar(&c.DataDir, "data-dir", c.DataDir, "`directory` for the node's state, created if missing (required)")
	fs.StringVar(&c.TLSDir, "tls-dir", c.TLSDir,
		"`directory` with "+caFile+", "+certFile+" and "+keyFile+", from weir tls cert create (required)")

	fs.StringVar(&c.Name, "name", c.Name, "the node's `name` (default: the name in its certificate)")
	fs.StringVar(&c.Listen, "listen", c.Listen, "listen on this `address` for clients, workers and other nodes")
	fs.StringVar(&c.Advertise, "advertise", c.Advertise,
		"`host:port` that clients, workers and other nodes dial (default: --listen, if it names a host)")
	fs.StringVar(&c.HTTPListen, "http-listen", c.HTTPListen,
		"serve /metrics, /healthz and /readyz over HTTPS on this `address`; empty: do not")
	fs.StringVar(&c.Zone, "zone", c.Zone,
		"`name` of the node's zone, such as its datacentre; one node of each zone votes, and the others stand by")
	fs.BoolVar(&c.Standby, "standby", c.Standby, "vote only while another node has failed; needs --zone")

	fs.IntVar(&c.BootstrapExpect, "bootstrap-expect", c.BootstrapExpect,
		"first start: create a cluster once this `number` of new nodes have found each other: "+
			"1, 3 or 5; 0: only join an existing cluster")
	fs.StringSliceVar(&c.Join, "join", c.Join,
		"first start: `host:port` of the other nodes, separated by commas; "+
			"without --join and --bootstrap-expect, the node waits for weir raft add")
	fs.BoolVar(&c.Gossip, "gossip", c.Gossip, "find nodes that are not in --join by gossip, if there is a key")
	fs.StringVar(&c.GossipKeyFile, "gossip-key-file", c.GossipKeyFile,
		"`file` with the gossip key from weir tls ca create (default: "+gossipFile+" in --tls-dir)")
	fs.StringVar(&c.GossipListen, "gossip-listen", c.GossipListen,
		"`host:port` for gossip, TCP and UDP (default: the advertised host, port 7946)")

	fs.Var(&c.FilesBudget, "files-budget",
		"disk `space` for artifacts, uploaded directories and saved caches; "+
			"beyond it, caches are removed and then uploads are refused (default: a quarter of the disk)")
	fs.StringVar(&c.FilesBucket, "files-bucket", c.FilesBucket,
		"store new artifacts, uploaded directories and saved caches in this `s3://BUCKET/PREFIX` instead of on the nodes; "+
			"must be the same on all nodes")
	c.S3.AddFlags(fs)

	fs.StringVar(&c.Profile, "profile", c.Profile,
		"`network` between the nodes: local, default or wan; must be the same on all nodes (to change it, restart them one by one)")
	fs.StringVar(&c.LogStore, "log-store", c.LogStore, "`store` for the Raft log: bolt or wal; to change it, reset the node")
	fs.Var(&c.LogBudget, "log-budget", "disk `space` for build logs; beyond it, the oldest complete logs are removed")
	fs.Uint64Var(&c.SnapshotEntries, "snapshot-entries", c.SnapshotEntries,
		"write a snapshot after this `number` of Raft log entries; must be the same on all nodes")
	fs.StringVar(&c.LogLevel, "log-level", c.LogLevel, "lowest `level` to log: trace, debug, info, warn or error")
	fs.BoolVar(&c.LogJSON, "log-json", c.LogJSON, "write the log as JSON, one object a line")
}

// Validate reports every invalid setting, and how to fix it.
func (c *Config) Validate() error {
	var errs []error
	bad := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }
	if c.DataDir == "" {
		bad("--data-dir is missing: name a directory on a local disk")
	}
	c.checkTLS(bad)
	c.checkAddresses(bad)
	c.checkFirstBoot(bad)
	c.checkFiles(bad)
	if err := fsm.ValidateZone(c.Zone); err != nil {
		bad("--zone: %w", err)
	}
	if c.Standby && c.Zone == "" {
		bad("--standby without --zone: name the zone whose voter this node stands by for")
	}
	if c.GossipKeyFile != "" {
		if _, err := raftnode.ReadGossipKey(c.GossipKeyFile); err != nil {
			bad("--gossip-key-file: %w", err)
		}
	}
	if _, err := raftnode.ProfileByName(c.Profile); err != nil {
		bad("--profile: %w", err)
	}
	if c.LogStore != raftnode.Bolt && c.LogStore != raftnode.WAL {
		bad("--log-store %q is unknown: use %s or %s", c.LogStore, raftnode.Bolt, raftnode.WAL)
	}
	if c.LogBudget < minLogBudget {
		bad("--log-budget %v is too small: at least %v", c.LogBudget, bytesize.Size(minLogBudget))
	}
	if c.SnapshotEntries < minSnapshotEntries {
		bad("--snapshot-entries %d is too small: at least %d", c.SnapshotEntries, minSnapshotEntries)
	}
	if hclog.LevelFromString(c.LogLevel) == hclog.NoLevel {
		bad("--log-level %q is unknown: use trace, debug, info, warn or error", c.LogLevel)
	}
	return errors.Join(errs...)
}

const (
	minLogBudget       = 256 << 20
	minFilesBudget     = 1 << 20
	minSnapshotEntries = 16
)

// gossipKey returns the file of the gossip key, or "" for no gossip. A node that waits to be added
// by hand does not look for others unless it is given a key.
func (c *Config) gossipKey() string {
	if !c.Gossip {
		return ""
	}
	file := filepath.Join(c.TLSDir, gossipFile)
	isAlone := len(c.Join) == 0 && c.BootstrapExpect == 0
	if _, err := os.Stat(file); err != nil || c.GossipKeyFile != "" || isAlone {
		return c.GossipKeyFile
	}
	return file
}

type problem func(format string, args ...any)

func (c *Config) checkFiles(bad problem) {
	if c.FilesBudget != 0 && c.FilesBudget < minFilesBudget {
		bad("--files-budget %v is too small: at least %v", c.FilesBudget, bytesize.Size(minFilesBudget))
	}
	switch {
	case c.FilesBucket == "" && c.S3 != s3.Options{}:
		bad("--s3-endpoint, --s3-addressing and --s3-role need --files-bucket")
	case c.FilesBucket != "" && !strings.HasPrefix(c.FilesBucket, s3.Scheme):
		bad("--files-bucket: use s3://BUCKET/PREFIX, and name the server with --s3-endpoint")
	}
}

// openBucket returns the bucket for files, or nil if there is none. It makes no connection.
func (c *Config) openBucket() (*s3.Place, error) {
	if c.FilesBucket == "" {
		return nil, nil
	}
	place, err := s3.Open(c.FilesBucket, c.S3)
	if err != nil {
		return nil, fmt.Errorf("--files-bucket: %w", err)
	}
	return place, nil
}

func (c *Config) checkTLS(bad problem) {
	if c.TLSDir == "" {
		bad("--tls-dir is missing: make one with 'weir tls cert create'")
		return
	}
	for _, name := range []string{caFile, certFile, keyFile} {
		if _, err := os.Stat(filepath.Join(c.TLSDir, name)); err != nil {
			bad("--tls-dir: %w (weir tls cert create writes it)", err)
		}
	}
	if node, err := c.loadNode(hclog.NewNullLogger()); err == nil {
		if err := c.checkCertificate(node.Certificate(), nil); err != nil {
			bad("%w", err)
		}
	}
}

// checkCertificate rejects a certificate that was issued for another node or host. It is called at
// startup, with a nil inUse, and before a new certificate replaces inUse.
func (c *Config) checkCertificate(cert, inUse *x509.Certificate) error {
	if name := mtls.NodeName(cert); inUse != nil && name != mtls.NodeName(inUse) {
		return fmt.Errorf("the certificate in --tls-dir is for node %q, but this is node %q: copy this node's own files there",
			name, mtls.NodeName(inUse))
	}
	// A single node's certificate need not name the advertised host: clients can dial another name
	// that the certificate has.
	hasPeers := len(c.Join) > 0 || c.BootstrapExpect > 1
	needsHost := hasPeers || (inUse != nil && c.checkCertifiedHost(inUse) == nil)
	if !needsHost {
		return c.checkName(cert)
	}
	return errors.Join(c.checkName(cert), c.checkCertifiedHost(cert))
}

// checkCertifiedHost rejects a certificate that does not name the advertised host, because other
// machines would reject it when they dial that address.
func (c *Config) checkCertifiedHost(cert *x509.Certificate) error {
	host, _, err := net.SplitHostPort(c.advertisedAddress())
	if err != nil || host == "" || isUnspecifiedHost(host) {
		return nil // checkAddresses reports this
	}
	if err := cert.VerifyHostname(host); err != nil {
		return fmt.Errorf("--advertise %s: the certificate in --tls-dir does not name host %s: "+
			"advertise a host that it names, or make a new one with 'weir tls cert create --name %s --host %[2]s'",
			c.advertisedAddress(), host, mtls.NodeName(cert))
	}
	return nil
}

func (c *Config) tlsFiles() mtls.Files {
	file := func(name string) string { return filepath.Join(c.TLSDir, name) }
	return mtls.Files{Cert: file(certFile), Key: file(keyFile), CA: file(caFile)}
}

func (c *Config) loadNode(log hclog.Logger) (*mtls.Node, error) {
	return mtls.LoadNode(c.tlsFiles(), log)
}

func (c *Config) checkName(cert *x509.Certificate) error {
	certified := mtls.NodeName(cert)
	if c.Name == "" || c.Name == certified {
		return nil
	}
	return fmt.Errorf("--name %s: the certificate is for node %q: "+
		"use --name %[2]s, or make a certificate for %[1]q with 'weir tls cert create'", c.Name, certified)
}

// Check runs Validate, and also checks that the node's certificate and log store are usable now.
func (c *Config) Check() error {
	if err := c.Validate(); err != nil {
		return err
	}
	node, err := c.loadNode(hclog.NewNullLogger())
	if err != nil {
		return err
	}
	if _, err := c.openBucket(); err != nil {
		return err
	}
	if err := raftnode.CheckStore(c.DataDir, c.LogStore); err != nil {
		return err
	}
	return c.checkCertifiedHost(node.Certificate())
}

func (c *Config) checkAddresses(bad problem) {
	host, _, err := net.SplitHostPort(c.Listen)
	if err != nil {
		bad("--listen %q is not host:port or :port: %w", c.Listen, err)
	}
	switch {
	case c.Advertise != "":
		if !isDialable(c.Advertise) {
			bad("--advertise %q: give the host:port that clients, workers and nodes dial%s", c.Advertise, zoneHint(c.Advertise))
		}
	case err == nil && (host == "" || isUnspecifiedHost(host)):
		bad("--advertise is missing, and --listen %s names no host: give the host:port that clients, workers and nodes dial", c.Listen)
	}
	if c.HTTPListen != "" {
		if _, _, err := net.SplitHostPort(c.HTTPListen); err != nil {
			bad("--http-listen %q is not host:port or :port: %w", c.HTTPListen, err)
		}
	}
}

func (c *Config) checkFirstBoot(bad problem) {
	for _, a := range c.Join {
		if !isDialable(a) {
			bad("--join %q: give the host:port that another node advertises%s", a, zoneHint(a))
		}
	}
	if c.BootstrapExpect < 0 {
		bad("--bootstrap-expect %d: give the number of nodes to begin with, usually 3", c.BootstrapExpect)
	}
	if c.BootstrapExpect > 1 && len(c.Join) == 0 && !c.hasState() {
		bad("--bootstrap-expect %d without --join: the node would wait forever; "+
			"name the other nodes (with --gossip-key-file on all, one of them is enough)", c.BootstrapExpect)
	}
}

// hasState reports whether the data directory has been used before.
func (c *Config) hasState() bool {
	entries, err := os.ReadDir(c.DataDir)
	return err == nil && len(entries) > 0
}

// advertisedAddress is the address that other machines dial.
func (c *Config) advertisedAddress() string {
	return cmp.Or(c.Advertise, c.Listen)
}

func isDialable(address string) bool {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return false
	}
	hasHost := host != "" && !isUnspecifiedHost(host)
	hasPort := port != "" && port != "0"
	isWellFormed := !strings.ContainsAny(address, " \t\n") && zoneHint(address) == ""
	return hasHost && hasPort && isWellFormed
}

// zoneHint returns an addition to an error message if address has an IPv6 zone, such as
// [fe80::1%eth0]:7000, and otherwise "".
func zoneHint(address string) string {
	if strings.Contains(address, "%") {
		return ", without a zone (%): other machines cannot use it, and no certificate can name it"
	}
	return ""
}

func isUnspecifiedHost(host string) bool {
	ip := net.ParseIP(host)
	return ip != nil && ip.IsUnspecified()
}

// NewLogger returns the logger that the configuration asks for.
func (c *Config) NewLogger(w io.Writer) hclog.Logger {
	return hclog.NewInterceptLogger(&hclog.LoggerOptions{
		Name: "weir", Level: hclog.LevelFromString(c.LogLevel), JSONFormat: c.LogJSON, Output: w,
		TimeFormat:        "2006-01-02T15:04:05.000Z07:00",
		IndependentLevels: true, // the audit logger keeps its own level
	})
}
