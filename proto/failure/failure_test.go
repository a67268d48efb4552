package failure

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

func readSample(t testing.TB, name string) string {
	data, err := os.ReadFile(filepath.Join("testdata", name))
	testenv.Must(t, err)
	return string(data)
}

// findIn returns the excerpt of a log. It writes the log to a Finder in small pieces that split
// lines.
func findIn(log string) Excerpt {
	var f Finder
	for piece := range slices.Chunk([]byte(log), 37) {
		f.Write(piece)
	}
	return f.Excerpt()
}

// The samples are the output of the real tools. Most have a warning, or a passing test that prints an error.
func TestFinderOnRealOutput(t *testing.T) {
	for _, c := range []struct{ samples, at, shows, place string }{
		{"go-test go-test-v", "total of 3 items", "want 243", "cart_test.go:18"},
		{"go-parallel", "stock is -1", "--- FAIL: TestParallelA", "cart_test.go:31"},
		{"go-panic", "panic: assignment", "--- FAIL: TestPanics", "example.org/shop/cart/cart_test.go:45"},
		{"go-timeout", "test timed out", "TestHangs", "example.org/shop/cart/cart_test.go:48"},
		{"go-build", "declared and not used", "undefined: prise", "broken/a.go:4"},
		{"go-packages", "the cart is locked", "--- FAIL: TestOther", "cart_test.go:20"},
		{"go-testmain go-json-testmain gotestsum-testmain", "cannot reach the database", "example.org/shop/db", ":0"},
		{"go-exit-v", "no price list", "TestExits", ":0"},
		{"go-json gotestsum gotestsum-testname", "total of 3 items", "TestTotal/three", "cart_test.go:16"},
		{"go-json-build gotestsum-build", "undefined: prise", "broken", "broken/a.go:3"},
		{"go-json-panic gotestsum-panic", "panic: assignment", "TestExits", "example.org/shop/zed/zed_test.go:18"},
		{"go-json-long", "body is <a>", "--- FAIL: TestLong", "a_test.go:6"},
		{"go-json-example gotestsum-example", "want:", "270", ":0"},
		{"gotestsum-fuzz", "bad input 1", "FuzzF/seed#0", "a_test.go:18"},
		{"gotestsum-rerun gotestsum-rerun-testname gotestsum-rerun-verbose gotestsum-rerun-quiet", "total of 3 items", "(re-run 2)", "cart_test.go:20"},
		{"gotestsum-rerun-testmain", "cannot reach the database", "example.org/shop/zoo", ":0"},
		{"gotestsum-quiet", "total of 3 items", "TestTotal/three", "cart_test.go:20"},
		{"go-leak", "found unexpected goroutines", "chan receive", ":0"},
		{"asan", "heap-use-after-free", "freed by thread", "/src/shop/cart.c:5"},
		{"asan-memset", "heap-buffer-overflow", "WRITE of size 32", "/src/shop/cart.c:11"},
		{"asan-ctest asan-exe-name", "heap-use-after-free", "freed by thread", "/src/cjson/tests/../cJSON.c:274"},
		{"asan-leak", "detected memory leaks", "12 byte(s)", "/src/shop/cart.c:9"},
		{"nextest nextest-colour nextest-retry nextest-final", "'tests::discount'", "right: 243", "src/lib.rs:11"},
		{"nextest-flaky", "'tests::b_flaky'", "FLKY-FL", "src/lib.rs:7"},
		{"nextest-err", "no price list", "tests::returns", ":0"},
		{"nextest-abort", "tests::aborts", "the stock is corrupt", ":0"},
		{"nextest-timeout", "tests::hangs", "timed out", ":0"},
		{"gcc gcc-colour clang clang-colour", "totl", "^", "main.c:4"},
		{"gcc-link", "undefined reference", "in function", ":0"},
		{"cargo-build cargo-build-colour", "src/lib.rs:3", "mismatched types", "src/lib.rs:3"},
		{"cargo-test cargo-test-nocapture", "'discount'", "right: 243", "src/lib.rs:11"},
		{"pytest pytest-colour", "assert 270 == 243", "_ test_total _", "test_cart.py:12"},
		{"pytest-chained pytest-chained-short", "LookupError: no price", "_ test_tea _", "test_price.py:11"},
		{"pytest-short", "test_total", "KeyError", ":0"},
		{"pytest-collect", "ModuleNotFoundError", "ERROR collecting", "test_bad.py:1"},
		{"unittest", "[270] != [243]", "FAIL: test_total", "/src/shop/test_cart.py:12"},
		{"unittest-chained", "LookupError: no price", "ERROR: test_tea", "/src/shop/test_cart.py:6"},
		{"unittest-import", "ModuleNotFoundError", "ERROR: test_bad", "/src/shop/b/test_bad.py:1"},
		{"node-tap", "gives a discount", "270 !== 243", "/src/shop/node.spec.js:4"},
		{"node-spec", "gives a discount", "270 !== 243", "node.spec.js:4"},
		{"jest jest-colour", "gives a discount", "Received: 270", "cart.test.js:2"},
		{"mocha", "1) cart", "270 !== 243", "mocha.spec.js:2"},
		{"dune dune-colour", "has type int", "print_endline", "main.ml:2"},
		{"dune-assert", "Assert_failure", "cart.exe", "cart.ml:1"},
		{"dune-diff", "diff --git", "+270", "cart.expected:1"},
	} {
		for name := range strings.FieldsSeq(c.samples) {
			log := "Building on w1\n" + readSample(t, name+".log") + "Job failed: exit code 1\n"
			e := findIn(log)
			text := strings.Join(e.Texts(), "\n")
			at := slices.IndexFunc(e.Lines, func(l Line) bool { return l.Number == e.Line })
			if !e.IsError || at < 0 || !strings.Contains(e.Lines[at].Text, c.at) || !strings.Contains(text, c.shows) ||
				fmt.Sprint(e.File, ":", e.FileLine) != c.place || strings.ContainsAny(text, "\x1b\r") ||
				strings.Contains(text, ": this test passes\n") || strings.Contains(text, "unused variable") || strings.Contains(text, "Job failed") ||
				strings.Contains(text, `"Action"`) || strings.Contains(text, "Shadow") || strings.Contains(text, "\nok ") {
				t.Errorf("%s: line %d, in %s:%d:\n%s", name, e.Line, e.File, e.FileLine, text)
			}
		}
	}
}

func TestFinderFallsBackToTheLastLines(t *testing.T) {
	passing, _, _ := strings.Cut(readSample(t, "go-test-v.log"), "=== RUN   TestTotal\n")
	e := findIn("Building on w1\n" + passing + "PASS\n" + strings.Repeat("uploading\n", 20) + readSample(t, "python.log") + "Job failed: exit code 1\n")
	if last := e.Lines[len(e.Lines)-1]; e.IsError || len(e.Lines) != lastLines || last.Number != e.Line || !strings.HasPrefix(last.Text, "ModuleNotFound") {
		t.Errorf("%+v", e)
	}
	const networkNote = "[this worker gives jobs a private network in place of the host's]\n"
	if e := findIn("Building on w1\nUnpacked the uploaded directory: 1 file\n" + networkNote + "Job failed: exit code 1\n"); len(e.Lines) > 0 {
		t.Errorf("a silent build has %+v", e)
	}
}

func TestFinderTakesTheFirstOfSeveralFailures(t *testing.T) {
	for _, first := range []string{"gcc", "clang", "go-build", "go-timeout", "go-testmain", "go-json", "asan", "nextest", "cargo-build", "pytest", "dune"} {
		log := readSample(t, first+".log")
		if alone, both := findIn(log), findIn(log+readSample(t, "go-test-v.log")); both.Line != alone.Line {
			t.Errorf("%s: line %d, want %d", first, both.Line, alone.Line)
		}
	}
}

func TestFinderKeepsAnAssertionAmongManySubtests(t *testing.T) {
	var f Finder
	fmt.Fprint(&f, "=== RUN   TestAll\n=== RUN   TestAll/bad\n    a_test.go:7: got 1, want 2\n")
	for i := range 30_000 {
		fmt.Fprintf(&f, "=== RUN   TestAll/%d\n    a_test.go:9: fine\n", i)
	}
	if f.goTests.bytes > maxGoOutput {
		t.Errorf("%d bytes are kept", f.goTests.bytes)
	}
	fmt.Fprint(&f, "--- FAIL: TestAll (1.00s)\n    --- FAIL: TestAll/bad (0.00s)\nFAIL\n", strings.Repeat("\n", maxLinesToSummary))
	if e := f.Excerpt(); e.Line != 3 || !f.IsDone() {
		t.Errorf("%+v", e)
	}
}

// Backspaces make the title look like a library's stack frame. An excerpt normally leaves such
// frames out, but must keep the title.
func TestFinderKeepsAnOverwrittenTitle(t *testing.T) {
	e := findIn("---- \b\b\b\b\b  at node:fs:1 stdout ----\nthread 'a' panicked at src/lib.rs:3:5:\n")
	if len(e.Lines) != 2 || e.Line != 2 || e.File != "src/lib.rs" {
		t.Errorf("have %+v", e)
	}
}

func FuzzFinder(f *testing.F) {
	for _, name := range []string{"go-test-v", "go-panic", "go-json", "gotestsum", "gotestsum-rerun",
		"asan-ctest", "nextest", "nextest-flaky", "pytest", "jest-colour", "dune-colour"} {
		f.Add(readSample(f, name+".log"))
	}
	f.Fuzz(func(t *testing.T, log string) {
		e := findIn(log)
		if texts := e.Texts(); len(e.Lines) > maxLines || strings.ContainsAny(strings.Join(texts, ""), "\x1b\r\n") {
			t.Errorf("%q", texts)
		}
	})
}

func TestReportListsFailedTests(t *testing.T) {
	failed := func(message string) string {
		return "<testsuite><testcase name='a'><failure message='" + message + "'/></testcase></testsuite>"
	}
	inUTF16 := func(order unicode.Endianness, mark unicode.BOMPolicy) string {
		text, err := unicode.UTF16(order, mark).NewEncoder().String(`<?xml version="1.0" encoding="UTF-16"?>` + failed("café"))
		testenv.Must(t, err)
		return text
	}
	for _, c := range []struct {
		file, want string
		damaged    bool
	}{
		{readSample(t, "pytest.xml"),
			"2 of 3 [{test_cart: test_total assert 270 == 243 + where 270 = total([90, 90, 90])} {test_cart: " +
				"test_other KeyError: 'tea'}]", false},
		{readSample(t, "node.xml"), "1 of 4 [{test: gives a discount Expected values to be strictly equal:270 !== 243}]", false},
		{readSample(t, "gotestsum.xml"), "6 of 9 [{example.org/shop/broken: TestMain FAIL example.org/shop/broken [build failed]} " +
			"{example.org/shop/cart: TestTotal/three cart_test.go:16: total of 3 items: " +
			"got 270, want 243} {example.org/shop/cart: TestTotal cart_test.go:12: opening the cart} " +
			"{example.org/shop/cart: TestOther cart_test.go:20: the cart is locked} {example.org/shop/db: TestMain cannot reach the database} " +
			"{example.org/shop/zed: TestExits panic: assignment to entry in nil map [recovered, repanicked]}]", false},
		{readSample(t, "ctest.xml"), "6 of 9 [{total total of 3 items: got 270, want 243} {stock the shelf is empty} {crash } {slow } " +
			"{missing Unable to find executable: does-not-exist} {memory AddressSanitizer: heap-use-after-free in cart.c:5}]", false},
		{"<testsuite><testcase name='a' status='fail'><failure message='Timeout'/><system-out>connecting</system-out></testcase></testsuite>",
			"1 of 1 [{a Timeout: connecting}]", false},
		{"<testsuite><testcase name='a'><failure>=== RUN   TestA/b\n    a_test.go:5: no\n    --- FAIL: TestA/b (0.00s)\n" +
			"</failure></testcase></testsuite>", "1 of 1 [{a a_test.go:5: no}]", false},
		{readSample(t, "nextest.xml"), "1 of 3 [{shop: tests::discount src/lib.rs:11:45: assertion `left == right` failed left: 270 right: 243}]", false},
		{"<testsuite><testcase name='a'><failure type='test timeout'/><system-out>running 1 test</system-out></testcase></testsuite>",
			"1 of 1 [{a test timeout}]", false},
		{"<testsuite><testcase name='a'><failure>=== RUN   TestA\n=== PAUSE TestA\n=== CONT  TestA\n</failure></testcase></testsuite>", "1 of 1 [{a }]", false},
		{"<testsuite><testcase name='a'><failure>=== RUN   Example\n--- FAIL: Example (0.00s)\ngot:\n270\n" +
			"want:\n243\n</failure></testcase></testsuite>", "1 of 1 [{a got: 270 want: 243}]", false},
		{"<testsuite><testcase name='a' status='fail'><failure " +
			"message=''/><system-out>[NON-XML-CHAR-0x1B][31mred[NON-XML-CHAR-0x1B][0m</system-out></testcase></testsuite>",
			"1 of 1 [{a red}]", false},
		{"<testsuite><testcase name='a' status='notrun'><skipped message='Missing Configuration'/><system-out>give -C</system-out></testcase>" +
			"<testcase name='b' status='notrun'><skipped message='SKIP_RETURN_CODE=77'/></testcase></testsuite>", "1 of 2 [{a give -C}]", false},
		{"<testsuite><testcase name='a'><skipped type='pytest.skip'/><error message='failed on teardown'/></testcase>" +
			"<testcase name='b'><failure message='no'/><skipped/></testcase></testsuite>", "2 of 2 [{a failed on teardown} {b no}]", false},
		{readSample(t, "ant.xml"), "1 of 1 [{CartTest java.lang.NoClassDefFoundError: Database}]", false},
		{"<testsuite name='s'><testsuite name='t'><testcase name='a'><skipped/></testcase></testsuite><failure message='no'/></testsuite>",
			"1 of 2 [{s no}]", false},
		{"<testsuite><testcase name='a'><error>\n\x1b[31mred\x1b[0m\x00</error></testcase><testcase", "1 of 1 [{a red}]", true},
		{"<coverage><testcase name='a'><failure/></testcase></coverage>", "0 of 0 []", false},
		{"no XML <", "0 of 0 []", true},
		{"", "0 of 0 []", true},
		{failed("&#27;[31mred&#x1B;[0m&#0;&#xFFFF;&amp;#27; &#233;"), "1 of 1 [{a red &#27; é}]", false},
		{`<?xml version="1.0" encoding="ISO-8859-1"?>` + failed("caf\xe9"), "1 of 1 [{a café}]", false},
		{`<?xml version="1.1" encoding="UTF-16"?>` + failed("caf\xe9 é"), "1 of 1 [{a caf\ufffd é}]", false},
		{inUTF16(unicode.LittleEndian, unicode.UseBOM), "1 of 1 [{a café}]", false},
		{inUTF16(unicode.BigEndian, unicode.UseBOM), "1 of 1 [{a café}]", false},
		{`<?xml version='1.0' encoding='latin-1'?>` + failed("caf\xe9"), "1 of 1 [{a café}]", false},
		{`<?xml version="1.0" encoding="windows-1251"?>` + failed("\xe4\xe0"), "1 of 1 [{a да}]", false},
		{`<?xml version="1.0" encoding="unheard-of"?>` + failed("café"), "1 of 1 [{a café}]", false},
		{failed(strings.Repeat("語", 301)), "1 of 1 [{a " + strings.Repeat("語", 299) + "…}]", false},
		{strings.Repeat("<testsuite>", 100), "0 of 0 []", true},
	} {
		var r Report
		err := r.addFile(strings.NewReader(c.file))
		if have := fmt.Sprint(r.Failed, " of ", r.Tests, " ", r.First); have != c.want || (err != nil) != c.damaged {
			t.Errorf("have %s, %v; want %s", have, err, c.want)
		}
	}
}

func BenchmarkFinder(b *testing.B) {
	log := []byte(strings.Repeat("[ 42%] Building CXX object src/CMakeFiles/shop.dir/cart/total.cpp.o\n", 10_000))
	b.SetBytes(int64(len(log)))
	for f := new(Finder); b.Loop(); {
		f.Write(log)
	}
}

func TestEveryUnreadReportIsNamedOrCounted(t *testing.T) {
	have := summarizeProblems(strings.Fields("a b c d e f g"), 3)
	if want := "a; b; c; d; e; 2 more files could not be read; 3 XML files were not read, because there are too many"; have != want {
		t.Errorf("have %q, want %q", have, want)
	}
}

func TestRepositoryFile(t *testing.T) {
	inPkg := &pb.CommandJob{Dir: "pkg"}
	host := &pb.JobSpec{Kind: &pb.JobSpec_Command{Command: inPkg}}
	container := &pb.JobSpec{Kind: &pb.JobSpec_Sandbox{Sandbox: &pb.SandboxJob{Command: inPkg}}}
	const broken, top = "m.c:4:2: error: no\n", "/var/lib/weir/job/checkout"
	enter := func(dir string) string { return "make[1]: Entering directory '" + dir + "'\n" }
	leave := func(dir string) string { return "make[1]: Leaving directory '" + dir + "'\n" }
	for _, c := range []struct {
		spec      *pb.JobSpec
		log, want string
	}{
		{host, readSample(t, "pytest.log"), "pkg/test_cart.py"},
		{container, "../" + broken, "m.c"},
		{host, "../../" + broken, ""},
		{host, enter(top+"/checkout") + broken + leave(top+"/checkout"), "checkout/m.c"},
		{host, enter(top+"/a") + enter(top+"/b") + leave(top+"/a") + broken, "b/m.c"},
		{host, enter(top+"/a") + leave(top+"/a") + broken, "pkg/m.c"},
		{host, enter("/tmp/other") + broken, ""},
		{host, "ninja: Entering directory `build'\n../src/" + broken, "pkg/src/m.c"},
		{container, enter("/workspace/lib") + broken, "lib/m.c"},
		{host, strings.ReplaceAll(readSample(t, "node-tap.log"), "/src/shop", top), "node.spec.js"},
		{container, "/usr/include/" + broken, ""},
	} {
		if have := findIn(c.log).RepositoryFile(c.spec, nil); have != c.want {
			t.Errorf("%.200q: have %q, want %q", c.log, have, c.want)
		}
	}
}
