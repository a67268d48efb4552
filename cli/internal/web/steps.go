package web

import (
	"bytes"
	"slices"

	"github.com/weirbuild/weir/cli/internal/web/logview"
	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/proto/pb"
)

// These patterns match the lines that announce a build step. workerd/internal/kind/obuilder logs each
// operation of the spec; workerd/internal/kind/docker logs the step names of BuildKit or the legacy builder.
var (
	obuilderStep = lazyregexp.New(`^\((from|build|run|copy|workdir|shell|env|user) `)
	dockerStep   = lazyregexp.New(`^(\[([^\]]* )?[0-9]+/[0-9]+\] |Step [0-9]+/[0-9]+ : |exporting to image\s*$|Pushing \S+\s*$)`)
)

// stepMatcher returns a function that recognizes the log lines that announce a build step, or nil
// for jobs that have no steps.
func stepMatcher(j *pb.Job) func(line []byte) bool {
	switch j.Spec.GetKind().(type) {
	case *pb.JobSpec_Obuilder:
		return func(line []byte) bool { return line[0] == '(' && obuilderStep.Match(line) }
	case *pb.JobSpec_Docker:
		return func(line []byte) bool { return bytes.IndexByte([]byte("[SeP"), line[0]) >= 0 && dockerStep.Match(line) }
	}
	return nil
}

// stepData is a step in the page's list.
type stepData struct {
	logview.Step
	Took string // empty if unknown
}

// describeSteps adds the durations. lastAt is when the log's last byte was written.
func describeSteps(steps []logview.Step, lastAt int64) []stepData {
	all := make([]stepData, len(steps))
	for i, s := range slices.Backward(steps) {
		all[i].Step = s
		if s.At != 0 && lastAt != 0 {
			all[i].Took = formatElapsed(s.At, lastAt)
		}
		lastAt = s.At
	}
	return all
}
