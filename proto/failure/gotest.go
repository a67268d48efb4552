package failure

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"strings"
)

const (
	maxGoOutput    = 4 << 20 // bytes kept for tests that have no result yet
	goEntryBytes   = 100     // memory overhead counted for each test and each line
	assertionLines = 10      // lines kept of a test's output, from its first assertion
	messageLines   = 9       // lines kept from the beginning of a long message that does not look like an assertion
	trailingLines  = 6       // lines kept from the end of a test's output
	maxGoFailures  = 4       // failures kept for a test and its subtests
)

var (
	goMessage   = re(`^\s+([^\s:]+\.go):(\d+):( |$)`)
	goTestFrame = re(`^\s+(\S+_test\.go):(\d+) `)
)

// isAssertion reports whether a test's message looks like a failed check. It has to guess, because
// t.Error and t.Log look the same in the output of go test.
func isAssertion(text []byte) bool {
	for _, word := range []string{"want", ": expected", ", expected", "Expected", "unexpected", "Error Trace:", "mismatch", " != "} {
		if bytes.Contains(text, []byte(word)) {
			return true
		}
	}
	return false
}

// testOutput is what is kept of one test's output.
type testOutput struct {
	assertion []Line // the lines around the first message that looks like an assertion
	anchor    int    // the line number at which that message starts; 0: there is none yet
	last      []Line // the latest lines that are not in assertion
	message   []Line // the beginning of the message that goes on in assertion, or else in last
	start     int    // the position of the first line
	bytes     int
}

func (o *testOutput) addLine(line rawLine) {
	kept := line.copyToLine()
	o.start = cmp.Or(o.start, kept.position)
	o.bytes += len(kept.Text) + goEntryBytes
	switch {
	case o.anchor == 0 && isAssertion(line.text):
		o.assertion = append(o.last, kept)
		o.last = nil
		o.anchor = line.number
		for _, l := range o.assertion {
			if isGoMessage(l) {
				o.anchor = l.Number
			}
		}
	case o.anchor != 0 && len(o.assertion) < assertionLines:
		o.assertion = append(o.assertion, kept)
	default:
		o.last = append(o.last, kept)
		if len(o.last) > trailingLines {
			o.retireLine(o.last[0])
			o.last = slices.Delete(o.last, 0, 1)
		}
	}
}

// retireLine takes a line that no longer fits into last. It keeps the line if that is near the
// beginning of a message, which says where and why the test has failed.
func (o *testOutput) retireLine(l Line) {
	switch {
	case o.anchor == 0 && isGoMessage(l):
		for _, old := range o.message {
			o.bytes -= len(old.Text) + goEntryBytes
		}
		o.message = append(o.message[:0], l)
	case o.anchor == 0 && len(o.message) > 0 && len(o.message) < messageLines:
		o.message = append(o.message, l)
	default:
		o.bytes -= len(l.Text) + goEntryBytes
	}
}

// longMessage returns the beginning of the message that holds the assertion or, without one, of the last
// message. It returns nil if that message begins in assertion or last.
func (o *testOutput) longMessage() []Line {
	following := o.last
	if o.anchor != 0 {
		following = o.assertion
	}
	beginsLater := slices.ContainsFunc(following, func(l Line) bool {
		return isGoMessage(l) && (o.anchor == 0 || l.Number <= o.anchor)
	})
	if beginsLater {
		return nil
	}
	return o.message
}

// isGoMessage reports whether a line is the first of a message from t.Error or t.Log.
func isGoMessage(l Line) bool {
	return strings.Contains(l.Text, ".go:") && goMessage.MatchString(l.Text)
}

// goTests reads the output of go test -v, which prints a test's messages long before the test's
// result, interleaved with the messages of parallel tests.
type goTests struct {
	outputs map[string]*testOutput // by test name, for tests that have no result yet
	current *testOutput            // the output of the test that is printing now
	bytes   int
}

func (g *goTests) isRunning() bool { return len(g.outputs) > 0 }

// parseResult parses a line such as "--- FAIL: TestName (0.01s)".
func parseResult(text []byte) (name string, failed, ok bool) {
	text = bytes.TrimLeft(text, " ")
	if !hasAnyPrefix(text, "--- FAIL: ", "--- PASS: ", "--- SKIP: ") {
		return "", false, false
	}
	name, _, _ = strings.Cut(string(text[len("--- FAIL: "):]), " ")
	return name, text[4] == 'F', true
}

// addLine follows which test is printing, and keeps the line for that test. It returns a candidate, a possible
// cause of the build's failure, if the line says that a test failed.
func (g *goTests) addLine(line rawLine) *candidate {
	text := line.text
	if i := bytes.Index(text, []byte("--- FAIL: Test")); i > 0 && text[0] != ' ' {
		// the result may follow output that lacks a newline
		text = text[i:]
	}
	name, failed, isResult := parseResult(text)
	switch {
	case isResult && failed && text[0] == '-': // Only the results of subtests are indented.
		// A result for a test that never started may just be text that a running test printed, so
		// it is not proven.
		c := &candidate{goTest: &goFailure{name: name}, anchor: line.number, proven: !g.isRunning() || g.outputs[name] != nil}
		c.goTest.addTest(line, g.takeOutput(name))
		return c
	case isResult:
		g.takeOutput(name)
	case hasAnyPrefix(text, "=== FAIL: "):
		return beginSummaryFailure(line)
	case hasAnyPrefix(text, "=== RUN ", "=== CONT ", "=== NAME "):
		g.selectTest(string(bytes.TrimSpace(text[len("=== CONT"):])))
	case hasAnyPrefix(text, "ok  \t", "FAIL\t"), string(text) == "PASS": // A package has ended.
		*g = goTests{}
	case g.current != nil && !hasAnyPrefix(text, "=== "):
		g.bytes -= g.current.bytes
		g.current.addLine(line)
		g.bytes += g.current.bytes
	}
	if g.bytes > maxGoOutput {
		g.dropOutputs()
	}
	return nil
}

func (g *goTests) selectTest(name string) {
	g.current = g.outputs[name]
	if g.current != nil || name == "" {
		return
	}
	if g.outputs == nil {
		g.outputs = map[string]*testOutput{}
	}
	g.current = &testOutput{bytes: len(name) + goEntryBytes}
	g.outputs[name] = g.current
	g.bytes += g.current.bytes
}

func (g *goTests) takeOutput(name string) *testOutput {
	o := g.outputs[name]
	if o == nil {
		return new(testOutput)
	}
	delete(g.outputs, name)
	g.bytes -= o.bytes
	if g.current == o {
		g.current = nil
	}
	return o
}

// dropOutputs frees memory. It discards the output of subtests without an assertion, or of all
// tests if that is not enough.
func (g *goTests) dropOutputs() {
	maps.DeleteFunc(g.outputs, func(name string, o *testOutput) bool {
		drop := o.anchor == 0 && o != g.current && strings.Contains(name, "/")
		if drop {
			g.bytes -= o.bytes
		}
		return drop
	})
	if g.bytes > maxGoOutput/2 {
		*g = goTests{}
	}
}

// goFailure is a failed test with its failed subtests, and the panic that may follow.
type goFailure struct {
	name      string
	inSummary bool // from gotestsum's summary, where all of the test's output follows its title

	results []Line
	outputs []*testOutput
	current *testOutput // receives the indented lines, which follow the result when -v is off
	panic   []Line
	end     int // the position of the failure's last line
}

func (f *goFailure) addTest(result rawLine, output *testOutput) {
	f.current = nil
	f.end = result.position
	if len(f.results) < maxGoFailures {
		f.results = append(f.results, result.copyToLine())
		f.outputs = append(f.outputs, output)
		f.current = output
	}
}

// addLine adds a line to the failure. It returns false if the line does not belong to the failure.
func (f *goFailure) addLine(line rawLine, tests *goTests) bool {
	name, failed, isResult := parseResult(line.text)
	switch {
	case f.inSummary && hasAnyPrefix(line.text, "=== RUN "):
		// skip the line; gotestsum itself removes it only for names that begin with Test
	case f.inSummary && hasAnyPrefix(line.text, "=== ", "DONE "):
		return false
	case f.panic != nil || hasAnyPrefix(line.text, "panic: "):
		if hasAnyPrefix(line.text, "FAIL", "exit status ") || len(f.panic) == maxLines {
			return false
		}
		f.panic = append(f.panic, line.copyToLine())
		f.end = line.position
	case !hasAnyPrefix(line.text, " ", "\t") && !f.inSummary && !f.isExampleOutput(line.text):
		return false
	case isResult && failed:
		f.addTest(line, tests.takeOutput(name))
	case isResult:
		f.current = nil
	case f.current != nil:
		f.current.addLine(line)
		f.end = line.position
	}
	return true
}

// isExampleOutput reports whether a line is part of the unindented text that shows what a failed Go
// example printed.
func (f *goFailure) isExampleOutput(text []byte) bool {
	return strings.HasPrefix(f.name, "Example") && !hasAnyPrefix(text, "FAIL", "=== ", "--- ") && !IsWorkersLine(text)
}

// excerpt returns at most maxLines lines: those that name the failed tests, and those around the line to look
// at first.
func (f *goFailure) excerpt() Excerpt {
	e := Excerpt{IsError: true, Line: f.findAnchor(), end: f.end, titles: f.results}
	titles := slices.Clone(f.results)
	body := slices.Clone(f.panic)
	var heading Line // the first line of the first long message
	for _, o := range f.outputs {
		message := o.longMessage()
		if len(message) > 0 && heading.Number == 0 && (o.anchor == e.Line || e.Line == f.results[0].Number) {
			heading = message[0]
			titles = append(titles, heading)
			message = message[1:]
		}
		body = slices.Concat(body, message, o.assertion, o.last)
		if o.start != 0 && (e.start == 0 || o.start < e.start) {
			e.start = o.start
		}
	}
	byNumber := func(a, b Line) int { return a.Number - b.Number }
	slices.SortFunc(body, byNumber)
	at := slices.IndexFunc(body, func(l Line) bool { return l.Number == e.Line })
	if at >= 0 {
		e.File, e.FileLine = findPlace(goMessage, body[at].Text)
	}
	for _, l := range f.panic {
		if e.File == "" {
			e.File, e.FileLine = findPlace(goTestFrame, l.Text)
		}
	}
	if e.File == "" {
		e.File, e.FileLine = findPlace(goMessage, heading.Text)
	}
	room := maxLines - len(titles)
	from := max(min(at-3, len(body)-room), 0)
	e.Lines = slices.Concat(titles, body[from:min(from+room, len(body))])
	slices.SortFunc(e.Lines, byNumber)
	return e
}

// findAnchor returns the number of the line to look at first. That is the first assertion, or else
// the panic, or else the test's last message, or else its result.
func (f *goFailure) findAnchor() int {
	lastMessage := 0
	for _, o := range f.outputs {
		if o.anchor != 0 {
			return o.anchor
		}
		for _, l := range o.last {
			if isGoMessage(l) {
				lastMessage = l.Number
			}
		}
	}
	if len(f.panic) > 0 {
		return f.panic[0].Number
	}
	return cmp.Or(lastMessage, f.results[0].Number)
}
