//go:build linux

package docker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/weirbuild/weir/workerd/executor"
)

// logRunningSteps logs the steps that were still running, if the job has reached its time limit. It
// names steps and not processes, because the processes belong to the engine, which does not list
// them.
func logRunningSteps(ctx context.Context, out io.Writer, steps ...string) {
	steps = slices.DeleteFunc(steps, func(step string) bool { return step == "" })
	if _, isLate := errors.AsType[*executor.TimeLimitError](context.Cause(ctx)); isLate && len(steps) > 0 {
		// a broken log is reported when its last line is written
		_, _ = fmt.Fprintf(out, "\nSteps that were still running:\n  %s\n", strings.Join(steps, "\n  "))
	}
}

// flushSteps logs the output that is still held back when the build ends, as that of a stopped step is.
func (op *outputParser) flushSteps() {
	for _, digest := range slices.Sorted(maps.Keys(op.steps)) {
		_ = op.steps[digest].masker.Flush() // a broken log is reported when its last line is written
	}
}

// listUnfinishedSteps returns the steps that have started, and have not succeeded.
func (op *outputParser) listUnfinishedSteps() (names []string) {
	for _, s := range op.steps {
		hasFailed := s.errorText != "" && !isCacheImport(s.name)
		if s.hasStarted && (!s.completed || hasFailed) {
			names = append(names, s.name)
		}
	}
	slices.Sort(names)
	return names
}
