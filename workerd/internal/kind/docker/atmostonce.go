//go:build linux

package docker

import (
	"fmt"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
)

// runGuard keeps an at-most-once job from building again once a RUN step may have started. A nil
// runGuard allows every try.
//
// Several layers try a build again, each for its own reason. So the engines ask the guard just before
// they start a build. They tell it about that build's steps when the build has ended.
type runGuard struct{ startedStep string }

const notRepeated = "a job with --at-most-once is not built again once a RUN step has started"

func (g *runGuard) noteStart(step string) {
	if g != nil && g.startedStep == "" {
		g.startedStep = step
	}
}

func (g *runGuard) allowsTry() bool { return g == nil || g.startedStep == "" }

// checkTry returns the job's failure if a build must not begin.
func (g *runGuard) checkTry() error {
	if g.allowsTry() {
		return nil
	}
	return jobfault.Failed("the build needs another try, but %s: %s", notRepeated, g.startedStep)
}

// endWith returns the final error for a build that would otherwise be tried again after err. A
// registry's error fails the job, and an engine's is the worker's.
func (g *runGuard) endWith(err error, isFromRegistry bool) error {
	if isFromRegistry {
		return jobfault.Failed("%v; %s", err, notRepeated)
	}
	return fmt.Errorf("%v; %s", err, notRepeated) // not %w: the worker would wait for an outage to end
}

var (
	runStep = lazyregexp.New(`(?i)^\[[^\]]*\] (ONBUILD )?RUN `)
	// classicRunStep includes FROM, under which the classic builder runs a base image's ONBUILD instructions.
	classicRunStep = lazyregexp.New(`(?i)^Step [0-9]+/[0-9]+ : (RUN|FROM) `)
)

// noteStartedSteps tells the request's guard about the steps of a build with BuildKit that may have run. A step
// with output has run, whatever its frontend calls it. A step that lacked a layer has not.
func (op *outputParser) noteStartedSteps() {
	for _, s := range op.steps {
		lackedLayer := findLayerError(s.errorText) != "" && exitCode(s.errorText) == 0
		mayHaveRun := runStep.MatchString(s.name) && s.hasStarted && !s.cached && !lackedLayer
		if mayHaveRun || s.log.Len() > 0 {
			op.request.guard.noteStart(s.name)
		}
	}
}
