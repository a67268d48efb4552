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

const printFormVariable = "WEIR_TESTENV_PRINT_FORM"

func TestMain(m *testing.M) {
	if os.Getenv(printFormVariable) != "" {
		flag.Parse()
		fmt.Print(IsPackageShrunk())
		return
	}
	m.Run()
}

func TestRunIsQuickUnlessMoreIsWanted(t *testing.T) {
	for _, c := range []struct {
		variable, flags string
		isQuick         bool
	}{
		{"", "", true},
		{"", "-test.v -test.timeout=10m -test.count=1", true},
		{"", "-test.run=A", false},
		{"", "-test.bench=A", false},
		{"", "-timed", false},
		{"WEIR_TEST_SLOW=1", "", false},
		{"WEIR_TEST_RELEASE=1", "", false},
		{"WEIR_NO_SKIP=1", "", false},
		{"WEIR_NO_SKIP=1", "-test.short -test.run=A", true},
	} {
		child := exec.Command(os.Args[0], strings.Fields(c.flags)...)
		child.Env = append(strings.Fields(c.variable), printFormVariable+"=1")
		out, err := child.Output()
		if err != nil || string(out) != fmt.Sprint(c.isQuick) {
			t.Errorf("%+v: got %s, %v", c, out, err)
		}
	}
}

// Only this package may call testing.Short, so that a search for its functions finds every test
// that does less in a quick run.
func TestOnlyThisPackageReadsShort(t *testing.T) {
	project := os.DirFS("../..")
	err := fs.WalkDir(project, ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || path.Ext(name) != ".go" || path.Dir(name) == "internal/testenv" {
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
