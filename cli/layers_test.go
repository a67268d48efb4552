package cli

import (
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/workerd"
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

// internalLayers lists the folders of two directories, the highest layer first. A folder may import
// only those on later lines. DESIGN.md shows the same lists.
var internalLayers = map[string][]string{
	"cli/internal/": {
		"local submit workerproc",
		"web attach ocluster",
		"admin",
		"cmdline credentials worktree",
		"jobs",
		"cmdenv",
		"ui",
	},
	"workerd/internal/": {
		"kind daemon",
		"jobdir consoles",
		"container jobfiles git",
		"dirs attempt health journal",
		"trash process",
		"diskspace",
	},
}

// listImports returns a line for each package: its path, and the paths that it imports on this system.
func listImports(t *testing.T) string {
	out, err := exec.Command("go", "list", "-f", `{{.ImportPath}}{{range .Imports}} {{.}}{{end}}`, module+"...").Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	return string(out)
}

func TestImportsPointDown(t *testing.T) {
	seen := 0
	for line := range strings.Lines(listImports(t)) {
		path, imports, _ := strings.Cut(strings.TrimSpace(line), " ")
		folder, ok := folderOf(path)
		// Skip test helper packages, because a test cluster needs workers too.
		if !ok || (folder != "internal" && strings.HasSuffix(path, "test")) {
			continue
		}
		seen++
		for imported := range strings.FieldsSeq(imports) {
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

func TestInternalFoldersImportOnlyLowerLayers(t *testing.T) {
	imports := listImports(t)
	for dir, layers := range internalLayers {
		for line := range strings.Lines(imports) {
			paths := strings.Fields(line)
			folder, layer := findLayer(paths[0], dir, layers)
			if folder == "" || strings.HasSuffix(paths[0], "test") { // support for tests may need any layer
				continue
			}
			if layer < 0 {
				t.Errorf("%s%s is in no layer: add it to internalLayers and to DESIGN.md", dir, folder)
			}
			for _, imported := range paths[1:] {
				other, otherLayer := findLayer(imported, dir, layers)
				if other != "" && other != folder && otherLayer <= layer {
					t.Errorf("%s imports %s, but %s is not on a later line than %s", paths[0], imported, other, folder)
				}
			}
		}
	}
}

func TestDesignShowsTheInternalLayers(t *testing.T) {
	_, design, _ := strings.Cut(readDesign(t), "\n## The tree\n")
	for dir, layers := range internalLayers {
		_, rest, _ := strings.Cut(design, "\n"+dir+"\n")
		lines := strings.Split(rest, "\n")
		for i, layer := range layers {
			if i >= len(lines) || !strings.HasPrefix(lines[i], "  "+layer+"  ") {
				t.Errorf("line %d below %s in DESIGN.md does not name %q", i+1, dir, layer)
			}
		}
	}
}

// The link test does not see the paths in DESIGN.md's drawings, since they are no links.
func TestDesignNamesOnlyPathsThatExist(t *testing.T) {
	paths := regexp.MustCompile(`\b(cli|fsm|internal|proto|raftnode|scheduler|workerd)(/[a-z0-9_]+)+(\.go)?`)
	for _, path := range paths.FindAllString(readDesign(t), -1) {
		if _, err := os.Stat("../" + path); err != nil {
			t.Errorf("DESIGN.md names %s: %v", path, err)
		}
	}
}

func readDesign(t *testing.T) string {
	text, err := os.ReadFile("../DESIGN.md")
	if err != nil {
		t.Fatal(err)
	}
	return strings.ReplaceAll(string(text), "\r\n", "\n")
}

// findLayer returns the folder of dir that has a package, or "", and the index of that folder's layer, or -1.
func findLayer(path, dir string, layers []string) (folder string, layer int) {
	rest, isInside := strings.CutPrefix(path, module+dir)
	if !isInside {
		return "", -1
	}
	folder, _, _ = strings.Cut(rest, "/")
	return folder, slices.IndexFunc(layers, func(line string) bool { return slices.Contains(strings.Fields(line), folder) })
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

// The worker repeats the number, because it may not import fsm.
func TestWorkerAnnouncesTheNewestFeatureLevel(t *testing.T) {
	if level := workerd.Default().FeatureLevel; level != fsm.FeatureLevel {
		t.Errorf("the worker announces level %d, want %d", level, fsm.FeatureLevel)
	}
}
