package web

import (
	"bytes"
	"regexp"
	"slices"

	"github.com/weirbuild/weir/cli/internal/web/logview"
	"github.com/weirbuild/weir/proto/pb"
)

// These patterns match the lines that announce a build step. workerd/internal/kind/obuilder logs each
// operation of the spec; workerd/internal/kind/docker logs the step names of BuildKit or the legacy builder.
var (
	obuilderStep = regexp.MustCompile(`^\((from|build|run|copy|workdir|shell|env|user) `)
	dockerStep   = regexp.MustCompile(`^(\[([^\]]* )?[0-9]+/[0-9]+\] |Step [0-9]+/[0-9]+ : |exporting to image\s*$|Pushing \S+\s*$)`)
)

// stepMatcher returns a function that recognizes those lines, or nil for jobs that have no steps.
func stepMatcher(j *pb.Job) func(line []byte) bool {
	switch j.Spec.GetKind().(type) {
	case *pb.JobSpec_Obuilder:
		return func(line []byte) bool { return line[0] == '(' && obuilderStep.Match(line) }
	case *pb.JobSpec_Docker:
		return func(line []byte) bool { return bytes.IndexByte([]byte("[SeP"), line[0]) >= 0 && dockerStep.Match(line) }
	}
	return nil
}

// stepsFrom returns the steps that begin at or after a line.
func stepsFrom(all []logview.Step, line int) []logview.Step {
	i, _ := slices.BinarySearchFunc(all, line, func(s logview.Step, line int) int { return s.Line - line })
	return all[i:]
}
