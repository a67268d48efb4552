package jobdir

import (
	"io"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/internal/owndir"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/logline"
)

// This file answers pb.CIRun.ChecksSources without ReturnsChanges, which serves the upgrade from 0.13.0.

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
	changed.Error = a.maskNames(changed.Error)
	o = proto.CloneOf(o)
	o.ChangedSources = changed
	return o
}

// listAddedFiles names the new files of a CI step that git would add, unless they are artifacts.
func (a *Attempt) listAddedFiles(out io.Writer) {
	isArtifact := func(name string) bool { return a.tree.Selects(a.Task.Spec.GetArtifacts(), name) }
	if lost := slices.DeleteFunc(a.addedFiles, isArtifact); len(lost) > 0 {
		logline.Write(logline.AfterOutput(out), "New files that git does not ignore, and that do not come back: %s", owndir.List(lost))
	}
}
