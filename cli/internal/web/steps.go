package web

import (
	"bytes"
	"regexp"
	"slices"

	"github.com/weirbuild/weir/cli/internal/web/logview"
	"github.com/weirbuild/weir/proto/pb"
)

// The lines with which the engines announce a step: workerd/internal/kind/obuilder writes each operation of the
// spec, workerd/internal/kind/docker the names that BuildKit or the older builder gives to the steps.
var (
	obuilderStep = regexp.MustCompile(`^\((from|build|run|copy|workdir|shell|env|user) `)
	dockerStep   = regexp.MustCompile(`^(\[([^\]]* )?[0-9]+/[0-9]+\] |Step [0-9]+/[0-9]+ : |exporting to image\s*$|Pushing \S+\s*$)`)
)

// stepMatcher finds these lines. It returns nil for jobs that have no steps.
func stepMatcher(j *pb.Job) func(line []byte) bool {
	switch j.Spec.GetKind().(type) {
	case *pb.JobSpec_Obuilder:
		return func(line []byte) bool { return line[0] == '(' && obuilderStep.Match(line) }
	case *pb.JobSpec_Docker:
		return func(line []byte) bool { return bytes.IndexByte([]byte("[SeP"), line[0]) >= 0 && dockerStep.Match(line) }
	}
	return nil
}

// stepsFrom are the steps that begin at a line or after it.
func stepsFrom(all []logview.Step, line int) []logview.Step {
	i, _ := slices.BinarySearchFunc(all, line, func(s logview.Step, line int) int { return s.Line - line })
	return all[i:]
}
