package main

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// coverage has the top-level tests that have run, by package and name. The name "" stands for the package.
type coverage map[string]map[string]bool

func (c coverage) recordEvent(e event) {
	if c[e.Package] == nil {
		c[e.Package] = map[string]bool{}
	}
	name, _, _ := strings.Cut(e.Test, "/")
	c[e.Package][name] = true
}

func (c coverage) checkHasRun(tests map[string][]string) error {
	var missing []error
	for _, pkg := range slices.Sorted(maps.Keys(tests)) {
		for _, name := range tests[pkg] {
			if !c[pkg][name] {
				missing = append(missing, fmt.Errorf("%s %s did not run", pkg, name))
			}
		}
	}
	return errors.Join(missing...)
}
