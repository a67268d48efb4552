package scheduler

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/scheduler/internal/auth"
)

func TestValidateListsEveryProblem(t *testing.T) {
	c := Default()
	c.Listen, c.Profile, c.LogStore, c.LogLevel, c.LogBudget = "0.0.0.0:7000", "fast", "tape", "loud", 1
	c.SnapshotEntries = 1
	c.Join, c.BootstrapExpect = []string{"0.0.0.0:1"}, -1
	err := c.Validate()
	if err == nil {
		t.Fatal("no error")
	}
	for _, want := range []string{"--data-dir", "--tls-dir", "--advertise", "--join", "--bootstrap-expect",
		"--profile", "--log-store", "--log-budget", "--snapshot-entries", "--log-level"} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("%s is not named in:\n%v", want, err)
		}
	}
}

func TestValidateFirstBoot(t *testing.T) {
	tlsDir := t.TempDir()
	for _, name := range []string{caFile, certFile, keyFile} {
		testenv.Must(t, os.WriteFile(filepath.Join(tlsDir, name), nil, 0o600))
	}
	used := t.TempDir()
	testenv.Must(t, os.WriteFile(filepath.Join(used, "node-id"), nil, 0o600))
	for name, c := range map[string]struct {
		change func(*Config)
		want   string // empty if the configuration is valid
	}{
		"single":               {func(c *Config) { c.BootstrapExpect = 1 }, ""},
		"three":                {func(c *Config) { c.BootstrapExpect = 3; c.Join = []string{"a:1", "b:1"} }, ""},
		"joins":                {func(c *Config) { c.Join = []string{"a:1"} }, ""},
		"has state":            {func(c *Config) { c.DataDir = used }, ""},
		"added by hand":        {func(*Config) {}, ""},
		"three without others": {func(c *Config) { c.BootstrapExpect = 3 }, "name the other nodes"},
		"gossip finds nobody":  {func(c *Config) { c.BootstrapExpect = 3; c.GossipKeyFile = "key" }, "one of them is enough"},
		"three with state":     {func(c *Config) { c.BootstrapExpect = 3; c.DataDir = used }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := Default()
			cfg.DataDir, cfg.TLSDir, cfg.Listen = filepath.Join(t.TempDir(), "data"), tlsDir, "10.0.0.1:7000"
			c.change(&cfg)
			err := cfg.Validate()
			if c.want == "" && err != nil {
				t.Errorf("refused: %v", err)
			}
			if c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)) {
				t.Errorf("have %v, want %q", err, c.want)
			}
		})
	}
}

// The audit is written whatever the level of the log.
func TestAuditIsLoggedAtEveryLevel(t *testing.T) {
	for _, level := range []string{"error", "off"} {
		cfg := Default()
		cfg.LogLevel = level
		var out bytes.Buffer
		logger := cfg.NewLogger(&out)
		guard := auth.New(auth.Config{Logger: logger})
		guard.Alert("192.0.2.1:1", "no certificate")
		logger.Named("other").Warn("this is not for the log")
		if text := out.String(); !strings.Contains(text, "audit: refused") || strings.Count(text, "\n") != 1 {
			t.Errorf("at level %s the log is %q", level, text)
		}
	}
}

// The certificate must name the advertised host. Otherwise the other nodes could not dial this
// node, and it would drop out of the cluster.
func TestCertificateIsForTheAdvertisedHost(t *testing.T) {
	ca, err := mtls.NewAuthority("test", time.Hour)
	testenv.Must(t, err)
	dir := t.TempDir()
	pair, err := ca.Issue(mtls.Request{Role: mtls.RoleNode, Name: "n1", Hosts: []string{"n1.example.org", "::1"}, Valid: time.Hour})
	testenv.Must(t, err)
	if err := errors.Join(ca.Save(filepath.Join(dir, caFile), filepath.Join(dir, "ca-key.pem")),
		pair.Save(filepath.Join(dir, certFile), filepath.Join(dir, keyFile))); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		advertise string
		join      []string
		starts    bool
		says      string // the error that --check gives; empty if there is none
	}{
		{"n1.example.org:7000", []string{"n2:7000"}, true, ""},
		{"[::1]:7000", []string{"n2:7000"}, true, ""},
		{"[::1%lo]:7000", []string{"n2:7000"}, false, "without a zone"},
		{"n1:7000", []string{"n2:7000"}, false, "does not name host n1"},
		// a single node starts, since it can be dialled as n1.example.org
		{"n1:7000", nil, true, "does not name host n1"},
	} {
		cfg := Default()
		cfg.DataDir, cfg.TLSDir, cfg.Advertise, cfg.Join = filepath.Join(dir, "data"), dir, c.advertise, c.join
		if err := cfg.Validate(); (err == nil) != c.starts {
			t.Errorf("start with --advertise %s --join %v: %v", c.advertise, c.join, err)
		}
		if err := cfg.Check(); (err == nil) != (c.says == "") || (err != nil && !strings.Contains(err.Error(), c.says)) {
			t.Errorf("check --advertise %s --join %v: %v, want %q", c.advertise, c.join, err, c.says)
		}
	}
}
