// Report reads the output of go test -json and prints what plain go test would: a line for each package, the
// lines of its TestMain that begin with "note: ", and the output of failed tests and builds.
// It ends with the number of skipped tests for each reason, and each
// failed test's last messages, and names the tests that never ended.
// It exits with 1 if anything failed, or if no package was tested.
//
// With -quick, it prints only progress, failures and a summary of three lines. With -run-release and a
// go test -json command as arguments, it runs the tests that call testenv.ReleaseOnly, and fails if one of them does not run.
package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"os/signal"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"
)

func main() {
	isQuick := flag.Bool("quick", false, "print only progress, failures and a summary")
	total := flag.Int("packages", 0, "with -quick, the number of packages that are tested")
	release := flag.Bool("run-release", false, "run the tests that are marked for releases with the command in the arguments")
	flag.Parse()
	// A signal for the process group also ends go test. The report must outlive that, to name the tests that hung.
	signal.Notify(make(chan os.Signal, 1), os.Interrupt, syscall.SIGTERM)
	r := newReport(os.Stdout)
	r.isQuick = *isQuick
	r.total = *total
	var err error
	if *release {
		err = r.runReleaseTests(flag.Args())
	} else {
		err = r.readEvents(os.Stdin)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "FAIL:", err)
		os.Exit(1)
	}
}

// event is a line of go test -json. Test is empty if the event is about a whole package.
type event struct {
	Action, Package, Test, Output string
	Elapsed                       float64 // seconds
}

type report struct {
	out      io.Writer
	isQuick  bool
	total    int                            // number of packages that are expected
	shownAt  time.Time                      // when the last line of progress was printed
	running  map[string]map[string][]string // the output so far, by package and test
	skipped  map[string]int                 // by reason
	failed   []string                       // names of the failed packages and tests
	causes   []string                       // the last messages of the failed tests
	passed   int                            // number of tests that passed
	packages int                            // number of packages that have ended
	slowest  event                          // the end of the slowest test
	ran      coverage
}

func newReport(out io.Writer) *report {
	return &report{out: out, running: map[string]map[string][]string{}, skipped: map[string]int{}, ran: coverage{}}
}

// readEvents prints the report of a run.
func (r *report) readEvents(in io.Reader) error {
	lines := bufio.NewScanner(in)
	lines.Buffer(nil, 16<<20)
	for lines.Scan() {
		var e event
		if json.Unmarshal(lines.Bytes(), &e) != nil {
			r.printf("%s\n", lines.Text())
			continue
		}
		r.handleEvent(e)
	}
	for _, pkg := range slices.Sorted(maps.Keys(r.running)) { // packages that are still running: the stream was cut off
		r.handleEvent(event{Action: "fail", Package: pkg})
	}
	if r.isQuick {
		r.printQuickSummary()
	} else {
		r.printSummary()
	}
	if len(r.failed) > 0 {
		r.printf("To repeat a test in this form: %sgo test -run NAME PACKAGE\n", describeForm())
	}
	switch {
	case lines.Err() != nil:
		return fmt.Errorf("read the output of go test: %w", lines.Err())
	case len(r.failed) > 0:
		return errors.New(strings.Join(slices.Concat(r.failed, r.causes), "\n      "))
	case r.packages == 0:
		return errors.New("go test reported no package")
	}
	return nil
}

// describeForm returns the setting that has chosen the form of the tests, as the start of a shell's command.
func describeForm() string {
	for _, variable := range []string{"WEIR_TEST_RELEASE", "WEIR_TEST_SLOW"} {
		if os.Getenv(variable) != "" {
			return variable + "=1 "
		}
	}
	return ""
}

func (r *report) handleEvent(e event) {
	if e.Package == "" { // output of the compiler
		r.printf("%s", e.Output)
		if e.Action == "build-fail" {
			r.failed = append(r.failed, "a package does not compile")
		}
		return
	}
	if r.running[e.Package] == nil {
		r.running[e.Package] = map[string][]string{}
	}
	r.ran.recordEvent(e)
	tests := r.running[e.Package]
	switch e.Action {
	case "run", "cont":
		tests[e.Test] = append(tests[e.Test], "") // the test may hang without printing anything
	case "pause": // it only waits for its turn
		if strings.Join(tests[e.Test], "") == "" {
			delete(tests, e.Test)
		}
	case "output":
		if !strings.HasPrefix(e.Output, "=== ") {
			tests[e.Test] = append(tests[e.Test], e.Output)
		}
	case "pass", "fail", "skip":
		if e.Action == "fail" {
			r.failed = append(r.failed, strings.TrimSpace(e.Package+" "+e.Test))
		}
		if e.Test == "" {
			r.endPackage(e, tests)
		} else {
			r.endTest(e, tests[e.Test])
			delete(tests, e.Test)
		}
	}
}

func (r *report) endTest(e event, output []string) {
	if e.Elapsed >= r.slowest.Elapsed {
		r.slowest = e
	}
	switch e.Action {
	case "pass":
		r.passed++
		// go test gives a race's report to whichever parallel test has printed last.
		if text := strings.Join(output, ""); strings.Contains(text, "WARNING: DATA RACE") {
			r.printf("%s", text)
		}
	case "skip":
		r.skipped[findSkipReason(output)]++
	case "fail":
		r.printf("%s", strings.Join(output, ""))
		r.noteCauses(e.Test, output)
	}
}

func (r *report) endPackage(e event, tests map[string][]string) {
	r.packages++
	delete(r.running, e.Package)
	own := tests[""]
	delete(tests, "")
	if e.Action == "fail" {
		// A panic or a timeout leaves its message with a test that never ended.
		for _, test := range slices.Sorted(maps.Keys(tests)) {
			r.printf("%s", strings.Join(tests[test], ""))
			r.failed = append(r.failed, e.Package+" "+test+" never ended")
			r.noteCauses(test, tests[test])
		}
	} else if r.isQuick {
		own = nil
	} else if len(own) > 0 {
		result := own[len(own)-1] // the line with "ok"
		own = append(slices.DeleteFunc(own, func(line string) bool { return !strings.HasPrefix(line, "note: ") }), result)
	}
	r.printf("%s", strings.Join(own, ""))
	if r.isQuick {
		r.printProgress()
	}
}

var logLine = regexp.MustCompile(`^\s+\S+\.go:\d+: (.+)`)

// causeLine matches the first line of a test's message, or of a crash.
var causeLine = regexp.MustCompile(`^(\s+\S+\.go:\d+: |panic: |fatal error: |SIG[A-Z]+: |ThreadSanitizer: )`)

// noteCauses keeps a failed test's last messages, to print them at the end of the report, since CI
// may show only the end. The output does not distinguish t.Error from t.Log, so tests that dump
// logs after a failure write them to t.Output instead.
func (r *report) noteCauses(test string, output []string) {
	const maxMessages, maxLength = 3, 400
	var messages []string
	for i, line := range output {
		if !causeLine.MatchString(line) {
			continue
		}
		for _, next := range output[i+1:] {
			if len(line) > maxLength || !strings.HasPrefix(next, "        ") { // the message's other lines
				break
			}
			line += next
		}
		messages = append(messages, fmt.Sprintf("%s: %.*s", test, maxLength, strings.Join(strings.Fields(line), " ")))
	}
	r.causes = append(r.causes, messages[max(0, len(messages)-maxMessages):]...)
}

// findSkipReason returns the last message that a skipped test logged.
func findSkipReason(output []string) string {
	for _, line := range slices.Backward(output) {
		if m := logLine.FindStringSubmatch(line); m != nil {
			return m[1]
		}
	}
	return "no reason given"
}

func (r *report) countSkipped() (total int) {
	for _, n := range r.skipped {
		total += n
	}
	return total
}

func (r *report) printSummary() {
	r.printf("\n%d tests and subtests passed, %d were skipped\n", r.passed, r.countSkipped())
	for _, reason := range slices.SortedFunc(maps.Keys(r.skipped), func(a, b string) int {
		return cmp.Or(r.skipped[b]-r.skipped[a], cmp.Compare(a, b))
	}) {
		r.printf("%5d  %s\n", r.skipped[reason], reason)
	}
}

func (r *report) printf(format string, args ...any) {
	_, _ = fmt.Fprintf(r.out, format, args...) // the exit status tells the result even if nobody reads this
}
