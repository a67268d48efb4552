package failure

// maxNextestTries limits the number of tests whose failed first try is kept.
const maxNextestTries = 64

var (
	nextestTryRule  = nextestRule("TRY ")
	nextestFirstTry = re(`^ *TRY 1 [A-Z+ /-]+ \[ *[\d.]+s\] \(─+\) (.+)`)
	nextestFlaky    = re(`^ *FLKY-FL \d+/\d+ \[ *[\d.]+s\] \( *\d+/\d+\) (.+)`)
)

// nextestTries keeps the failed first tries of the tests that cargo-nextest retries. With
// --flaky-result fail, a test that passed on a retry still fails the run, and only the failed try
// shows what was wrong.
type nextestTries struct {
	byTest  map[string]*candidate
	current *candidate
}

// addLine returns a candidate if the line says that a flaky test fails the run.
func (n *nextestTries) addLine(f *Finder, line rawLine) *candidate {
	if c := n.current; c != nil && !c.closed {
		c.addNextLine(f, line)
	}
	if !hasAnyPrefix(line.text, "  TRY 1 ", " FLKY-FL ") {
		return nil
	}
	if m := nextestFirstTry.FindSubmatch(line.text); m != nil && len(n.byTest) < maxNextestTries {
		if n.byTest == nil {
			n.byTest = map[string]*candidate{}
		}
		n.current = nextestTryRule.startCandidate(f, line)
		n.byTest[string(m[1])] = n.current
	}
	m := nextestFlaky.FindSubmatch(line.text)
	if m == nil || f.goTests.isRunning() { // inside a running Go test, the line may come from a tool that the test ran
		return nil
	}
	c := n.byTest[string(m[1])]
	if c == nil {
		c = &candidate{rule: nextestTryRule, anchor: line.number}
	}
	c.lines = append(c.lines[:min(len(c.lines), maxLines-1)], line.copyToLine())
	c.proven = true
	c.closed = true
	return c
}
