//go:build linux

package engines

import (
	"os"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/workerd"
	"github.com/weirbuild/weir/workerd/supervise"
)

func TestMain(m *testing.M) {
	supervise.Main()
	os.Exit(m.Run())
}

// withFlags returns the engines of a worker that is started with the given flags.
func withFlags(t *testing.T, args ...string) *Engines {
	t.Helper()
	f := pflag.NewFlagSet("worker", pflag.ContinueOnError)
	x := New(f)
	testenv.Must(t, f.Parse(args))
	return x
}

// All problems with a worker's engine flags are reported before it starts anything.
func TestCheck(t *testing.T) {
	err := withFlags(t, "--docker=podman", "--custom=deploy", "--registry-mirror=docker.io", "--allow-push=A b").Check(workerd.Config{})
	for _, want := range []string{`unknown engine "podman"`, "write KIND=/path/to/program", "write REGISTRY=URL", `allow pushes to "A b"`} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
	const nothing = "this worker may not run any jobs: give --allow-command, --allow-sandbox, "
	if err := withFlags(t).Check(workerd.Config{}); err == nil || !strings.HasPrefix(err.Error(), nothing) {
		t.Errorf("without flags: %v", err)
	}
	// Check accepts a missing program. The program may appear when its disk is mounted, so the
	// worker's service manager should retry.
	if err := withFlags(t, "--custom=deploy=/not/there/yet").Check(workerd.Config{}); err != nil {
		t.Errorf("with a program that is away: %v", err)
	}
	var many []string
	for range jobkind.MaxKinds {
		many = append(many, "--custom=k=/bin/true")
	}
	if err := withFlags(t, many...).Check(workerd.Config{}); err == nil || !strings.HasPrefix(err.Error(), "--custom is given 64 times: give it at most ") {
		t.Errorf("with too many kinds: %v", err)
	}
}

// Jobs of some kinds require a label. Every worker that runs such a kind has the label.
func TestLabels(t *testing.T) {
	testenv.Slow(t, "makes namespaces or mounts")
	if got := withFlags(t, "--allow-command").Labels(); got != nil {
		t.Errorf("a worker that runs commands has %q", got)
	}
	if got := withFlags(t, "--allow-command", "--allow-obuilder").Labels(); len(got) != 1 || got[0] != "obuilder=yes" {
		t.Errorf("a worker that runs OBuilder jobs has %q", got)
	}
}
