//go:build linux

package citest

import (
	"os"
	"regexp"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/testenv"
)

// readGuideBlock returns the first block of code below a heading of docs/ci.md.
func (w *world) readGuideBlock(heading string) string {
	w.Helper()
	page, err := os.ReadFile("../../../docs/ci.md")
	w.Must(err)
	match := regexp.MustCompile("(?s)## " + heading + "\n.*?```\\w*\n(.*?)```").FindSubmatch(page)
	if match == nil {
		w.Fatalf("the guide has no block below %q", heading)
	}
	return string(match[1])
}

// countingMakefile prints how many sources ccache had to compile. Its program fails unless c.c returns 0.
const countingMakefile = `export CCACHE_STATSLOG := $(CURDIR)/stats
build/app: build/a.o build/b.o build/c.o
	cc $^ -o $@
build/%.o: %.c
	mkdir -p build; $(CC) -c $< -o $@
test: build/app
	@echo "compiled: $$(grep -c '^cache_miss' stats)."
	build/app
`

func (w *world) commitCountingProject() {
	w.Helper()
	w.commit(map[string]string{
		".weir.yaml": "pool: " + pool, ".gitignore": "build", "Makefile": countingMakefile,
		"a.c": "int a;", "b.c": "int b;", "c.c": "int main(void) { return 0; }",
	})
}

// checkOnGitHub runs a script as a step for a push of the current branch.
func (w *world) checkOnGitHub(script string, code int, want ...string) {
	w.Helper()
	const variables = "set -e; export GITHUB_ACTIONS=true GITHUB_EVENT_NAME=push GITHUB_OUTPUT=$PWD/../output GITHUB_REF="
	r := w.newRunner()
	r.nameDefaultBranch()
	r.checkScript(variables+w.runGit("symbolic-ref", "HEAD")+"\n"+script, code, want...)
}

func TestGuidesCcacheRecipeKeepsTheWorkOfAFailedPush(t *testing.T) {
	testenv.Need(t, "ccache", "ccache")
	t.Parallel()
	w := newWorldWithoutWorker(t, local.Config{Nodes: 1})
	w.startWorker("w1")
	w.startWorker("w2")
	step := w.readGuideBlock("Keep the work of a failed build")
	w.runGit("checkout", "-q", "-b", "topic")
	w.commitCountingProject()
	w.commit(map[string]string{"c.c": "int main(void) { return 1; }"})
	w.checkOnGitHub(step, 1, "compiled: 3.")
	w.commit(map[string]string{"c.c": "int main(void) { return 0; }"})
	w.checkOnGitHub(step, 0, "compiled: 1.")
}

func TestGuidesTwoStepsTestTheirOwnPush(t *testing.T) {
	testenv.Need(t, "cc", "gcc")
	t.Parallel()
	w := newWorldWithoutWorker(t, local.Config{Nodes: 1})
	w.startWorker("w1")
	steps := w.readGuideBlock("Pass files to a later step")
	w.commitCountingProject()
	w.checkOnGitHub(steps, 0)
	w.commit(map[string]string{"c.c": "int main(void) { return 3; }"})
	w.checkOnGitHub("GITHUB_EVENT_NAME=merge_group\n"+steps, 1, "exited with code 3")
}
