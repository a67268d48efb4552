//go:build linux && !quick

package replaytest

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

// feature is something that teams combine with the others.
type feature string

const (
	ciFlag      feature = "--ci"
	cacheBranch feature = "--cache-branch"
	dockerfile  feature = "a Dockerfile"
	emptyPool   feature = "an empty pool"
)

var features = []feature{emptyPool, cacheBranch, dockerfile, ciFlag}

type pair [2]feature

func (p pair) has(f feature) bool   { return slices.Contains(p[:], f) }
func (p pair) situation() situation { return situation(p[0] + " and " + p[1]) }
func (p pair) isRefused() bool      { return p.has(dockerfile) && p.has(cacheBranch) }

// event is a commit for which CI runs.
type event struct {
	name, ref string // as GitHub gives them
	script    string // changes the user's tree
}

// Each edit keeps the size of the file, so that only its content or its time shows the change.
var events = []event{
	{"push", "refs/heads/main", "echo one >src/a.txt; echo kept >src/b.txt; make -s"},
	{"pull_request", "refs/pull/1/merge", "git checkout -q --detach; echo two >src/a.txt; make -sB"},
	{"pull_request", "refs/pull/1/merge", "echo six >src/a.txt"}, // leaves a generated file outdated, so the check fails
	{"push", "refs/heads/main", "git checkout -q main; echo ten >src/a.txt; rm src/b.txt; make -sB"},
}

var intendedDifferencesOfPairs = []intendedDifference{}

func TestPairsOfFeaturesGiveTheResultsOfTheLastRelease(t *testing.T) {
	testenv.NeedRoot(t)
	testenv.Need(t, "make", "make")
	testenv.Need(t, "runc", "runc")
	released := weirtest.ReleasedProgram(t)
	c := &comparison{t: t, release: readVersion(t, released), intended: intendedDifferencesOfPairs, hasOccurred: map[int]bool{}}
	registry := enginetest.ServeBusybox(t)
	old, current := startTeam(t, released, registry, "old"), startTeam(t, weirtest.Program(t), registry, "current")
	for i, first := range features {
		for _, second := range features[i+1:] {
			c.comparePair(pair{first, second}, old, current)
		}
	}
	c.checkIntendedDifferencesOccurred()
}

// comparePair runs CI for all events of a new project.
func (c *comparison) comparePair(p pair, old, current *team) {
	old.startProject()
	current.startProject()
	for i, e := range events {
		job := fmt.Sprintf("event %d (%s)", i+1, e.name)
		old.pushCommit(e)
		current.pushCommit(e)
		got, plain := current.runStep(p, e), current.runPlainly(p, e)
		c.compareJobs(step{situation: p.situation()}, job, old.runStep(p, e), got, plain)
		for aspect, want := range plain { // both programs could be wrong in the same way
			if got.aspects[aspect] != want {
				c.t.Errorf("%s, %s: %s is %q, want %q\n%s", p.situation(), job, aspect, got.aspects[aspect], want, strings.TrimSpace(got.messages))
			}
		}
	}
}
