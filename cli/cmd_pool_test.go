//go:build linux

package cli

import (
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// Every pool setting has a flag, and --reset accepts the name of that flag.
func TestPoolSettingsCanAllBeReset(t *testing.T) {
	fields, err := poolFields(poolFlagNames())
	testenv.Must(t, err)
	known := (&pb.PoolConfig{}).ProtoReflect().Descriptor().Fields()
	for i := range known.Len() {
		name := string(known.Get(i).Name())
		// The field recipient has no flag, because weir pool rotate-key changes it.
		if has, choice := slices.Contains(fields, name), name != "recipient"; has != choice {
			t.Errorf("a flag is for %s: %v, want %v", name, has, choice)
		}
	}
	if len(fields) != known.Len()-1 {
		t.Errorf("%d flags are for %d fields: %v", len(fields), known.Len(), fields)
	}
	code, _, said := run(t, "pool", "set", "p", "--reset", "max-queued,queue", "--connect", "x")
	if code != cmdenv.ExitUsage || !strings.Contains(said, "--reset queue: there is no such setting; use any of") || !strings.Contains(said, "keep-for") {
		t.Errorf("an unknown choice: exit code %d, %s", code, said)
	}
	if code, _, said := run(t, "pool", "set", "p", "--cached-cost", "-1s", "--connect", "x"); code != cmdenv.ExitUsage ||
		!strings.Contains(said, `"-1s" is negative`) {
		t.Errorf("a cost below 0: exit code %d, %s", code, said)
	}
	if code, _, said := run(t, "pool", "set", "p", "--connect", "x"); code != cmdenv.ExitUsage || !strings.Contains(said, "nothing to change") {
		t.Errorf("no choice: exit code %d, %s", code, said)
	}
}

// In the protocol, 0 means "use the default". A user who types 0 means "no limit" or "none", so
// weir must not silently apply the default.
func TestPoolSettingOfZeroIsNotIgnored(t *testing.T) {
	for _, args := range [][]string{{"set", "p", "--attempts", "4"}, {"create", "p"}} {
		args = append(append([]string{"pool"}, args...), "--keep-jobs", "0", "--connect", "x")
		if code, _, said := run(t, args...); code != cmdenv.ExitUsage ||
			!strings.Contains(said, "--keep-jobs 0: want a value above 0") || !strings.Contains(said, "--reset keep-jobs") {
			t.Errorf("%v: exit code %d, %s", args, code, said)
		}
	}
	fs := pflag.NewFlagSet("pool", pflag.ContinueOnError)
	addPoolFlags(fs, &pb.PoolConfig{})
	testenv.Must(t, fs.Parse([]string{"--max-running=0", "--wait-limit=0s", "--attempts=2", "--steal=off"}))
	if lifted, err := settingsGivenAsZero(fs); err != nil || !slices.Equal(lifted, []string{"max-running", "wait-limit"}) {
		t.Errorf("limits that 0 lifts: %v, %v", lifted, err)
	}
	// Each flag must distinguish a value of 0 from not being given.
	for _, name := range poolFlagNames() {
		if f := fs.Lookup(name); !slices.Contains([]string{"learn", "steal", "share-caches", "terminals", "hold-back",
			"reserve-memory"}, name) && f.Value.Set("0") == nil && f.Value.String() != f.DefValue {
			t.Errorf("--%s 0 reads as %q", name, f.Value)
		}
	}
}
