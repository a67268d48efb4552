//go:build linux

package processtest

import (
	"encoding/json"
	"os/exec"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

// The benchmarks that the manual quotes, in a small form. A busy machine may miss their targets.
func TestManualBenchmarks(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	t.Parallel() // its load lasts only a moment
	cmd := exec.Command(binary, strings.Fields("bench --only distance,sizing --quick --profile wan --round-trip 50ms --load-for 300ms --workers 120 -o json")...)
	var progress strings.Builder
	cmd.Stderr = &progress
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v\n%s", err, &progress)
	}
	var figures []struct {
		Name  string
		Value float64
	}
	if err := json.Unmarshal(out, &figures); err != nil {
		t.Fatal(err)
	}
	values := map[string]float64{}
	for _, f := range figures {
		values[f.Name] = f.Value
	}
	if lost, ok := values["leases lost"]; !ok || lost > 0 || values["wan, 50ms: commit"] < 0.05 {
		t.Errorf("want no lost lease, and commits that take a round trip:\n%s", out)
	}
}
