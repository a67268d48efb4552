package setup

import (
	"cmp"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/cli/internal/cmdline"
	"github.com/weirbuild/weir/internal/text/textfile"
	"github.com/weirbuild/weir/proto/pb"
)

// A node's machine is usually dead when its settings are needed, and the cluster's directory misses what the
// operator edits on a node. So each node reports its settings, and the leader keeps them in the replicated
// state, and thereby in snapshots.

// identityKeys say who a node or its agent is, and how it finds its cluster. Set-up chooses them anew for each
// machine, so they are neither reported nor carried over.
var identityKeys = []string{cmdline.ConfigFlag, "name", "advertise", "zone", "bootstrap-expect", "join", "connect"}

// unreportedFiles are patterns for the files that configure the two services, and may contain secrets. A node
// reports only their paths.
var unreportedFiles = []string{
	nodeEnvFile, "/etc/systemd/system/" + NodeService.Unit + ".service.d/*.conf",
	backupEnvFile, "/etc/systemd/system/" + BackupService.Unit + ".service.d/*.conf",
}

// NewSettingsReporter returns the function with which a node reports its machine's settings, or nil if the node
// does not read the node.yaml that set-up writes. nodeFlags are the settings that the node runs with.
// newAgentFlags returns a new set of the snapshot agent's flags.
func (m Machine) NewSettingsReporter(nodeFlags *pflag.FlagSet, newAgentFlags func() *pflag.FlagSet) func() *pb.NodeSettings {
	valueOf := func(key string) string { return nodeFlags.Lookup(key).Value.String() }
	if filepath.Clean(valueOf(cmdline.ConfigFlag)) != m.underRoot(configDir+"/"+NodeConfig) {
		return nil
	}
	_, port, _ := net.SplitHostPort(cmp.Or(valueOf("advertise"), valueOf("listen"))) // the node has checked both
	// The usual profile is that of the plan, which a node does not know. So it always reports its profile.
	usual := map[string]string{"listen": ":" + port, "tls-dir": tlsDir, "data-dir": nodeDataDir, "log-json": "true", "profile": ""}
	ofNode := listUnusualSettings(NodeConfig, nodeFlags, func(f *pflag.Flag) string {
		if value, ok := usual[f.Name]; ok {
			return value
		}
		return f.DefValue
	})
	return func() *pb.NodeSettings {
		ofAgent, err := m.readAgentSettings(newAgentFlags)
		report := &pb.NodeSettings{Settings: slices.Concat(ofNode, ofAgent), Files: m.listUnreportedFiles()}
		if err != nil {
			report.Files = append(report.Files, backupConfig)
		}
		return report
	}
}

// readAgentSettings returns the settings in which agent.yaml differs from the one that set-up writes. It reads the
// file as the agent does, so that no text which the agent would refuse gets into the cluster's state.
func (m Machine) readAgentSettings(newAgentFlags func() *pflag.FlagSet) ([]*pb.NodeSetting, error) {
	text, err := m.readIfExists(backupConfig)
	if err != nil || text == nil {
		return nil, err
	}
	have := newAgentFlags()
	usual := newAgentFlags()
	if err := cmp.Or(loadAgentFlags(have, textfile.String(text)), loadAgentFlags(usual, backupSettings)); err != nil {
		return nil, err
	}
	return listUnusualSettings(AgentConfig, have, func(f *pflag.Flag) string { return usual.Lookup(f.Name).Value.String() }), nil
}

func loadAgentFlags(flags *pflag.FlagSet, text string) error {
	pairs, err := cmdline.ReadPairs(text)
	if err != nil {
		return err
	}
	return cmdline.SetFromPairs(flags, backupConfig, pairs)
}

// listUnusualSettings returns the flags that do not have their usual values, as settings of file.
func listUnusualSettings(file string, flags *pflag.FlagSet, usualValue func(*pflag.Flag) string) (settings []*pb.NodeSetting) {
	flags.VisitAll(func(f *pflag.Flag) {
		switch value := f.Value.String(); {
		case slices.Contains(identityKeys, f.Name), value == usualValue(f):
		case strings.ContainsAny(value, "@?"): // as in a URL with a password or a token
			settings = append(settings, &pb.NodeSetting{File: file, Key: f.Name, Withheld: true})
		default:
			settings = append(settings, &pb.NodeSetting{File: file, Key: f.Name, Value: strings.ToValidUTF8(value, "?")})
		}
	})
	return settings
}

func (m Machine) listUnreportedFiles() (files []string) {
	for _, pattern := range unreportedFiles {
		paths, _ := filepath.Glob(m.underRoot(pattern)) // the patterns are valid
		for _, path := range paths {
			if info, err := os.Lstat(path); err == nil && info.Size() > 0 {
				files = append(files, strings.ToValidUTF8(filepath.Dir(pattern)+"/"+filepath.Base(path), "?"))
			}
		}
	}
	return files
}
