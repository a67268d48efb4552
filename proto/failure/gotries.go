package failure

import (
	"bytes"
	"slices"
)

// goTries collects the test cases in gotestsum's JUnit report, which has a separate case for each
// run of a test.
type goTries struct {
	tests   []*triedTest
	inSuite map[string]*triedTest // nil unless gotestsum wrote the current suite
}

type triedTest struct {
	firstFailure testCase
	runs, passes int
	hasPanicked  bool // gotestsum does not rerun tests after a panic
}

func (g *goTries) addTry(c testCase) {
	t := g.inSuite[c.name]
	if t == nil {
		t = new(triedTest)
		g.inSuite[c.name] = t
		g.tests = append(g.tests, t)
	}
	t.runs++
	t.hasPanicked = t.hasPanicked || bytes.Contains(c.body, []byte("\npanic: "))
	switch {
	case c.skipped && !c.failed:
	case !c.failed:
		t.passes++
	case !t.firstFailure.failed:
		t.firstFailure = c
	}
}

// addToReport counts each test once. A test that both failed and passed counts as passed under
// --rerun-fails, but as failed under -count. The report names neither flag, so a passing test that
// ran only once is taken as the sign of --rerun-fails: -count would have repeated it.
func (g *goTries) addToReport(r *Report) {
	isRerun := slices.ContainsFunc(g.tests, func(t *triedTest) bool { return t.runs == 1 && t.passes == 1 })
	for _, t := range g.tests {
		if isRerun && t.passes == 1 && !t.hasPanicked {
			r.Tests++
		} else {
			r.addTest(t.firstFailure)
		}
	}
}

// addProperty handles a property of the current suite. The property go.version marks the suite as
// written by gotestsum.
func (g *goTries) addProperty(name string) {
	if name == "go.version" {
		g.inSuite = map[string]*triedTest{}
	}
}
