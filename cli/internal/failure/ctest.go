package failure

import "bytes"

var (
	// ctestOutput matches a line of a test under ctest -V, which mixes the output of parallel tests.
	ctestOutput = re(`^(\d+): (.*)`)
	ctestResult = re(`^[ \d/]*Test +#(\d+): .*?( Passed +)?[\d.]+ sec$`)
)

// beginCTestFailure returns a suspect if a sanitizer's report begins at a line of ctest -V.
func (f *Finder) beginCTestFailure(line rawLine) *candidate {
	if line.text[0] < '1' || line.text[0] > '9' || !bytes.Contains(line.text, []byte("Sanitizer: ")) {
		return nil
	}
	m := ctestOutput.FindSubmatch(line.text)
	if m == nil || !sanitizerRule.start.Match(m[2]) {
		return nil
	}
	c := sanitizerRule.startCandidate(f, rawLine{line.number, m[2]})
	c.proven, c.ctestNumber = false, string(m[1])
	return c
}

// followCTest gives the suspect the lines of its own test, until that test's result proves or clears it.
func (f *Finder) followCTest(line rawLine) {
	c := f.best
	if m := ctestOutput.FindSubmatch(line.text); m != nil {
		if string(m[1]) == c.ctestNumber && !c.closed {
			c.addNextLine(f, rawLine{line.number, m[2]})
		}
	} else if m := ctestResult.FindSubmatch(line.text); m != nil && string(m[1]) == c.ctestNumber {
		c.proven, c.closed = true, true
		if len(m[2]) > 0 {
			f.best = nil
		}
	}
}
