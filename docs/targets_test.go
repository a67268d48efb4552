package docs

import (
	"io/fs"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

// findInFile returns the first group of every match of a pattern in a file of the repository.
func findInFile(t *testing.T, name, pattern string) (groups []string) {
	t.Helper()
	text, err := fs.ReadFile(repository, name)
	testenv.Must(t, err)
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(string(text), -1) {
		groups = append(groups, match[1])
	}
	if len(groups) == 0 {
		t.Fatalf("nothing in %s matches %s", name, pattern)
	}
	return groups
}

func listMakeTargets(t *testing.T) []string { return findInFile(t, "Makefile", `(?m)^(\w[\w-]*):`) }

func TestMakeHelpShowsEveryTarget(t *testing.T) {
	help, err := exec.Command(testenv.Need(t, "make", "make"), "-C", "..", "help").Output()
	testenv.Must(t, err)
	for _, target := range listMakeTargets(t) {
		if !strings.Contains(string(help), "  make "+target+" ") {
			t.Errorf("make help does not show %s: describe it after ## in the Makefile", target)
		}
	}
}

func TestContributingSaysWhereEveryTestTargetRuns(t *testing.T) {
	table := strings.Join(findInFile(t, "docs/contributing.md", `(?m)^\| (?:CI,|nightly,|manual) (.*)`), "\n")
	for _, target := range listMakeTargets(t) {
		if strings.Contains(target, "test") && !strings.HasSuffix(target, "-deps") && !strings.Contains(table, "`"+target+"`") {
			t.Errorf("docs/contributing.md does not say where make %s runs", target)
		}
	}
}

func TestNightlyWorkflowRunsEveryPart(t *testing.T) {
	parts := strings.Fields(findInFile(t, ".ci/nightly", `all=\((.*)\)`)[0])
	jobs := strings.Split(findInFile(t, ".github/workflows/nightly.yml", `part: \[(.*)\]`)[0], ", ")
	if !slices.Equal(jobs, parts) {
		t.Errorf("the workflow runs %q, and .ci/nightly has %q", jobs, parts)
	}
}
