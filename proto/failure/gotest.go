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
	bytes     int
}

func (o *testOutput) addLine(line rawLine) {
	kept := line.copyToLine()
	o.bytes += len(kept.Text) + goEntryBytes
	switch {
	case o.anchor == 0 && isAssertion(line.text):
		o.assertion = append(o.last, kept)
		o.last = nil
		o.anchor = line.number
		for _, l := range o.assertion {
			if goMessage.MatchString(l.Text) {
				o.anchor = l.Number
			}
		}
	case o.anchor != 0 && len(o.assertion) < assertionLines:
		o.assertion = append(o.assertion, kept)
	default:
		o.last = append(o.last, kept)
		if len(o.last) > trailingLines {
			o.bytes -= len(o.last[0].Text) + goEntryBytes
			o.last = slices.Delete(o.last, 0, 1)
		}
	}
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
}

func (f *goFailure) addTest(result rawLine, output *testOutput) {
	f.current = nil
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
	case !hasAnyPrefix(line.text, " ", "\t") && !f.inSummary && !f.isExampleOutput(line.text):
		return false
	case isResult && failed:
		f.addTest(line, tests.takeOutput(name))
	case isResult:
		f.current = nil
	case f.current != nil:
		f.current.addLine(line)
	}
	return true
}

// isExampleOutput reports whether a line is part of the unindented text that shows what a failed Go
// example printed.
func (f *goFailure) isExampleOutput(text []byte) bool {
	return strings.HasPrefix(f.name, "Example") && !hasAnyPrefix(text, "FAIL", "=== ", "--- ") && !IsWorkersLine(text)
}

// excerpt returns at most maxLines lines around the line to look at first. That is the first assertion, or else
// the panic, or else the test's last message, or else its result.
func (f *goFailure) excerpt() Excerpt {
	e := Excerpt{IsError: true, Lines: slices.Concat(f.results, f.panic)}
	lastMessage := 0
	for _, o := range f.outputs {
		lines := slices.Concat(o.assertion, o.last)
		e.Lines = append(e.Lines, lines...)
		e.Line = cmp.Or(e.Line, o.anchor)
		for _, l := range lines {
			if goMessage.MatchString(l.Text) {
				lastMessage = l.Number
			}
		}
	}
	if len(f.panic) > 0 {
		e.Line = cmp.Or(e.Line, f.panic[0].Number)
	}
	e.Line = cmp.Or(e.Line, lastMessage, f.results[0].Number)
	slices.SortFunc(e.Lines, func(a, b Line) int { return a.Number - b.Number })
	at := slices.IndexFunc(e.Lines, func(l Line) bool { return l.Number == e.Line })
	e.File, e.FileLine = findPlace(goMessage, e.Lines[at].Text)
	for _, l := range f.panic {
		if e.File == "" {
			e.File, e.FileLine = findPlace(goTestFrame, l.Text)
		}
	}
	from := max(min(at-3, len(e.Lines)-maxLines), 0)
	e.Lines = e.Lines[from:min(from+maxLines, len(e.Lines))]
	return e
}
