//go:build linux

package web_test

import (
	"fmt"
	"strings"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
)

// visibleLines is an expression for the lines of the log that can be seen.
const visibleLines = `[...document.querySelectorAll("#log .l")].filter(e => e.offsetParent).map(e => e.querySelector(".t").textContent).join("|")`

// testGroups checks that log groups fold, and that a line that the viewer already has can be
// overwritten.
func testGroups(w *world, ci capability.Capability) {
	id := w.submit(ci, scriptedJob("::group::\nquiet\n::endgroup::\nlayer 10%\nhold groups\n\x1b[2A\x1b[2Kat https://example.org/a.\n\n--- Test\nfine\n"))
	w.open(fmt.Sprint("/job/", id))
	w.waitForValue(visibleLines, "Building on w1|Group|layer 10%|hold groups")
	w.builds.Release("groups")
	const want = "Building on w1|Group|at https://example.org/a.|hold groups|Test|fine|Job succeeded"
	w.waitForValue(visibleLines, want)
	w.waitForCompleteLog(id)
	w.checkAccessibility(fmt.Sprint("/job/", id))
	w.waitForValue(visibleLines, want)
	w.waitUntilTrue(`document.querySelector("#log .t a").href === "https://example.org/a" && document.querySelectorAll(".own").length === 2`)
	w.waitUntilTrue(`/^1 line, [\d.]+s$/.test(document.getElementById("L2").dataset.more)`)
}

// testFailure checks that the page of a failed job opens at the first error, even inside a section
// that would otherwise be folded.
func testFailure(w *world, ci capability.Capability) {
	log := "--- Test\n=== RUN   TestA\n    a_test.go:7: got <b>1</b>, want 2\n--- FAIL: TestA (0.00s)\n" +
		strings.Repeat("--- PASS: TestB (0.00s)\n", 800) + "--- Clean up\nfail\n"
	id := w.submit(ci, scriptedJob(log))
	w.waitForCompleteLog(id)
	w.checkAccessibility(fmt.Sprint("/job/", id))
	w.open(fmt.Sprint("/job/", id))
	w.waitForValue(`document.querySelector("#failure mark")?.textContent`, "a_test.go:7: got <b>1</b>, want 2")
	w.waitUntilTrue(`(r => r.height > 0 && r.top > 0 && r.bottom < innerHeight)(document.querySelector("#L4.error").getBoundingClientRect())`)
	w.waitUntilTrue(`scrollY === 0 && getComputedStyle(document.getElementById("head")).overflowY === "visible"`)
	w.click("#failure a")
	w.waitUntilTrue(`document.querySelector("#L4.chosen")`)
}

// testLongDiff checks that the first error of a real go test names the test, and marks the lines that it leaves out.
func testLongDiff(w *world, ci capability.Capability) {
	id := w.submit(ci, scriptedJob(testenv.FailWithLongDiff(w.t, "-v")+"fail\n"))
	w.waitForCompleteLog(id)
	w.open(fmt.Sprint("/job/", id))
	w.waitForValue(`document.querySelector("#failure mark")?.textContent`, "cart_test.go:24: prices mismatch")
	w.waitForValue(`document.querySelector("#failure pre").textContent`, "\n[lines left out]\n")
	w.waitForValue(`document.querySelector("#failure pre").textContent`, "--- FAIL: TestPrices/in_euros")
}

// testSearchAgain checks that repeating a search finds the lines that have arrived since, and goes on from the
// current match.
func testSearchAgain(w *world, ci capability.Capability) {
	w.open(fmt.Sprint("/job/", w.submit(ci, scriptedJob("hold first\nneedle\nhold second\nneedle\nneedle\nhold third\n"))))
	search := func(want string) {
		w.t.Helper()
		eval[bool](w, `document.getElementById("q").value = "needle", document.getElementById("search").requestSubmit(), true`)
		w.waitForValue(`document.getElementById("found").textContent + " " + document.querySelector(".chosen")?.id`, want)
	}
	w.waitForValue(logText, "hold first")
	search("no matches")
	w.builds.Release("first")
	w.waitForValue(logText, "hold second")
	search("1 line L3")
	w.builds.Release("second")
	w.waitForValue(logText, "hold third")
	search("2 of 3 lines L5")
	w.builds.Release("third")
	w.waitForValue(logText, "Job succeeded")
	search("3 of 3 lines L6")
	search("1 of 3 lines L3")
}
