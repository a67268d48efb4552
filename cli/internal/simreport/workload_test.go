package simreport

import (
	"os"
	"strings"
	"testing"
)

func TestWorkloadWithMoreTextIsRefused(t *testing.T) {
	workload, err := os.ReadFile("../../../examples/sim/warm.json")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := readWholeWorkload(strings.NewReader(string(workload) + "---\n{}")); err == nil || !strings.Contains(err.Error(), "more text") {
		t.Errorf("have %v, want a refusal", err)
	}
}
