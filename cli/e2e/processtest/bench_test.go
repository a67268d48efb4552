//go:build linux

package processtest

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local/bench"
	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/workerd/testsupport/dockertest"
)

// Every section of weir bench runs and measures something. Whether it meets its targets depends on the machine.
func TestEveryBenchSection(t *testing.T) {
	testenv.ReleaseOnly(t)
	t.Parallel() // safe in parallel, because the benchmarks' load is brief
	const small = "--smoke --log-store wal --in-flight 16 --profile wan --round-trip 50ms --load-for 300ms --workers 120 -o json"
	sections, _ := bench.Sections()
	for _, section := range sections {
		t.Run(section, func(t *testing.T) {
			t.Parallel()
			cmd := exec.Command(weirtest.Program(t), strings.Fields("bench --only "+section+" "+small)...)
			if section == "dockerfile" {
				cmd.Env = append(os.Environ(), "PATH="+dockertest.BuildKitDir(t)+":"+os.Getenv("PATH"))
			}
			var progress strings.Builder
			cmd.Stderr = &progress
			out, err := cmd.Output()
			if err != nil && strings.Contains(progress.String(), "this section needs") {
				testenv.Missing(t, progress.String())
			}
			var figures []bench.Figure
			if err == nil {
				err = json.Unmarshal(out, &figures)
			}
			if err != nil {
				t.Fatalf("%v\n%s", err, &progress)
			}
			if !slices.ContainsFunc(figures, func(f bench.Figure) bool { return f.Section == section && f.Value > 0 }) {
				t.Errorf("nothing was measured:\n%s", out)
			}
			for _, f := range figures {
				if f.Want == "a working cluster" || (f.Name == "leases lost" && f.Value > 0) || (f.Name == "wan, 50ms: commit" && f.Value < 0.05) {
					t.Errorf("want a working cluster, no lost lease, and commits that take a round trip: %+v", f)
				}
			}
		})
	}
}

func TestQueueBenchFollowsTheLogStore(t *testing.T) {
	testenv.ReleaseOnly(t)
	t.Parallel()
	for flags, want := range map[string]string{"": raftnode.DefaultLogStore, "--log-store wal": raftnode.WAL} {
		dir := t.TempDir()
		args := append(strings.Fields("bench --only queue --smoke "+flags), "--dir", dir)
		if out, err := exec.Command(weirtest.Program(t), args...).CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		logs, err := filepath.Glob(filepath.Join(dir, "*", "n1", "log"))
		if err != nil || len(logs) == 0 {
			t.Fatalf("found no node's log in %s: %v", dir, err)
		}
		log, err := os.ReadFile(logs[0])
		if err != nil || !strings.Contains(string(log), "store="+want) {
			t.Errorf("with %q, want the store %s: %v\n%s", flags, want, err, log)
		}
	}
}

func TestBenchRefusesUnknownSections(t *testing.T) {
	if out, err := exec.Command(weirtest.Program(t), "bench", "--only", "log").CombinedOutput(); err == nil ||
		!strings.Contains(string(out), `there is no section "log"`) {
		t.Errorf("%v\n%s", err, out)
	}
}
