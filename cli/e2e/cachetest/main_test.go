//go:build linux

package cachetest

import (
	"cmp"
	"flag"
	"os"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/testenv"
)

var (
	seed         = flag.Uint64("seed", 1, "decides the history")
	jobCount     = flag.Int("jobs", 0, "`number` of jobs in each history (default: a few dozen)")
	compareUnits = flag.Bool("units", true, "compare the compiled units too, not only the results")
)

func TestMain(m *testing.M) { os.Exit(weirtest.Main(m)) }

// TestQuickHistory builds with make, on the host.
func TestQuickHistory(t *testing.T) {
	makeTool.needPrograms(t)
	playHistory(t, setting{tool: makeTool, jobs: cmp.Or(*jobCount, testenv.Shrink(t, 30, 3))})
}

// TestLongHistory adds other tools, containers, and workers whose jobs have the same path.
func TestLongHistory(t *testing.T) {
	testenv.NeedRoot(t)
	testenv.Need(t, "unshare", "util-linux")
	for name, c := range map[string]struct {
		tool tool
		jobs int
	}{
		"make-briefly": {makeTool, 25}, "make": {makeTool, 80},
		"ninja": {ninjaTool, 30}, "cmake": {cmakeTool, 20}, "cargo": {cargoTool, 20},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "make-briefly" {
				testenv.ReleaseOnly(t)
			}
			t.Parallel()
			c.tool.needPrograms(t)
			s := setting{tool: c.tool, jobs: cmp.Or(*jobCount, c.jobs), sharesPaths: true}
			if c.tool.isMake {
				s.registry = serveImages(t)
			}
			playHistory(t, s)
		})
	}
}
