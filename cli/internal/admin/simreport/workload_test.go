package simreport

import (
	"os"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestWorkloadWithMoreTextIsRefused(t *testing.T) {
	workload, err := os.ReadFile("../../../../examples/sim/warm.json")
	testenv.Must(t, err)
	if _, err := readWholeWorkload(strings.NewReader(string(workload) + "---\n{}")); err == nil || !strings.Contains(err.Error(), "more text") {
		t.Errorf("have %v, want a refusal", err)
	}
}
