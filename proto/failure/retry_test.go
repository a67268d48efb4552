package failure

import (
	"fmt"
	"strings"
	"testing"
)

func TestRerunsThatPassAreNoFailure(t *testing.T) {
	passed := readSample(t, "gotestsum-rerun-passed.log")
	if e := findIn(passed + "upload refused\n"); e.IsError {
		t.Errorf("have %+v", e)
	}
	if e := findIn(passed + readSample(t, "gcc.log")); e.File != "main.c" {
		t.Errorf("a later failure: have %+v", e)
	}
	for _, name := range []string{"go-test", "go-testmain", "gotestsum", "gotestsum-rerun"} {
		earlier := readSample(t, name+".log")
		if have, want := findIn(earlier+passed).Line, findIn(earlier).Line; have != want {
			t.Errorf("after %s: line %d, want %d", name, have, want)
		}
	}
}

func TestReportCountsRepeatedGoTestsOnce(t *testing.T) {
	for name, want := range map[string]string{
		"gotestsum-rerun.xml": "2 of 6 [{example.org/shop/cart: TestTotal/three cart_test.go:20: total of 3 items: got 270, want 243} " +
			"{example.org/shop/cart: TestTotal cart_test.go:17: opening the cart}]",
		"gotestsum-count.xml": "1 of 2 [{example.org/shop/cnt: TestTwice c_test.go:11: the cart is locked}]",
	} {
		var r Report
		err := r.addFile(strings.NewReader(readSample(t, name)))
		if have := fmt.Sprint(r.Failed, " of ", r.Tests, " ", r.First); have != want || err != nil {
			t.Errorf("%s: have %s, %v; want %s", name, have, err, want)
		}
	}
}
