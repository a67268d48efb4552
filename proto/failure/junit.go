package failure

import (
	"cmp"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/weirbuild/weir/internal/bytesize"
	"github.com/weirbuild/weir/internal/text/plural"
	"github.com/weirbuild/weir/internal/text/term"
	"github.com/weirbuild/weir/proto/bundle"
)

// Limits on reading reports.
const (
	MaxArtifacts   = 100_000 // reports are not looked for among more files
	maxReports     = 500     // most files that are opened
	maxReportBytes = 16 << 20
	maxTotalBytes  = 64 << 20
	maxDepth       = 64
	maxFailedTests = 50 // most failed tests that are listed
	maxProblems    = 5  // most unreadable files that are named
)

// FailedTest is a test that a report lists as failed.
type FailedTest struct {
	Name    string
	Message string // one line
}

// Report sums up the JUnit reports among a job's artifacts.
type Report struct {
	Tests, Failed int
	First         []FailedTest // the first failed tests, at most maxFailedTests
	Problem       string       // why the numbers may be too low
	HasSecret     bool         // the text had a secret, so only the numbers are left

	quotes []quote // all of the text that comes from the files, to be searched for secrets
}

// ReadReports reads the artifacts whose names end in .xml and that are JUnit reports. A damaged
// report does not cause an error; it is noted in Report.Problem.
func ReadReports(ctx context.Context, artifacts *bundle.Reader) (*Report, error) {
	r, err := summarizeReports(ctx, artifacts)
	if err == nil && artifacts.HasSecretInReports() {
		r = r.withoutText()
	}
	return r, err
}

// summarizeReports reads the artifacts whose names end in .xml as JUnit reports, within limits on their number
// and size. A report that is damaged, cut short or left unread is not an error: Report.Problem mentions it.
func summarizeReports(ctx context.Context, artifacts *bundle.Reader) (*Report, error) {
	entries, err := artifacts.Entries(ctx)
	if err != nil {
		return nil, err
	}
	r := new(Report)
	opened := 0
	unopened := 0
	budget := int64(maxTotalBytes)
	var problems []string
	for _, e := range entries {
		if e.Type == bundle.Dir || e.Type == bundle.Symlink || !strings.HasSuffix(strings.ToLower(e.Name), ".xml") {
			continue
		}
		opened++
		if opened > maxReports || budget <= 0 {
			unopened++
			continue
		}
		file, _, err := artifacts.OpenFile(ctx, e.Name)
		if err != nil {
			return nil, err
		}
		limited := &io.LimitedReader{R: file, N: maxReportBytes}
		listed := len(r.First)
		err = errors.Join(r.addFile(limited), file.Close())
		budget -= maxReportBytes - limited.N
		for _, test := range r.First[listed:] {
			r.quotes = append(r.quotes, quote{e.Name, test.Name}, quote{e.Name, test.Message})
		}
		switch {
		case ctx.Err() != nil:
			return nil, context.Cause(ctx)
		case err != nil && limited.N == 0:
			problems = append(problems, fmt.Sprintf("only the first %s of %s were read", bytesize.Rounded(maxReportBytes), cleanText(e.Name)))
		case err != nil:
			problems = append(problems, cleanText(fmt.Sprintf("%s is damaged: %v", e.Name, err)))
		}
		if err != nil && len(problems) <= maxProblems {
			r.quotes = append(r.quotes, quote{e.Name, problems[len(problems)-1]})
		}
	}
	r.Problem = summarizeProblems(problems, unopened)
	return r, nil
}

// summarizeProblems names the first files that were not read to their end, and counts the others.
func summarizeProblems(problems []string, unopened int) string {
	if more := len(problems) - maxProblems; more > 0 {
		problems = append(problems[:maxProblems:maxProblems], plural.Count(more, "more file", "more files")+" could not be read")
	}
	if unopened > 0 {
		problems = append(problems, plural.Count(unopened, "XML file was", "XML files were")+" not read, because there are too many")
	}
	return strings.Join(problems, "; ")
}

// addFile adds the tests in a JUnit report, and ignores other kinds of XML. It returns an error for
// a file that is not XML, because the file may have been meant as a report.
func (r *Report) addFile(file io.Reader) error {
	d := xml.NewDecoder(newXMLText(file))
	// newXMLText has already converted to UTF-8
	d.CharsetReader = func(_ string, in io.Reader) (io.Reader, error) { return in, nil }
	var open, suites []string // the names of the open elements, and of the open suites, outermost first
	var test testCase         // the test case that is being read
	var tries goTries         // gotestsum lists each run of a test, so its cases are counted at the end
	defer tries.addToReport(r)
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
			isReport = isReport || isSuite(t.Name.Local)
			if !isReport {
				return nil
			}
			open = append(open, t.Name.Local)
			if len(open) > maxDepth {
				return errors.New("its elements are nested too deeply")
			}
			if isSuite(t.Name.Local) {
				suites = append(suites, attribute(t, "name"))
			} else if isSuiteError(open) {
				test = testCase{name: cmp.Or(suites[len(suites)-1], "(no name)")}
			} else if t.Name.Local == "property" {
				tries.addProperty(attribute(t, "name"))
			}
			test.addElement(t, suites)
		case xml.CharData:
			test.addText(open, t)
		case xml.EndElement:
			if isSuite(t.Name.Local) {
				suites = suites[:len(suites)-1]
				tries.inSuite = nil
			} else if t.Name.Local == "testcase" && tries.inSuite != nil {
				tries.addTry(test)
			} else if t.Name.Local == "testcase" || isSuiteError(open) {
				r.addTest(test)
			}
			open = open[:len(open)-1]
		}
	}
}

func isSuite(element string) bool { return element == "testsuites" || element == "testsuite" }

func isFailure(element string) bool { return element == "failure" || element == "error" }

// isSuiteError reports whether the last of the open elements is an error outside any test case, as for
// a class that does not load. It counts as a failed test.
func isSuiteError(open []string) bool {
	n := len(open)
	return n > 1 && isFailure(open[n-1]) && isSuite(open[n-2])
}

func (r *Report) addTest(c testCase) {
	r.Tests++
	if !c.failed || c.isTodo {
		return
	}
	r.Failed++
	if len(r.First) < maxFailedTests {
		r.First = append(r.First, FailedTest{cleanText(c.name), c.explainFailure()})
	}
}

// cleanText returns the start of a text as one printable line.
func cleanText(text string) string {
	text = strings.TrimSpace(text)
	return shortenText(FlattenText(text[:min(len(text), maxLineBytes)]))
}

// FlattenText returns a text as the summary of reports shows it: on one line, with single spaces, and
// without colours.
func FlattenText(text string) string {
	text = strings.Join(strings.Fields(text), " ")
	return string(term.Text([]byte(strings.ReplaceAll(text, escapeStandIn, "\x1b"))))
}
