//go:build linux

package cachetest

import (
	"fmt"
	"slices"
	"strings"
)

// newPullRequest returns the plan for a commit on a branch that no job has built.
func (h *history) newPullRequest() plan {
	p := h.next
	p.isUpload, p.branch = false, fmt.Sprint("pull", len(h.played))
	return p
}

// playMovingMain builds a pull request that edits unit a, before and after main changes all other units.
func (h *history) playMovingMain() {
	pull := h.newPullRequest()
	main := pull
	main.branch = ""
	edit := pickOtherDigit(h.random, main.revision.units[0])
	pull.revision.units[0] = edit
	h.runJob(pull)
	for i := 1; i < len(main.revision.units); i++ {
		main.revision.units[i] = pickOtherDigit(h.random, main.revision.units[i])
	}
	h.runJob(main)

	pull.revision = main.revision
	pull.revision.units[0] = edit
	j := h.startJob(pull)
	h.checkJob(j)
	// Cargo also compiles the program that uses the unit.
	compiled := h.tool.findCompiledUnits(j.readLog())
	if slices.ContainsFunc(compiled, func(unit string) bool { return slices.Contains([]string{"b", "c", "d"}, unit) }) {
		h.failJob(j, "has compiled %v, although only unit a differs from main", compiled)
	}
}

// playThreeSteps configures, builds and tests two pushes of a pull request, each in three jobs.
func (h *history) playThreeSteps() {
	pull := h.newPullRequest()
	for range 2 {
		pull.revision = pull.revision.withEdit(h.random)
		h.runStep(pull, "touch build/configured")
		h.runJob(pull)
		test := "echo result: $(cat build/result)"
		if h.random.IntN(2) == 0 {
			test += " | tee build/tested"
		}
		log := h.runStep(pull, test)
		if got, want := findValue(resultLine, log), h.buildClean(pull.build); got != want {
			h.t.Fatalf("with -seed %d, the test step of %v has the result %q, want %q\n%s", *seed, pull, got, want, log)
		}
	}
}

// runStep runs a script in place of a plan's build, and returns the log.
func (h *history) runStep(p plan, script string) string {
	h.t.Helper()
	for id, kept := range h.kept {
		if id.branch == p.branch { // after another command, the branch's next build compiles everything
			kept.last = nil
		}
	}
	return h.mustRun(h.newSubmitCommand(p, "sh", "-c", script))
}

// startsFromBranchCopy reports whether a job has got its branch's cache, and not main's.
func startsFromBranchCopy(log string) bool {
	return strings.Contains(log, "kept on this worker for this branch")
}
