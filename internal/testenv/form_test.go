package testenv

import (
	"bytes"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"strings"
	"testing"
)

const probeVariable = "WEIR_TESTENV_PROBE"

var _ = flag.Int("histories", 0, "stands for a test's own flag")

// TestProbe prints its form in a process that runProbe has started.
func TestProbe(t *testing.T) {
	if os.Getenv(probeVariable) == "" {
		return
	}
	fmt.Println("size", Shrink(t, 100, 8))
	t.Run("slow", func(t *testing.T) { Slow(t, "takes seconds") })
	t.Run("nightly", func(t *testing.T) { ReleaseOnly(t) })
}

func runProbe(variables, flags string) (output string, err error) {
	child := exec.Command(os.Args[0], strings.Fields(flags)...)
	child.Env = append(strings.Fields(variables), probeVariable+"=1")
	out, err := child.CombinedOutput()
	return string(out), err
}

func TestOnlyTheVariablesChooseTheForm(t *testing.T) {
	quick := []string{"size 8", "takes seconds (WEIR_TEST_SLOW=1 runs it)", "(WEIR_TEST_RELEASE=1 runs it)"}
	full := []string{"size 100", "PASS: TestProbe/slow", "SKIP: TestProbe/nightly"}
	for _, c := range []struct {
		variables, flags string
		want             []string
	}{
		{"", "", quick},
		{"", "-test.bench=A -test.count 1", quick},
		{"WEIR_NO_SKIP=1", "", quick},
		{"WEIR_TEST_SLOW=1", "", full},
		{"WEIR_TEST_SLOW=1", "-test.short -histories 2000", full},
		{"WEIR_TEST_RELEASE=1", "", []string{"size 100", "PASS: TestProbe/slow", "PASS: TestProbe/nightly"}},
	} {
		out, err := runProbe(c.variables, "-test.v -test.run=^TestProbe$ "+c.flags)
		for _, want := range c.want {
			if err != nil || !strings.Contains(out, want) {
				t.Errorf("%s %s: got %v, want %q in:\n%s", c.variables, c.flags, err, want, out)
			}
		}
	}
}

func TestOwnFlagIsAnErrorInAQuickRun(t *testing.T) {
	for _, flags := range []string{"-test.run=^$ -histories 2000", "--histories=2000 -test.run=^TestProbe$"} {
		if out, err := runProbe("", flags); err == nil || !strings.Contains(out, "-histories") || !strings.Contains(out, "set "+FullForm) {
			t.Errorf("%s: got %v: %s", flags, err, out)
		}
	}
}

func TestNoTestReadsShort(t *testing.T) {
	project := os.DirFS("../..")
	err := fs.WalkDir(project, ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || path.Ext(name) != ".go" || name == "internal/testenv/form_test.go" {
			return err
		}
		text, err := fs.ReadFile(project, name)
		if bytes.Contains(text, []byte("testing.Short")) || bytes.Contains(text, []byte(`"test.short"`)) {
			t.Errorf("%s reads -short: use testenv.Slow, IsShrunk or IsPackageShrunk", name)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
