package plan

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/protocol/kindname"
	"github.com/weirbuild/weir/proto/jobkind"
)

// A later step of a CI job needs the workspace of the earlier ones, so only their worker can run it. It waits while that
// worker is full or takes no jobs, and while the worker restarts. Otherwise the leader cancels it.

// stepWorkerWait is how long a later step waits for a worker that is not connected, in milliseconds.
const stepWorkerWait = 2 * 60_000

// StrandedStep is a queued step that its worker will not run.
type StrandedStep struct {
	ID  fsm.JobID
	Why string
}

func (c *class) hasLaterSteps() bool { return c.worker != "" && c.features.Has(jobkind.WorkspaceSteps) }

// ListStrandedSteps returns the later steps that would wait in vain. The wait for a worker that is away counts from
// the first call that finds it so.
func (p *Pool) ListStrandedSteps() (steps []StrandedStep) {
	reasons := map[*class]string{}
	for _, c := range p.classes {
		if !c.hasLaterSteps() {
			continue
		}
		if why := p.explainStranding(c); why != "" {
			reasons[c] = fmt.Sprintf("the earlier steps have left their files on worker %q, which %s", c.worker, why)
		}
	}
	if len(reasons) == 0 {
		return nil
	}
	for id, j := range p.jobs {
		if why := reasons[j.class]; why != "" && j.place != granted {
			steps = append(steps, StrandedStep{ID: id, Why: why})
		}
	}
	slices.SortFunc(steps, func(a, b StrandedStep) int { return cmp.Compare(a.ID, b.ID) })
	return steps
}

// explainStranding returns why the worker of a class of later steps will not run them, or "".
func (p *Pool) explainStranding(c *class) string {
	w, isKnown := p.workers[c.worker]
	switch {
	case c.jobs == 0:
		c.workerAwaySince = 0
	case isKnown && w.connected:
		c.workerAwaySince = 0
		if lack := c.describeLack(w); lack != "" {
			return lack + "; ask for that in the first step too, or begin again with --fresh"
		}
	case c.workerAwaySince == 0:
		c.workerAwaySince = max(p.now, 1)
	case p.now-c.workerAwaySince >= stepWorkerWait:
		return fmt.Sprintf("has been away for %s; run the CI job again", formatMillis(stepWorkerWait))
	}
	return ""
}

// describeLack says what a worker lacks for the class's jobs, or returns "".
func (c *class) describeLack(w *worker) string {
	const mayReturn = jobkind.Git | jobkind.Secrets // a worker lacks these only while something is broken
	switch missing := c.missingFeatures(w) &^ mayReturn; {
	case c.slots > w.slots:
		return "has only " + slotCount(w.slots)
	case !c.isKindAccepted(w):
		return fmt.Sprintf("takes no %s jobs", kindname.Format(c.kind))
	case !c.canDecrypt(w):
		return "lacks the key to this step's secrets"
	case !c.hasLabels(w):
		return "lacks a label of this step"
	case missing != 0:
		return fmt.Sprintf("does not support %v", missing)
	}
	return ""
}
