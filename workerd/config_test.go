//go:build linux

package workerd

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/workerd/internal/daemon/credentials"
	"github.com/weirbuild/weir/workerd/session/sessiontest"
)

func TestEveryMistakeIsNamed(t *testing.T) {
	c := sessiontest.Start(t, 1)
	dir := t.TempDir()
	good := []string{"--connect", c.Save(t, dir), "--state-dir", filepath.Join(dir, "s"), "--pool", "p", "--job-user", "nobody"}
	for _, test := range []struct{ flags, want string }{
		{"", ""},
		{"--label os=linux --label arch=arm64", ""},
		{"--state-dir=", "--state-dir is missing"},
		{"--pool=", "--pool is missing"},
		{"--slots 0", "--slots 0"},
		{"--work-dir " + filepath.Join(dir, "s", "work"), "inside the state directory"},
		{"--grace -1s", "--grace"},
		{"--metrics-listen 0.0.0.0:7002", "loopback"},
		{"--metrics-listen localhost:7002", ""},
		{"--log-level loud", "--log-level"},
		{"--label os", "name=value"},
		{"--label os=a --label arch=b --label os=c", "given twice"},
		{"--spool-limit 10", "--spool-limit"},
		{"--git-cache-limit 100GiB --min-free 0 --log-limit 1048576", ""},
		{"--connect /nowhere/at/all", "/nowhere/at/all"},
		{"--connect weir://nonsense", "parse capability"},
	} {
		cfg := Default()
		fs := pflag.NewFlagSet("worker", pflag.ContinueOnError)
		cfg.AddFlags(fs)
		testenv.Must(t, fs.Parse(append(good, strings.Fields(test.flags)...)))
		err := cfg.Complete()
		switch {
		case test.want == "" && err != nil:
			t.Errorf("%s: %v", test.flags, err)
		case test.want != "" && (err == nil || !strings.Contains(err.Error(), test.want)):
			t.Errorf("%s: %v, want it to say %q", test.flags, err, test.want)
		}
	}
}

func TestCapabilityIsForItsPool(t *testing.T) {
	c := sessiontest.Start(t, 1)
	capa, err := c.Capability(t).With(capability.ParamPool, "linux")
	testenv.Must(t, err)
	for pool, want := range map[string]string{"": "", "linux": "", "mac": "--pool mac: the capability is for pool linux"} {
		cfg := Default()
		cfg.Connect, cfg.Pool, cfg.StateDir, cfg.JobUser = capa.Reveal(), pool, t.TempDir(), "nobody"
		err := cfg.Complete()
		switch {
		case want == "" && (err != nil || cfg.Pool != "linux"):
			t.Errorf("--pool %q: %v, pool %q", pool, err, cfg.Pool)
		case want != "" && (err == nil || !strings.Contains(err.Error(), want)):
			t.Errorf("--pool %q: %v, want it to say %q", pool, err, want)
		}
	}
}

func TestWhereACapabilityComesFrom(t *testing.T) {
	c := sessiontest.Start(t, 1)
	want := c.Capability(t).Reveal()
	file := c.Save(t, t.TempDir())
	for _, connect := range []string{want, file, "@" + file} {
		got, err := credentials.Take(connect)
		if err != nil || got.Reveal() != want {
			t.Errorf("another capability, or %v", err)
		}
	}
	cfg := Default()
	if err := cfg.Complete(); err == nil || !strings.Contains(err.Error(), "--connect is missing") {
		t.Errorf("without a capability: %v", err)
	}
}

// The state and work directories may be relative to the directory in which the worker is started.
func TestRelativeDirectories(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	cfg := Default()
	cfg.Connect, cfg.Pool, cfg.StateDir, cfg.JobUser = sessiontest.Start(t, 1).Capability(t).Reveal(), "p", "state", "nobody"
	if err := cfg.Complete(); err != nil || cfg.StateDir != filepath.Join(dir, "state") || cfg.WorkDir != filepath.Join(dir, "state-work") {
		t.Errorf("it works in %q and %q: %v", cfg.StateDir, cfg.WorkDir, err)
	}
}

// The worker and the client library must not import fsm, raftnode, scheduler or cli.
func TestLayers(t *testing.T) {
	for _, pkg := range []string{"workerd", "proto/client"} {
		out, err := exec.Command("go", "list", "-deps", "github.com/weirbuild/weir/"+pkg).Output()
		testenv.Must(t, err)
		for dep := range strings.FieldsSeq(string(out)) {
			for _, layer := range []string{"fsm", "raftnode", "scheduler", "cli"} {
				top := "github.com/weirbuild/weir/" + layer
				if dep == top || strings.HasPrefix(dep, top+"/") {
					t.Errorf("%s depends on %s", pkg, dep)
				}
			}
		}
	}
}
