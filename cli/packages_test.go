package cli

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

// Every package has a doc comment.
func TestEveryPackageIsDocumented(t *testing.T) {
	out, err := exec.Command("go", "list", "-f", `{{.ImportPath}}|{{.Doc}}`, module+"...").Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	for line := range strings.Lines(string(out)) {
		path, doc, _ := strings.Cut(strings.TrimSpace(line), "|")
		if doc == "" && !strings.Contains(path, "/pb") {
			t.Errorf("package %s has no doc comment", path)
		}
	}
}

// The Go version that the README names can build weir, starting with its .0 release, so building
// weir dev downloads no other toolchain.
func TestReadmeGoVersionIsSufficient(t *testing.T) {
	readme, err := os.ReadFile("../README.md")
	testenv.Must(t, err)
	_, asked, _ := strings.Cut(string(readme), "With Go ")
	asked, _, _ = strings.Cut(asked, ",")
	mod, err := os.ReadFile("../go.mod")
	if err != nil || !strings.Contains(string(mod), "\ngo "+asked+".0\n") {
		t.Errorf("go.mod wants another Go than %q, which the README asks for (%v)", asked, err)
	}
}
