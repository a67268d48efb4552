package jobdir

import (
	"io"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/internal/owndir"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/attempt/mask"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/jobtree"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/logline"
)

// addChangedSources adds to the success of a CI step which sources the job has changed.
func (a *Attempt) addChangedSources(o *pb.Outcome) *pb.Outcome {
	if o.GetKind() != pb.OutcomeKind_OUTCOME_SUCCEEDED {
		return o
	}
	isCached := func(name string) bool { return a.caches != nil && a.caches.HoldsName(name) }
	changed, added := a.Task.Files.Workspace().FindChangedSources(a.tree, isCached)
	a.addedFiles = added
	if changed == nil {
		return o
	}
	// The error may have the name of a new file, in which a job can put a secret.
	changed.Error = strings.ToValidUTF8(mask.String(changed.Error, a.Task.DescribeJob().Secrets...), "?")
	o = proto.CloneOf(o)
	o.ChangedSources = changed
	return o
}

// listAddedFiles names the new files of a CI step that git would add, unless they are artifacts.
func (a *Attempt) listAddedFiles(out io.Writer) {
	_, workingDir, _ := strings.Cut(a.tree.Dir, "/") // relative to the checkout
	isArtifact := func(name string) bool {
		relative, isInside := name, true
		if workingDir != "" {
			relative, isInside = jobtree.CutDir(name, workingDir)
		}
		return isInside && bundle.Selects(a.Task.Spec.GetArtifacts(), relative)
	}
	if lost := slices.DeleteFunc(a.addedFiles, isArtifact); len(lost) > 0 {
		logline.Write(logline.AfterOutput(out), "New files that git does not ignore, and that do not come back: %s", owndir.List(lost))
	}
}
