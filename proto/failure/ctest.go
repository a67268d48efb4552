package failure

import "bytes"

var (
	// ctestOutput matches a line of test output under ctest -V. It starts with the test's number,
	// because ctest interleaves the output of parallel tests.
	ctestOutput = re(`^(\d+): (.*)`)
	ctestResult = re(`^[ \d/]*Test +#(\d+): .*?( Passed +)?[\d.]+ sec$`)
)

// beginCTestFailure returns an unproven candidate if a sanitizer's report begins at this line of
// ctest -V output.
func (f *Finder) beginCTestFailure(line rawLine) *candidate {
	if line.text[0] < '1' || line.text[0] > '9' || !bytes.Contains(line.text, []byte("Sanitizer: ")) {
		return nil
	}
	m := ctestOutput.FindSubmatch(line.text)
	if m == nil || !sanitizerRule.start.Match(m[2]) {
		return nil
	}
	c := sanitizerRule.startCandidate(f, rawLine{line.number, line.position, m[2]})
	c.proven = false
	c.ctestNumber = string(m[1])
	return c
}

// followCTest adds to the current candidate the lines of the test that printed it. When that test's
// result arrives, it marks the candidate as proven if the test failed, and drops it if the test
// passed.
func (f *Finder) followCTest(line rawLine) {
	c := f.best
	if m := ctestOutput.FindSubmatch(line.text); m != nil {
		if string(m[1]) == c.ctestNumber && !c.closed {
			c.addNextLine(f, rawLine{line.number, line.position, m[2]})
		}
	} else if m := ctestResult.FindSubmatch(line.text); m != nil && string(m[1]) == c.ctestNumber {
		c.proven = true
		c.closed = true
		if len(m[2]) > 0 {
			f.best = nil
		}
	}
}
