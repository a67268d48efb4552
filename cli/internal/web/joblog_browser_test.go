//go:build linux

package web_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/clustertest"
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
	for _, flag := range []string{"-v", "-json"} {
		id := w.submit(ci, scriptedJob(testenv.FailWithLongDiff(w.t, flag)+"fail\n"))
		w.waitForCompleteLog(id)
		w.open(fmt.Sprint("/job/", id))
		w.waitForValue(`document.querySelector("#failure mark")?.textContent`, "cart_test.go:24: prices mismatch")
		w.waitForValue(`document.querySelector("#failure pre").textContent`, "\n[lines left out]\n")
		w.waitForValue(`"^" + document.querySelector("#failure pre").textContent`, "^--- FAIL: TestPrices")
	}
}

// isInView returns an expression that is true if a line of the log is inside both its pane and the window.
func isInView(line int) string {
	return fmt.Sprintf(`((row, pane) => row?.height > 0 && row.top >= Math.max(pane.top, 0) && row.bottom <= Math.min(pane.bottom, innerHeight))(
		document.getElementById("L%d")?.getBoundingClientRect(), document.getElementById("log").getBoundingClientRect())`, line)
}

// testLateFailure checks that the box with the first error moves neither the lines of a link out of view, nor the
// end of a log that the reader follows.
func testLateFailure(w *world, ci capability.Capability) {
	w.emulateDisplay("light", 1000)
	failure := "--- FAIL: TestA (0.00s)\n" + strings.Repeat("    a_test.go:7: got 1, want 2\n", 20)
	for hash, line := range map[string]int{"#L150": 150, "": 325} {
		gate := fmt.Sprint("late", line)
		w.open(fmt.Sprint("/job/", w.submit(ci, scriptedJob(failure+strings.Repeat("ok\n", 300)+"hold "+gate+"\nfail\n"))))
		w.waitForValue(logText, "hold "+gate)
		eval[bool](w, fmt.Sprintf("location.hash = %q, true", hash))
		w.waitUntilTrue(isInView(min(line, 323)))
		w.builds.Release(gate)
		w.waitUntilTrue(`document.querySelector("#failure") && document.querySelector("#L325") && document.querySelector(".l.error")`)
		w.waitUntilTrue(isInView(line))
	}
}

// testEarlierAttempt checks that only the page of an earlier attempt says that it is one.
func testEarlierAttempt(w *world, ci capability.Capability) {
	config := &pb.PoolConfig{LeaseTtlMs: time.Hour.Milliseconds(), BackoffMs: 1, MaxBackoffMs: 1, Attempts: 2}
	w.StartWorker(w.NewPool("twice", config), "twice", "w4", 1, w.builds)
	spec := clustertest.Job("fail", "75")
	spec.RetryExitCodes = []int32{75}
	id := w.submitToPool(ci, "twice", spec)
	w.waitForJobState(id, pb.JobState_JOB_STATE_SETTLED)
	w.checkAccessibility(fmt.Sprint("/job/", id, "?attempt=1"))
	w.waitForValue(`document.querySelector(".title + #earlier")?.innerText`, "attempt 1 of 2. The result above is the job's")
	w.click("#earlier a")
	w.waitUntilTrue(`document.getElementById("log")?.dataset.attempt === "2" && !document.getElementById("earlier")`)
}

// Without a quorum, the line below a log does not list the nodes' troubles.
func TestLogStatusWithoutQuorum(t *testing.T) {
	w := startWorld(t, 3)
	w.open(fmt.Sprint("/job/", w.submit(w.NewClient("ci"), scriptedJob("hold quorum\n"))))
	w.waitForValue(logText, "hold quorum")
	eval[bool](w, `window.said = [], (status => new MutationObserver(() => said.push(status.textContent))
		.observe(status, {childList: true}))(document.getElementById("logend")), true`)
	leader := w.Leader()
	follower := w.Nodes[slices.IndexFunc(w.Nodes, func(n *clustertest.Node) bool { return n != leader })]
	leader.Crash()
	follower.Crash()
	w.waitForValue(`said.join("\n")`, "The cluster does not answer; trying again.")
	for _, status := range eval[[]string](w, "said") {
		if len(status) > 120 || strings.Contains(status, ". ") {
			t.Errorf("the log's status is %q", status)
		}
	}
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
