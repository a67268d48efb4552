package failure

import (
	"bytes"
	"cmp"
	"encoding/xml"
	"fmt"
	"path"
	"slices"
	"strings"
)

// testCase is the <testcase> that is being read.
type testCase struct {
	name            string
	status          string // set by CTest: "fail", "notrun" and others
	failed, skipped bool
	isTodo          bool   // Node expects the test to fail, and passes the run anyway
	message         string // the message of the test's first failure
	body            []byte // that failure's text
	output          []byte // what the test printed
}

func attribute(e xml.StartElement, name string) string {
	if i := slices.IndexFunc(e.Attr, func(a xml.Attr) bool { return a.Name.Local == name }); i >= 0 {
		return e.Attr[i].Value
	}
	return ""
}

// ctestNotRun lists the reasons for which CTest reports a test as skipped, although it fails the run.
var ctestNotRun = []string{
	"Unable to find executable", "Required Files Missing", "Fixture dependency failed",
	"Missing Configuration", "Failed to change working directory",
}

// ctestEscape is what CTest writes for the escape character of a colour code.
const ctestEscape = "[NON-XML-CHAR-0x1B]"

// addElement updates the test case with the start of an XML element. A testcase element begins a new case.
// suites has the names of the enclosing suites, the innermost last.
func (c *testCase) addElement(e xml.StartElement, suites []string) {
	switch e.Name.Local {
	case "testcase":
		name := cmp.Or(attribute(e, "name"), "(no name)")
		class := attribute(e, "classname")
		if class == "" && name == "TestMain" && len(suites) > 0 { // gotestsum's name for a whole package
			class = suites[len(suites)-1]
		}
		if class != "" && !strings.HasPrefix(name, class) {
			name = class + ": " + name
		}
		*c = testCase{name: name, status: attribute(e, "status")}
	case "failure", "error":
		c.failed = true
		// Skip the message "Failed", which is all that Go's tools and CTest write there.
		if c.message == "" && attribute(e, "message") != "Failed" {
			c.message = strings.TrimSpace(attribute(e, "message"))
		}
		if kind := attribute(e, "type"); c.message == "" && kind == "test timeout" { // cargo-nextest
			c.message = kind
		}
	case "skipped":
		if c.status == "notrun" && slices.Contains(ctestNotRun, attribute(e, "message")) {
			c.failed = true
		} else {
			c.skipped = true
			c.isTodo = c.isTodo || attribute(e, "type") == "todo"
		}
	}
}

func (c *testCase) addText(open []string, text []byte) {
	switch {
	case !c.failed || len(bytes.TrimSpace(text)) == 0:
	case c.body == nil && slices.ContainsFunc(open, isFailure):
		c.body = bytes.Clone(text)
	case c.output == nil && slices.Contains(open, "system-out"):
		c.output = bytes.ReplaceAll(text, []byte(ctestEscape), []byte("\x1b"))
	}
}

var (
	goTestOutput = re(`(?m)\A=== RUN |^ *--- FAIL: |^FAIL\t`)
	// Older releases of Go write a subtest's indented result like this. The indentation is removed,
	// because the Finder would otherwise wait for the parent test's result.
	goSubtestIndent = re(`(?m)^ +--- FAIL: `)
	goExampleOutput = re(`(?s)--- FAIL: Example\S* \S+\n(got:\n.*)`)
	rustPanicText   = re(`(?s)panicked at (.*?)(\nnote: run with |\nstack backtrace:|\z)`)
	sanitizerReport = re(`ERROR: (\w+Sanitizer: .*?)( on (unknown )?address .*)?$`)
)

// explainFailure returns the reason for the failure as one line.
func (c *testCase) explainFailure() string {
	hasOnlyOutput := c.body == nil && c.output != nil
	lacksReason := c.message == "" || c.status == "fail" // CTest's message is at most the kind of failure
	switch {
	case hasOnlyOutput && lacksReason:
		return cleanText(strings.TrimPrefix(c.message+": "+findReason(c.output), ": "))
	case c.message == "" && goExampleOutput.Match(c.body):
		return cleanText(string(goExampleOutput.FindSubmatch(c.body)[1]))
	case c.message == "" && goTestOutput.Match(c.body):
		return cleanText(findReason(goSubtestIndent.ReplaceAll(c.body, []byte("--- FAIL: "))))
	case rustPanic.MatchString(c.message) && rustPanicText.Match(c.body):
		return cleanText(string(rustPanicText.FindSubmatch(c.body)[1]))
	}
	title, _, _ := strings.Cut(string(bytes.TrimSpace(c.body)), "\n")
	if class, message, _ := strings.Cut(title, ": "); message == c.message && strings.HasPrefix(class, "java.") {
		return cleanText(title) // include the class: the message of a NoClassDefFoundError is only a name
	}
	return cleanText(cmp.Or(c.message, string(c.body)))
}

// findReason returns the line of a test's output that best explains its failure: an error that the
// Finder knows, a failed check, or the last line.
func findReason(output []byte) string {
	f := Finder{started: true}
	_, _ = f.Write(output)
	e := f.Excerpt()
	if !e.IsError {
		for line := range bytes.Lines(output) {
			if isAssertion(line) {
				return string(line)
			}
		}
	}
	i := slices.IndexFunc(e.Lines, func(l Line) bool { return l.Number == e.Line })
	// A Go test that was still running has only lines with these prefixes.
	if i < 0 || hasAnyPrefix([]byte(e.Lines[i].Text), "=== RUN ", "=== PAUSE ", "=== CONT ") {
		return ""
	}
	if m := sanitizerReport.FindStringSubmatch(e.Lines[i].Text); m != nil && e.File != "" {
		return fmt.Sprintf("%s in %s:%d", m[1], path.Base(e.File), e.FileLine)
	}
	return e.Lines[i].Text
}
