package main

import (
	"path"
	"time"
)

// progressInterval is the shortest time between two lines of progress.
const progressInterval = 15 * time.Second

func (r *report) printProgress() {
	if time.Since(r.shownAt) < progressInterval {
		return
	}
	r.shownAt = time.Now()
	r.printf("%5d of %d packages, %d tests passed\n", r.packages, r.total, r.passed)
}

func (r *report) printQuickSummary() {
	verdict := "ok: %d tests and subtests passed in %d packages.\n"
	if len(r.failed) > 0 || r.packages == 0 {
		verdict = "FAIL: see below. %d tests and subtests passed in %d packages.\n"
	}
	r.printf("\n"+verdict, r.passed, r.packages)
	if r.slowest.Test != "" {
		r.printf("Slowest: %s %s, %.0f s.\n", path.Base(r.slowest.Package), r.slowest.Test, r.slowest.Elapsed)
	}
	// Tests in files with the tag !quick are not compiled, and so not counted.
	r.printf("Skipped: at least %d, slow or needing more than git. They need WEIR_TEST_SLOW=1: see docs/contributing.md.\n", r.countSkipped())
}
