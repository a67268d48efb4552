package failure

import (
	"cmp"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/cli/internal/web/term"
	"github.com/weirbuild/weir/proto/bundle"
)

// Limits on reading reports.
const (
	maxArtifacts   = 100_000
	maxReports     = 500 // files that are opened
	maxReportBytes = 16 << 20
	maxTotalBytes  = 64 << 20
	maxDepth       = 64
	maxFailedTests = 50 // that are listed
	maxProblems    = 5  // that are named
)

// FailedTest is a test that a report lists as failed.
type FailedTest struct {
	Name    string
	Message string // one line
}

// Report sums up the JUnit reports among a job's artifacts.
type Report struct {
	Tests, Failed int
	First         []FailedTest // of the failed ones
	Problem       string       // why the numbers may be too low
}

// ReadReports reads the artifacts whose names end in .xml and that are JUnit reports. A damaged report
// is no error, but a Problem.
func ReadReports(ctx context.Context, artifacts *bundle.Reader) (*Report, error) {
	entries, err := artifacts.Entries(ctx)
	if err != nil {
		return nil, err
	}
	r, opened, unopened, budget := new(Report), 0, 0, int64(maxTotalBytes)
	var problems []string
	for _, e := range entries {
		if e.Type == bundle.Dir || e.Type == bundle.Symlink || !strings.HasSuffix(strings.ToLower(e.Name), ".xml") {
			continue
		}
		if opened++; opened > maxReports || budget <= 0 {
			unopened++
			continue
		}
		file, _, err := artifacts.OpenFile(ctx, e.Name)
		if err != nil {
			return nil, err
		}
		limited := &io.LimitedReader{R: file, N: maxReportBytes}
		err = errors.Join(r.addFile(limited), file.Close())
		budget -= maxReportBytes - limited.N
		switch {
		case ctx.Err() != nil:
			return nil, context.Cause(ctx)
		case err != nil && limited.N == 0:
			problems = append(problems, fmt.Sprintf("only the first %s of %s were read", ui.Size(maxReportBytes), cleanText(e.Name)))
		case err != nil:
			problems = append(problems, cleanText(fmt.Sprintf("%s is damaged: %v", e.Name, err)))
		}
	}
	r.Problem = summarizeProblems(problems, unopened)
	return r, nil
}

// summarizeProblems names the first files that were not read to their end, and counts the others.
func summarizeProblems(problems []string, unopened int) string {
	if more := len(problems) - maxProblems; more > 0 {
		problems = append(problems[:maxProblems:maxProblems], ui.Count(more, "more file", "more files")+" could not be read")
	}
	if unopened > 0 {
		problems = append(problems, ui.Count(unopened, "XML file was", "XML files were")+" not read, because there are too many")
	}
	return strings.Join(problems, "; ")
}

// testCase is the <testcase> that is being read.
type testCase struct {
	FailedTest
	failed, skipped bool
}

// addFile adds the tests of a file, and ignores XML of other kinds. A file that is no XML may have been
// meant as a report, so it is an error.
func (r *Report) addFile(file io.Reader) error {
	d := xml.NewDecoder(newXMLText(file))
	d.CharsetReader = func(_ string, in io.Reader) (io.Reader, error) { return in, nil } // it is UTF-8 by now
	var open []string
	var test testCase
	for isReport := false; ; {
		token, err := d.Token()
		switch {
		case errors.Is(err, io.EOF) && isReport:
			return nil
		case errors.Is(err, io.EOF):
			return errors.New("it is empty, or not XML")
		case err != nil:
			return err
		}
		switch t := token.(type) {
		case xml.StartElement:
			if isReport = isReport || t.Name.Local == "testsuites" || t.Name.Local == "testsuite"; !isReport {
				return nil
			}
			if open = append(open, t.Name.Local); len(open) > maxDepth {
				return errors.New("its elements are nested too deeply")
			}
			test.addElement(t)
		case xml.CharData:
			if test.Message == "" && (slices.Contains(open, "failure") || slices.Contains(open, "error")) {
				test.Message = cleanText(string(t))
			}
		case xml.EndElement:
			if open = open[:len(open)-1]; t.Name.Local == "testcase" {
				r.addTest(test)
			}
		}
	}
}

func (c *testCase) addElement(e xml.StartElement) {
	attribute := func(name string) string {
		if i := slices.IndexFunc(e.Attr, func(a xml.Attr) bool { return a.Name.Local == name }); i >= 0 {
			return e.Attr[i].Value
		}
		return ""
	}
	switch e.Name.Local {
	case "testcase":
		name, class := cmp.Or(attribute("name"), "(no name)"), attribute("classname")
		if class != "" && !strings.HasPrefix(name, class) {
			name = class + ": " + name
		}
		*c = testCase{FailedTest: FailedTest{Name: name}}
	case "failure", "error":
		if c.failed = true; c.Message == "" && attribute("message") != "Failed" { // Go's tools say no more there
			c.Message = cleanText(attribute("message"))
		}
	case "skipped":
		c.skipped = true
	}
}

func (r *Report) addTest(c testCase) {
	if r.Tests++; !c.failed || c.skipped {
		return
	}
	if r.Failed++; len(r.First) < maxFailedTests {
		r.First = append(r.First, FailedTest{cleanText(c.Name), c.Message})
	}
}

// cleanText returns the start of a text as one printable line.
func cleanText(text string) string {
	text = strings.TrimSpace(text)
	text = strings.Join(strings.Fields(text[:min(len(text), maxLineBytes)]), " ")
	return ui.Clip(string(term.Text([]byte(strings.ReplaceAll(text, escapeStandIn, "\x1b")))), maxWidth)
}
