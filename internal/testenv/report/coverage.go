package main

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// maxQuickSeconds is how long a test may take under -short.
const maxQuickSeconds = 30

// coverage has the seconds that each top-level test has taken, by package and name. The name "" stands for the package.
type coverage map[string]map[string]float64

func (c coverage) recordEvent(e event) {
	if c[e.Package] == nil {
		c[e.Package] = map[string]float64{}
	}
	name, _, _ := strings.Cut(e.Test, "/")
	c[e.Package][name] = max(c[e.Package][name], e.Elapsed)
}

func (c coverage) checkHasRun(tests map[string][]string) error {
	var missing []error
	for _, pkg := range slices.Sorted(maps.Keys(tests)) {
		for _, name := range tests[pkg] {
			if _, ok := c[pkg][name]; !ok {
				missing = append(missing, fmt.Errorf("%s %s did not run", pkg, name))
			}
		}
	}
	return errors.Join(missing...)
}

// printLongTests lists the tests that took longer than maxQuickSeconds. This is only a warning,
// because a busy machine can make any test slow.
func (r *report) printLongTests() {
	for _, pkg := range slices.Sorted(maps.Keys(r.ran)) {
		for _, name := range slices.Sorted(maps.Keys(r.ran[pkg])) {
			if took := r.ran[pkg][name]; name != "" && took > maxQuickSeconds {
				r.printf("%s %s took %.0f s: if it also does on an idle machine, begin it with testenv.Slow\n", pkg, name, took)
			}
		}
	}
}
