package cli

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/weirbuild/weir/"

// allowedImports lists the top-level directories that each top-level directory may import. All may
// also import the helpers in internal, which import only each other.
var allowedImports = map[string][]string{
	"internal":  {},
	"proto":     {"proto"},
	"fsm":       {"proto", "fsm"},
	"raftnode":  {"proto", "raftnode"},
	"scheduler": {"proto", "fsm", "raftnode", "scheduler"},
	"workerd":   {"proto", "workerd"},
	"cli":       {"proto", "fsm", "raftnode", "scheduler", "workerd", "cli"},
	"examples":  {"proto", "examples"},
	"docs":      {},
}

func TestImportsPointDown(t *testing.T) {
	out, err := exec.Command("go", "list", "-f", `{{.ImportPath}}{{range .Imports}} {{.}}{{end}}`, module+"...").Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	seen := 0
	for line := range strings.Lines(string(out)) {
		path, imports, _ := strings.Cut(strings.TrimSpace(line), " ")
		folder, ok := folderOf(path)
		// Skip test helper packages, because a test cluster needs workers too.
		if !ok || (folder != "internal" && strings.HasSuffix(path, "test")) {
			continue
		}
		seen++
		for _, imported := range strings.Fields(imports) {
			other, ours := folderOf(imported)
			if ours && other != "internal" && !slices.Contains(allowedImports[folder], other) {
				t.Errorf("%s imports %s: %s may import %v only", path, imported, folder, allowedImports[folder])
			}
			if kind := kindOf(imported); kind != "" && kind != kindOf(path) && strings.HasPrefix(path, module+"workerd/internal/") {
				t.Errorf("%s imports %s: move what they share to jobdir, container or executor", path, imported)
			}
		}
	}
	if seen < 20 {
		t.Errorf("go list named only %d packages of ours", seen)
	}
}

func folderOf(path string) (string, bool) {
	rest, ours := strings.CutPrefix(path, module)
	folder, _, _ := strings.Cut(rest, "/")
	folder, _, _ = strings.Cut(folder, ".")
	return folder, ours
}

// kindOf returns the kind of job that a package belongs to, or "". Neither another kind nor the
// worker's other internal packages may import it.
func kindOf(path string) string {
	rest, isKind := strings.CutPrefix(path, module+"workerd/internal/kind/")
	if !isKind {
		return ""
	}
	kind, _, _ := strings.Cut(rest, "/")
	return kind
}
