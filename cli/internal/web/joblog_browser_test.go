//go:build linux

package web_test

import (
	"fmt"
	"strings"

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
