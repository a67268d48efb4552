//go:build linux

package processtest

import (
	"fmt"
	"slices"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/testenv"
)

// The generated repository has a file and a directory for each package, and a directory for every four.
const (
	testPackages   = 1000
	testTreeInodes = testPackages * 9 / 4
)

func TestPullRequestIsCopiedOnceForAllBases(t *testing.T) {
	testenv.NeedRoot(t)
	const bases = 8
	p := startPullRequests(t, 2*testPackages)
	p.startWorker(p.Binary, 4)
	p.buildBases(bases)
	old := p.listTrees()
	p.runJobs(p.proposeChange(), bases*jobsPerBase, 0)
	p.awaitWorkDir(isKeptCheckout)
	_, inodes := p.measureSpace(old)
	if trees := float64(inodes) / (2 * testTreeInodes); trees < 1 || trees >= 2.2 {
		t.Errorf("the checkout and the results have the inodes of %.2f trees", trees)
	}
}

func TestCopiesSurviveUpgradeAndDowngrade(t *testing.T) {
	testenv.NeedRoot(t)
	released := weirtest.ReleasedProgram(t)
	p := startPullRequests(t, testPackages)
	// Each variant is a new step, which reads the copy.
	checkFiles := func(pull string, variant int) {
		for base := range 2 {
			command := fmt.Sprintf("test $(find opam-repository -name opam | wc -l) = %d # %d", testPackages+1, variant)
			p.awaitJob(p.startJob(pull, base, command))
		}
	}
	p.startWorker(released, 2)
	p.buildBases(2)
	first := p.proposeChange()
	checkFiles(first, 0)
	stored := p.listTrees()

	p.startWorker(p.Binary, 2)
	checkFiles(first, 0)
	if trees := p.listTrees(); !slices.Equal(trees, stored) {
		t.Errorf("after the upgrade, steps have run again: %d results have become %d", len(stored), len(trees))
	}
	second := p.proposeChange()
	checkFiles(second, 0)

	p.startWorker(released, 2)
	checkFiles(first, 1)
	checkFiles(second, 1)
	p.startWorker(p.Binary, 2)
	checkFiles(second, 2)
}
