//go:build linux

package setup

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/cli/internal/cmdline"
	"github.com/weirbuild/weir/internal/s3"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler"
)

func newNodeFlags() *pflag.FlagSet {
	cfg, flags := scheduler.Default(), pflag.NewFlagSet("", pflag.ContinueOnError)
	cfg.AddFlags(flags)
	cmdline.AddConfigFlag(flags)
	return flags
}

// newAgentFlags stands in for the agent's command, whose package imports this one.
func newAgentFlags() *pflag.FlagSet {
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	for _, name := range []string{"connect", "to", "metrics-listen", "http-proxy"} {
		flags.String(name, "", "")
	}
	flags.Duration("every", time.Hour, "")
	flags.Int("keep", 48, "")
	new(s3.Options).AddFlags(flags)
	return flags
}

// reportSettings returns what a node on the machine would report.
func reportSettings(t *testing.T, m Machine) *pb.NodeSettings {
	flags := newNodeFlags()
	wantError(t, cmdline.LoadSettings(flags, []string{"WEIR_CONFIG=" + m.underRoot(configDir+"/"+NodeConfig)}), "")
	report := m.NewSettingsReporter(flags, newAgentFlags)()
	report.Name = "n1"
	return report
}

// parseRecord reads words of the form KEY=VALUE. The agent's keys begin with "agent:".
func parseRecord(name, text string) *pb.NodeSettings {
	record := &pb.NodeSettings{Name: name}
	for word := range strings.FieldsSeq(text) {
		key, value, _ := strings.Cut(word, "=")
		s := &pb.NodeSetting{File: NodeConfig, Key: key, Value: value, Withheld: value == "withheld"}
		if key, ok := strings.CutPrefix(key, "agent:"); ok {
			s.File, s.Key = AgentConfig, key
		}
		record.Settings = append(record.Settings, s)
	}
	return record
}

func describeCarried(c Carried) string {
	var words []string
	for _, s := range c.Settings {
		words = append(words, strings.TrimSuffix(fmt.Sprintf("%s=%s (%s%s)", s.Key, s.Value, s.Remark, s.LeftOut), " ()"))
	}
	return strings.Join(words, ", ")
}

func TestSettingsGoFromMachineToMachine(t *testing.T) {
	f := newNodeFile(newAuthority(), "n1")
	plain := newMachine(t, configDir+"/"+NodeConfig, nodeConfig(f).text, backupConfig, backupSettings)
	if got := describeCarried(ChooseSettings("n1", []*pb.NodeSettings{reportSettings(t, plain)}, nil)); got != "profile=wan" {
		t.Errorf("a machine without edits reports %s", got)
	}

	const edited = `{name: n1, advertise: "203.0.113.201:7000", listen: "203.0.113.201:7000", http-listen: "", gossip: false,
  tls-dir: /etc/weir/tls, data-dir: /var/lib/weir, log-budget: 5GB, snapshot-entries: 99, files-bucket: "s3://b/a #1", s3-role: true}`
	old := reportSettings(t, newMachine(t, configDir+"/"+NodeConfig, edited, backupConfig, "to: s3://b/c\nevery: 15m\n"))
	ChooseSettings("n1", []*pb.NodeSettings{old}, nil).AddTo(&f)
	m := newMachine(t)
	for range 2 {
		wantError(t, m.InstallNode(f), "")
		if got := reportSettings(t, m); got.String() != old.String() || len(got.Settings) != 12 {
			t.Errorf("the new machine reports\n%v\nand the old one\n%v", got, old)
		}
	}
	if address, isSet := newMachine(t).PlannedNodeSetting(f, "http-listen"); address != "" || !isSet {
		t.Errorf("the planned http-listen is %q, %v", address, isSet)
	}
}

func TestSettingsReportHasNoSecrets(t *testing.T) {
	const dropIn = "/etc/systemd/system/weir-server.service.d/keys.conf"
	for agent, want := range map[string]string{
		"connect: weir://SECRET\nhttp-proxy: http://me:SECRET@p\ns3-endpoint: https://s?SECRET": "withheld",
		"aws-key: SECRET": backupConfig,
		"keep: SECRET":    backupConfig,
	} {
		report := reportSettings(t, newMachine(t, backupConfig, agent, nodeEnvFile, "A=SECRET", dropIn, "SECRET"))
		if text := report.String(); strings.Contains(text, "SECRET") || !strings.Contains(text, want) ||
			!slices.Contains(report.Files, nodeEnvFile) || !slices.Contains(report.Files, dropIn) {
			t.Errorf("with %q, the node reports %s", agent, text)
		}
	}
	if newMachine(t).NewSettingsReporter(newNodeFlags(), newAgentFlags) != nil {
		t.Error("a node without set-up's configuration file reports settings")
	}
}

func TestChooseSettingsBringsBackNothingOutdatedInSilence(t *testing.T) {
	for _, c := range []struct{ n1, n2, n3, want string }{
		{"http-listen=:1", "http-listen=:1", "http-listen=:1", "http-listen=:1"},
		{"http-listen=a:1", "http-listen=b:1", "http-listen=c:1", "http-listen=c:1"},
		{"http-listen=:2", "http-listen=:2", "http-listen=:1", "http-listen=:1 (the other nodes have :2)"},
		{"agent:to=B", "agent:to=B", "", "to=the usual value (the other nodes have B)"},
		{"files-bucket=B", "files-bucket=B", "files-bucket=A", "files-bucket=B (as on the other nodes; n3 had A)"},
		{"", "", "files-bucket=A", "files-bucket=the usual value (as on the other nodes; n3 had A)"},
		{"files-bucket=A", "files-bucket=B", "files-bucket=A", "files-bucket=A (n2 has B)"},
		{"standby=true", "", "bootstrap-expect=1 agent:connect=x", ""},
	} {
		gone := parseRecord("n4", "files-bucket=old http-listen=old")
		gone.GoneMs = 1
		recorded := []*pb.NodeSettings{parseRecord("n1", c.n1), parseRecord("n2", c.n2), parseRecord("n3", c.n3), gone}
		if got := describeCarried(ChooseSettings("n3", recorded, []string{"n3"})); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}

	// In a restore, the nodes that ran keep their values, and a new name gets the cluster's.
	recorded := []*pb.NodeSettings{parseRecord("n1", "files-bucket=A profile=wan"), parseRecord("n2", "files-bucket=B profile=wan")}
	for name, want := range map[string]string{
		"n1": "files-bucket=A (the other nodes have B), profile=wan",
		"n9": "files-bucket=the usual value (n1 has A), profile=wan",
	} {
		if got := describeCarried(ChooseSettings(name, recorded, nil)); got != want {
			t.Errorf("%s: got %q", name, got)
		}
	}
}

func TestClusterWideSettingsAgreeWithTheHelp(t *testing.T) {
	newNodeFlags().VisitAll(func(f *pflag.Flag) {
		if strings.Contains(f.Usage, "same on all nodes") && !(SettingID{NodeConfig, f.Name}).isClusterWide() {
			t.Errorf("a replacement could get another %s than the other nodes have", f.Name)
		}
		if cmdline.IsRepeatable(f.Value) && !slices.Contains(identityKeys, f.Name) {
			t.Errorf("%s is a list, but only single values are carried over", f.Name)
		}
	})
}

// newRootedShell returns a shell that sees the machine's /etc and /usr/share, and no systemd.
func newRootedShell(t *testing.T, m Machine) Shell {
	paths := strings.NewReplacer(" /etc/", " "+m.Root+"/etc/", " /usr/share/", " "+m.Root+"/usr/share/", "~weir", m.Root,
		" /var/lib/", " "+m.Root+"/var/lib/")
	return func(script string) (string, error) {
		return LocalShell(t.Context())("systemctl() { false; }\n" + paths.Replace(script))
	}
}

func TestFitMachineLeavesOutWhatWouldNotWork(t *testing.T) {
	const (
		bucket = "files-bucket=s3://b s3-endpoint=https://s"
		given  = "files-bucket=s3://b, s3-endpoint=https://s"
		noKeys = "files-bucket=s3://b (the machine has no keys for S3 in /etc/weir/node.env), s3-endpoint=https://s (it needs the bucket)"
		keys   = "AWS_ACCESS_KEY_ID=x"
	)
	for _, c := range []struct {
		record string
		files  []string
		want   string
	}{
		{bucket, nil, noKeys},
		{bucket, []string{nodeEnvFile, "AWS_REGION=a\nexport " + keys}, noKeys},
		{bucket, []string{nodeEnvFile, "# " + keys + "\nWEIR_LOG_LEVEL=info", backupEnvFile, keys}, noKeys},
		{bucket, []string{nodeEnvFile, keys}, given},
		{bucket, []string{"/etc/systemd/system/weir-server.service.d/a.conf", "EnvironmentFile=/etc/keys"}, given},
		{bucket, []string{nodeDataDir + "/.aws/credentials", "[default]"}, given},
		{bucket + " s3-role=true", nil, given + ", s3-role=true"},
		{"s3-role=true", nil, "s3-role=true (it needs the bucket)"},
		{"agent:to=s3://b", nil, "to=s3://b (the machine has no keys for S3 in /etc/weir/backup/agent.env)"},
		{"agent:to=s3://b agent:s3-endpoint=withheld", []string{backupEnvFile, keys}, "to=s3://b (a setting for its server is left out)"},
		{"agent:to=/no/such/mount", nil, "to=/no/such/mount (the machine lacks this path)"},
		{"agent:to=/ data-dir=/", nil, "data-dir=/ (set-up uses its own directories), to=/"},
		{"http-listen=203.0.113.201:1 listen=[::]:2", nil, "http-listen=203.0.113.201:1 (the machine lacks this address), listen=[::]:2"},
		{"standby=true", nil, "standby=true (the node has no zone)"},
		{"gossip=false log-level=warn", []string{configDir + "/" + NodeConfig, "gossip: true"}, "log-level=warn (the machine's own node.yaml lacks it)"},
	} {
		carried := ChooseSettings("n1", []*pb.NodeSettings{parseRecord("n1", c.record)}, nil)
		wantError(t, carried.FitMachine(newRootedShell(t, newMachine(t, c.files...)), ""), "")
		if got := describeCarried(carried); !strings.HasSuffix(got, c.want) || carried.LacksBucketKeys != (c.want == noKeys) {
			t.Errorf("%s with %q: got %q, %+v", c.record, c.files, got, carried)
		}
	}
}

func TestTrustDropInsKeepsTheBucket(t *testing.T) {
	const wrapper = "[Service]\nExecStart=\nExecStart=/usr/bin/with-keys weir server --config /etc/weir/node.yaml"
	for dir, isTrusted := range map[string]bool{"weir-server.service.d": true, "service.d": true, "weir-worker.service.d": false} {
		carried := ChooseSettings("n1", []*pb.NodeSettings{parseRecord("n1", "files-bucket=s3://b s3-endpoint=https://s")}, nil)
		m := newMachine(t, "/etc/systemd/system/"+dir+"/keys.conf", wrapper)
		wantError(t, carried.FitMachine(newRootedShell(t, m), ""), "")
		carried.TrustDropIns()
		var f NodeFile
		carried.AddTo(&f)
		if carried.LacksBucketKeys == isTrusted || (f.Settings == "files-bucket: s3://b\ns3-endpoint: https://s\n") != isTrusted {
			t.Errorf("with %s: %+v", dir, carried)
		}
	}
}

func TestGeneralDropInIsNoSignOfKeys(t *testing.T) {
	m := newMachine(t, "/etc/systemd/system/service.d/10-timeout-abort.conf", "[Service]\nTimeoutStopFailureMode=abort")
	if p := (machineProbe{shell: newRootedShell(t, m)}); p.hasNodeDropIns() {
		t.Error("the drop-in counts")
	}
}

func TestBadVariablesAreNamedWithoutTheirValues(t *testing.T) {
	const good = "# a\n; b\n\nA=b#c\r\n B = \"c # d\"\nC='two\nlines'\nD=e\\\nf\n"
	m := newMachine(t, backupEnvFile, good, nodeEnvFile, good+"export A=SECRET\nA=SECRET # mine\nSECRET\nA=\"SECRET\" # mine")
	warnings, err := CheckEnvFiles(newRootedShell(t, m))
	wantError(t, err, "")
	said := strings.Join(warnings, "") + hideAssignments("weir-server.service: Ignoring invalid environment assignment 'export A=SECRET': /etc/x\nnext")
	if len(warnings) != 1 || !strings.Contains(said, "line 10, 11, 12, 13 of") || strings.Contains(said, "SECRET") || !strings.HasSuffix(said, "\nnext") {
		t.Errorf("set-up says %q", said)
	}
}

func TestServicesMayEnterAPrivateConfigDir(t *testing.T) {
	m := newMachine(t, nodeEnvFile, "")
	wantError(t, os.Chmod(m.underRoot(configDir), 0o700), "")
	wantError(t, m.installConfig(config{name: NodeConfig}, true), "")
	if info, err := os.Stat(m.underRoot(configDir)); err != nil || info.Mode().Perm() != 0o711 {
		t.Errorf("the directory is %v, %v", info, err)
	}
}

func TestOpeningTheConfigDirExposesNoVariables(t *testing.T) {
	m := newMachine(t, nodeEnvFile, "A=b", backupEnvFile, "A=b")
	files := []string{m.underRoot(nodeEnvFile), m.underRoot(backupEnvFile)}
	for _, file := range files {
		wantError(t, os.Chmod(file, 0o644), "")
	}
	wantError(t, os.Chmod(m.underRoot(configDir), 0o700), "")
	wantError(t, m.makeConfigDir(), "")
	for _, file := range files {
		if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%s is %v, %v", file, info, err)
		}
	}
}

func TestUnclosedQuoteIsFound(t *testing.T) {
	for text, isUnclosed := range map[string]bool{
		"A=\"SECRET\n":                  true,
		"A='SECRET\nB=c\n":              true,
		"A=\"SECRET\nB=\"c\"\n":         true,
		"A=\"SECRET\\\"":                true,
		"A=it's\nB=\"c\\\"d\"\n":        false,
		"A=\"two\nbGluZXM=\"\nB='\"'\n": false,
	} {
		warnings, err := CheckEnvFiles(newRootedShell(t, newMachine(t, nodeEnvFile, text)))
		wantError(t, err, "")
		said := strings.Join(warnings, "")
		if strings.Contains(said, "unclosed quote") != isUnclosed || strings.Contains(said, "SECRET") || strings.Contains(said, "misreads") {
			t.Errorf("of %q, set-up says %q", text, said)
		}
	}
}
