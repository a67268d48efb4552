package failure

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestExcerptOfALongDiffNamesTheTest(t *testing.T) {
	for _, c := range []struct {
		flags, test string
		line        int
	}{
		{"", "TestPrices/in_euros", 24},
		{"-v", "TestPrices/in_euros", 24},
		{"-json", "TestPrices/in_euros", 24},
		{"-run Bare", "TestBareDiff", 29},
		{"-run Bare -v", "TestBareDiff", 29},
	} {
		log := testenv.FailWithLongDiff(t, strings.Fields(c.flags)...)
		e := findIn(log)
		text := strings.Join(e.Texts(), "\n")
		t.Logf("go test %s:\n%s", c.flags, text)
		for _, want := range []string{"--- FAIL: " + c.test, fmt.Sprint("cart_test.go:", c.line), `"item 00"`, gapMark} {
			if !strings.Contains(text, want) {
				t.Errorf("go test %s: the excerpt lacks %q", c.flags, want)
			}
		}
		if !strings.HasPrefix(text, "--- FAIL: Test") {
			t.Errorf("go test %s: the excerpt does not begin with the test's name", c.flags)
		}
		if len(e.Lines) > maxLines || e.File != "cart_test.go" || e.FileLine != c.line {
			t.Errorf("go test %s: %d lines, at %s:%d", c.flags, len(e.Lines), e.File, e.FileLine)
		}
	}
}

func TestExcerptMarksEachGap(t *testing.T) {
	numbered := func(format string, from, to int) (lines []string) {
		for i := from; i <= to; i++ {
			lines = append(lines, fmt.Sprintf(format, i))
		}
		return lines
	}
	gap := []string{gapMark}
	result := []string{"--- FAIL: TestA (0.00s)"}
	assertion := []string{"    a_test.go:7: got 1, want 2"}
	compiler := []string{"a.c:4:1: error: no such thing"}
	packageResult := []string{"FAIL\tshop\t0.1s"}
	for name, c := range map[string]struct{ log, want []string }{
		"a short failure": {slices.Concat(result, []string{""}, assertion, []string{"FAIL"}), slices.Concat(result, assertion)},
		"the middle and the end": {
			slices.Concat(result, assertion, numbered("        %d", 1, 30)),
			slices.Concat(result, assertion, numbered("        %d", 1, 9), gap, numbered("        %d", 25, 29), gap),
		},
		"the beginning": {
			slices.Concat([]string{"=== RUN   TestA"}, numbered("    a_test.go:5: %d", 1, 9), assertion, result),
			slices.Concat(result, gap, numbered("    a_test.go:5: %d", 4, 9), assertion),
		},
		"a compiler's notes": {
			slices.Concat(compiler, numbered("note %d", 1, 16)),
			slices.Concat(compiler, numbered("note %d", 1, 15), gap),
		},
		"a package's output": {
			slices.Concat(numbered("step %d", 1, 16), packageResult),
			slices.Concat(gap, numbered("step %d", 2, 16), findIn(packageResult[0]).Texts()),
		},
	} {
		if have := findIn(strings.Join(c.log, "\n")).Texts(); !slices.Equal(have, c.want) {
			t.Errorf("%s: have %q, want %q", name, have, c.want)
		}
	}
}
