package failure

import (
	"slices"
	"strings"
	"testing"
)

func TestCTestPassesATestThatMustFail(t *testing.T) {
	if e := findIn(readSample(t, "asan-ctest-expected.log")); e.IsError {
		t.Errorf("have %+v", e)
	}
}

func TestCTestMixesParallelTests(t *testing.T) {
	log := readSample(t, "asan-ctest.log")
	mixed := strings.Replace(log, "6: READ", "16: fine\n1/3 Test #16: other ....   Passed    0.09 sec\n6: READ", 1)
	haveSameText := func(a, b Line) bool { return a.Text == b.Text }
	if have, want := findIn(mixed), findIn(log); !have.IsError || !slices.EqualFunc(have.Lines, want.Lines, haveSameText) {
		t.Errorf("have %+v, want %+v", have, want)
	}
}
