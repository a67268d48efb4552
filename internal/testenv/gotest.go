package testenv

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// longDiffTests fail with a cmp.Diff of about 80 lines.
const longDiffTests = `package cart

import (
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func diffPrices() string {
	before, after := map[string]int{}, map[string]int{}
	for i := range 40 {
		item := fmt.Sprintf("item %02d", i)
		before[item], after[item] = i, i+100
	}
	return cmp.Diff(before, after)
}

func TestPrices(t *testing.T) {
	t.Run("in_euros", func(t *testing.T) {
		for i := range 8 {
			t.Log("loading list", i)
		}
		t.Errorf("prices mismatch (-want +got):\n%s", diffPrices())
	})
}

func TestBareDiff(t *testing.T) {
	t.Error(diffPrices())
}
`

// FailWithLongDiff runs go test with flags on a package whose tests fail with a long cmp.Diff, and returns
// the output. TestPrices/in_euros fails at cart_test.go:24, after some t.Log. TestBareDiff fails at line 29,
// with nothing but the diff. The version of go-cmp is the one that weir's dependencies select.
func FailWithLongDiff(t testing.TB, flags ...string) string {
	t.Helper()
	Slow(t, "runs go test")
	found, err := exec.Command("go", "mod", "download", "-json", "github.com/google/go-cmp").Output()
	if err != nil {
		Missing(t, fmt.Sprintf("this test needs the module go-cmp: %v: %s", err, found))
	}
	var module struct{ Dir string }
	Must(t, json.Unmarshal(found, &module))
	goMod := fmt.Sprintf("module cart\ngo 1.22\nrequire github.com/google/go-cmp v0.0.0\nreplace github.com/google/go-cmp => %q\n", module.Dir)
	cmd := exec.Command("go", append([]string{"test", "-vet=off"}, flags...)...)
	cmd.Dir = t.TempDir()
	Must(t, os.WriteFile(filepath.Join(cmd.Dir, "go.mod"), []byte(goMod), 0o600))
	Must(t, os.WriteFile(filepath.Join(cmd.Dir, "cart_test.go"), []byte(longDiffTests), 0o600))
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != 1 {
		t.Fatalf("go test should fail: %v: %s", err, out)
	}
	return string(out)
}
