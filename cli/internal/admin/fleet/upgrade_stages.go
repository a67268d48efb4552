package fleet

import (
	"slices"
	"strings"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/protocol/statename"
)

// upgradeStage is the progress of one service's upgrade, as far as this run knows without asking
// the machine.
type upgradeStage string

const (
	stageDone     upgradeStage = "with the new weir"
	stageStarting upgradeStage = "restarting, and not yet seen healthy"
	stageDraining upgradeStage = "taking no new builds, and restarting unattended after the running ones"
	stageWaiting  upgradeStage = "not restarted yet"
)

// noteFoundStages sets each service's initial stage from the state in which an earlier run has left
// it.
func (u *upgrader) noteFoundStages() {
	for _, v := range slices.Concat(u.nodes, u.workers) {
		switch {
		case !v.needsRestart():
			u.noteStage(v, stageDone)
		case v.wasInstalled && slices.Contains(u.workers, v) && v.worker.State == statename.WorkerDraining:
			u.noteStage(v, stageDraining)
		default:
			u.noteStage(v, stageWaiting)
		}
	}
}

// noteStage sets a service's stage, and updates the message that is printed if the upgrade is
// interrupted.
func (u *upgrader) noteStage(changed *memberService, stage upgradeStage) {
	u.mu.Lock()
	defer u.mu.Unlock()
	changed.stage = stage
	titles := map[upgradeStage][]string{}
	for _, v := range slices.Concat(u.nodes, u.workers) {
		titles[v.stage] = append(titles[v.stage], v.title)
	}
	text := "the upgrade to " + ui.Clean(u.target.Release()) + " is not finished"
	for _, stage := range []upgradeStage{stageDone, stageStarting, stageDraining, stageWaiting} {
		if len(titles[stage]) > 0 {
			text += "\n  " + strings.Join(ui.Wrap(string(stage)+": "+ui.AbbreviateNames(titles[stage]), 74), "\n    ")
		}
	}
	u.noteState("%s", text)
}
