package failure

import (
	"bytes"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
)

var re = lazyregexp.New

// rule describes one kind of error message.
type rule struct {
	// An error's first line must begin with prefix (after indentation) and contain hint. These
	// cheap checks avoid running the regular expression on most lines.
	prefix, hint string

	start  *lazyregexp.Regexp // matches the error's first line
	proven bool               // a match means that the build failed; otherwise a later line must confirm it
	pytest bool               // the rule applies only within pytest's list of failures
	before int                // lines of context to show before the first line

	// If one of the lookBack lines before the error matches header, the excerpt begins at that
	// line.
	header         *lazyregexp.Regexp
	lookBack       int
	needsHeader    bool
	provenByHeader bool
	hidesHeader    bool // the header is only a separator line, so leave it out

	anchor *lazyregexp.Regexp // matches the most important line, which may come much later
	chain  *lazyregexp.Regexp // matches a line saying that the error was caught and another follows
	stop   *lazyregexp.Regexp // matches the first line that is no longer part of the error
	skip   *lazyregexp.Regexp // matches lines to leave out, because they explain nothing
	place  *lazyregexp.Regexp // captures a source file and a line number

	needsBody bool // the first line alone is unproven, since the tool may give the details later
	inGoTest  bool // the error's file is in the next Go package that is reported as failed
}

var (
	// proof matches the lines that tools print when they give up after an error.
	proof = re(
		`^(g?make(\[\d+\])?: \*\*\* |ninja: build stopped|FAIL\t|FAILED$|test result: FAILED|error: (could not compile|test run failed)|\d+ (warnings? and \d+ )?errors? generated|collect2: error)`)
	// passedLine matches lines that say that a test passed, or that an error did no harm.
	passedLine = re(
		`^\s*(--- (PASS|SKIP): |(TRY \d+ )?PASS\b|PASSED\b|ok\b|test result: ok|test .* \.\.\. ok$|[✔✓√] |=+ \d+ passed|\S+::\S+ PASSED|g?make.*\(ignored\)$)`)

	pytestFailures = re(`^=+ (FAILURES|ERRORS) =+$`)
	pytestSummary  = re(`^\w+ \S+\.py(::| - |$)`)
	pytestEnd      = re(`^(=|!|\d+ failed)`)
	pytestTitle    = re(`^_+ .*[^_ ].* _+$`)
	pythonChain    = re(`^(During handling of the above exception, |The above exception was the direct cause )`)
	// libraryFrame matches the lines of a stack trace that are not about the project's code.
	libraryFrame = re(`^\s+(at )?(.*[( ])?(node:[a-z_/]+:\d+|<anonymous>\)|\S*/node_modules/\S+:\d+)`)

	compilerPlace = re(`^([^\s:(]+)[:(](\d+)[:,)].*\berror\b`)
	goPlace       = re(`^(?:vet: )?([^\s:]+\.go):(\d+):`)
	rustPanic     = re(`^thread '.*'( \(\d+\))? panicked at `)
	rustPlace     = re(`(?:panicked at (?:'.*', )?|--> )([^\s:]+):(\d+)`)
	scriptPlace   = re(`^\s+(?:at |location: '|\S+ \()(?:.*\()?(?:file://)?([^\s():']+):(\d+):\d+`)
	ocamlPlace    = re(`^File "([^"]+)", lines? (\d+)`)
	ocamlStop     = re(`^(File "|Done: |g?make)`)
)

// sanitizerRule is for AddressSanitizer. With log_exe_name=1, the program's name comes before the process id.
var sanitizerRule = &rule{
	prefix: "==", start: re(`^(==\S+)?==\d+==ERROR: (Address|Leak)Sanitizer: `), proven: true,
	stop:  re(`^(SUMMARY: |Shadow bytes |(==\S+)?==\d+==ABORTING)`),
	skip:  re(`^ +#\d+ .*( in (_start|__libc_start\w+|__interceptor_\w+) |/libsanitizer/|/compiler-rt/|\.\./sysdeps/| /usr/include/)`),
	place: re(`^ +#\d+ 0x\w+ in .* ([^\s:]+):(\d+)(:\d+)?$`),
}

// rules are tried in order. Go's tests have their own code, in gotest.go.
var rules = []*rule{
	{ // Go's compiler, vet and linters
		hint: ".go:", start: re(`^(vet: )?[^\s:]+\.go:\d+:\d+: `), header: re(`^# \[?[\w.]`), lookBack: 1, provenByHeader: true,
		stop: re(`^(FAIL|ok |\? |# |=== |--- |g?make)`), place: goPlace,
	},
	{prefix: "=== Errors", start: re(`^=== Errors$`), proven: true, anchor: goPlace, stop: re(`^DONE `), place: goPlace}, // gotestsum
	{prefix: "panic: ", start: re(`^panic: `), stop: re(`^(FAIL|exit status )`), place: goTestFrame, inGoTest: true},
	{prefix: "fatal error: ", start: re(`^fatal error: `), stop: re(`^(FAIL|exit status )`), place: goTestFrame, inGoTest: true},
	// goleak in TestMain; long stack traces follow its title
	{prefix: "goleak: ", start: re(`^goleak: Errors on `), stop: re(`^(FAIL|exit status )`)},
	{ // gcc, clang and tsc
		hint:     "error",
		start:    re(`^[^\s:(]+(:\d+(:\d+)?:|\(\d+,\d+\):|:\d+:\d+ -) (fatal )?error\b`),
		header:   re(`: In (\w+ )?(function|instantiation|constructor)`),
		lookBack: 1,
		stop:     re(`^(g?make|ninja: |\[ *\d+[%/]|\d+ .*generated|\S+ warning: |\S+: In |(cc|gcc|g\+\+|clang\S*) )`),
		place:    compilerPlace,
	},
	{ // linkers
		hint:     "undefined ",
		start:    re(`: undefined reference to |^\S*ld\S*: error: undefined symbol`),
		header:   re(`: in function `),
		lookBack: 1,
		stop:     re(`^(g?make|ninja: )`),
	},
	sanitizerRule,
	{ // rustc
		prefix: "--> ", start: re(`^ *--> \S+:\d+:\d+$`), header: re(`^error(\[\w+\])?: `), lookBack: 1, needsHeader: true,
		stop: re(`^(error|warning|For more information|Some errors| +Compiling )`), place: rustPlace,
	},
	{ // cargo test
		prefix: "---- ", start: re(`^---- .* stdout ----$`), proven: true, anchor: rustPanic,
		stop: re(`^(---- |failures:|successes:|stack backtrace:|note: run with )`), place: rustPlace,
	},
	{prefix: "thread ", start: rustPanic, stop: re(`^(stack backtrace:|note: run with |test |FAILED$)`), place: rustPlace},
	nextestRule("FAIL "), nextestRule("SIG"), nextestRule("ABORT "), nextestRule("TIMEOUT "), nextestRule("LEAK-FAIL "), nextestTryRule,
	{ // pytest
		prefix: "_", start: pytestTitle, pytest: true, proven: true, anchor: re(`^E  `), chain: pythonChain,
		stop: re(`^(_+ .*[^_ ].* _+|=+ .* =+|-+ Captured .* -+)$`), place: re(`^([^\s:/][^\s:]*\.py):(\d+):`),
	},
	{prefix: "FAILED ", start: pytestSummary, proven: true, stop: pytestEnd},
	{prefix: "ERROR ", start: pytestSummary, proven: true, stop: pytestEnd},
	unittestRule("FAIL: "), unittestRule("ERROR: "),
	{ // node:test, and others that speak TAP
		prefix: "not ok ",
		start:  re(`^ *not ok \d+( [^#]*(\\#[^#]*)*)?$`),
		proven: true,
		stop:   re(`^ *(\.\.\.$|(not )?ok \d|# Subtest|1\.\.\d)`),
		place:  scriptPlace,
	},
	{ // node:test's human-readable report; in every version its summary has the details
		prefix: "✖ ", start: re(`^✖ \S.*\([\d.]+m?s\)$`), header: re(`^test at `), lookBack: 1, needsHeader: true, proven: true,
		stop: re(`^(test at |✖ |npm )`), place: re(`^test at (?:file://)?([^\s:]+):(\d+)`),
	},
	{prefix: "✖ ", start: re(`^ *✖ \S.*\([\d.]+m?s\)$`), stop: re(`^ *[✖✔▶ℹ] `), place: scriptPlace},
	{ // Jest
		prefix: "● ", start: re(`^  ● `), proven: true, stop: re(`^(  ● |Test Suites: |PASS |FAIL )`), place: scriptPlace,
	},
	{ // Mocha
		prefix:      "1) ",
		start:       re(`^  1\) `),
		header:      re(`^  \d+ failing$`),
		lookBack:    1,
		needsHeader: true,
		proven:      true,
		stop:        re(`^(  2\) |npm )`),
		place:       scriptPlace,
	},
	{ // OCaml's compiler, and dune
		prefix: "Error", start: re(`^Error( \(.*\))?: `), header: ocamlPlace, lookBack: 14, needsHeader: true,
		proven: true, stop: ocamlStop, place: ocamlPlace,
	},
	{ // dune's comparison with an expected output
		prefix: "diff ", start: re(`^diff --git `), header: ocamlPlace, lookBack: 3, needsHeader: true,
		proven: true, stop: ocamlStop, place: ocamlPlace,
	},
	{prefix: "Fatal error: ", start: re(`^Fatal error: exception `), before: 2, stop: ocamlStop, place: re(`"([^"]+\.ml)", (?:line )?(\d+)`)},
	{ // GitHub's ::error command, printed by the build
		prefix: "::error", start: re(`^::error( .*)?::`), before: 2, place: re(`^::error .*\bfile=([^,:]+),.*\bline=(\d+)`), stop: re(`^::`),
	},
}

// nextestRule returns the rule for cargo-nextest's result lines that begin with status. If a test
// is retried, only its last try has a counter such as (3/4).
func nextestRule(status string) *rule {
	return &rule{
		prefix: status, start: re(`^ *([A-Z+ -]+ \[ *[\d.]+s\] |TRY \d+ [A-Z+ /-]+ \[ *[\d.]+s\] \( *\d+/\d+\) )`), proven: true, needsBody: true,
		anchor: re(`^ *(thread '.*' .*panicked at |Error: )`), place: rustPlace,
		skip: re(`^( +(std(out|err) ─+|running 1 test|test .* \.\.\. FAILED|failures:|test result: .*)| {8}[\w:]+)$`),
		stop: re(`^ *([A-Z][A-Z\d+ /-]+ \[[ >\d.]+s\] |─+$|Cancell?ing |stack backtrace:|note: run with |error: test run failed)`),
	}
}

// unittestRule returns the rule for the failures of Python's unittest that begin with status. If a
// failure has several tracebacks, the last one is used.
func unittestRule(status string) *rule {
	return &rule{
		prefix: status, start: re(`^[A-Z]+: \S+ \(`), header: re(`^={70}$`), lookBack: 1, needsHeader: true, hidesHeader: true, proven: true,
		anchor: re(`^[A-Za-z_][\w.<>]*(: |$)`), chain: re(`^Traceback \(most recent call last\):$`),
		skip: re(`^-{70}$`), stop: re(`^(={70}$|Ran \d+ tests? in |Std(out|err):$)`), place: re(`^  File "([^"]+)", line (\d+)`),
	}
}

// harmless matches lines that look like the start of an error, but are none.
var harmless = re(`^  ● (Console|Validation Warning:?|Deprecation Warning:?)$|^ *TRY \d+ (PASS|LEAK|SLOW) `)

// beginCandidate returns the error that begins at a line, or nil.
func (f *Finder) beginCandidate(line rawLine) *candidate {
	text := bytes.TrimLeft(line.text, " ")
	hasColon := bytes.IndexByte(text, ':') >= 0 // a quick filter: every rule with a hint needs a colon
	for _, r := range rules {
		lacksPrefix := r.prefix != "" && (r.prefix[0] != text[0] || !hasAnyPrefix(text, r.prefix))
		if lacksPrefix {
			continue
		}
		lacksHint := r.hint != "" && (!hasColon || !bytes.Contains(text, []byte(r.hint)))
		isOutsidePytest := r.pytest && !f.inTests
		if lacksHint || isOutsidePytest {
			continue
		}
		if !r.start.Match(line.text) || harmless.Match(line.text) {
			continue
		}
		if c := r.startCandidate(f, line); c != nil {
			// inside a running Go test, the error may come from a tool that the test ran
			c.proven = c.proven && !f.goTests.isRunning()
			return c
		}
	}
	return nil
}
