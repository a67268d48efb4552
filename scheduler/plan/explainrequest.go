package plan

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/bytesize"
)

// This file explains to users how the memory, CPU and process limits that a job requests affect its
// wait.

// String lists the parts of an allotment that the job has asked for.
func (a allotment) String() string {
	var parts []string
	if a.memory > 0 {
		parts = append(parts, bytesize.Rounded(a.memory)+" of memory")
	}
	if a.cpuMillis > 0 {
		parts = append(parts, fmt.Sprint("--cpu ", float64(a.cpuMillis)/1000))
	}
	if a.pids > 0 {
		parts = append(parts, fmt.Sprint("--pids ", a.pids))
	}
	return strings.Join(parts, " and ")
}

// explainReturnWait names the larger, disconnected worker that a class's jobs wait for, when all
// connected workers are too small.
func (e *Explainer) explainReturnWait(c *class) string {
	why := fmt.Sprintf("no connected worker can give the job %v", c.request.inFull())
	for _, name := range slices.Sorted(maps.Keys(e.pool.returning)) {
		if a := e.pool.returning[name]; c.mightRunOn(a.record) && c.isLargeEnough(a.record.Resources) {
			return fmt.Sprintf("%s; it waits for the larger worker %q to reconnect", why, name)
		}
	}
	return why
}

// explainRequest returns lines that explain how a waiting job's requested limits affect where it
// runs.
func (e *Explainer) explainRequest(j *job) (lines []string) {
	c := j.class
	if c.request == nil || j.place == granted {
		return nil
	}
	full := c.request.inFull()
	if c.request.Services > 0 && c.asksForMemory() {
		lines = append(lines,
			fmt.Sprintf("with its %s, it asks for %v", formatCount(c.request.Services, "service", "services"),
				allotment{memory: full.memory}))
	}
	example := j.worker
	tooSmall := 0
	for _, w := range e.pool.workers {
		switch {
		case !w.connected || !c.couldRunIfLargeEnough(w):
		case !c.isLargeEnough(w.resources):
			tooSmall++
		case j.worker == nil && (example == nil || w.name < example.name):
			example = w
		}
	}
	if example == nil {
		if tooSmall > 0 {
			lines = append(lines,
				fmt.Sprintf("after that worker has been away for %s, the job runs on the largest that is connected",
					formatMillis(returnGrace)))
		}
		return lines
	}
	if c.best != full {
		lines = append(lines, fmt.Sprintf("no worker can give it %v, so it runs on the largest, with %v", full, c.best))
	}
	if r := c.reservationOn(example); r != nil {
		lines = append(lines,
			fmt.Sprintf("with %v, it takes %d of %s on worker %q", allotment{memory: r.Memory},
				r.Slots, slotCount(example.slots), example.name))
	}
	if tooSmall > 0 {
		lines = append(lines, formatCount(tooSmall, "worker is", "workers are")+" too small for it")
	}
	return lines
}
