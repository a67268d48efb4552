package treesync

import "github.com/weirbuild/weir/proto/pb"

// This file serves the upgrade from 0.13.0. A step that lacks pb.CIRun.ReturnsChanges only gets the names of the
// sources that it has changed, and checkChangedSources fails it for those that are no artifacts.

// AskForChanges makes a CI step's changes come back, unless the pool still has nodes or workers that cannot do that.
// Call it after UploadSource.
func (o *FileOptions) AskForChanges(spec *pb.JobSpec) {
	if spec.GetCiRun().GetChecksSources() {
		spec.CiRun.ReturnsChanges = o.pool.GetTakesStepChanges()
	}
}

// olderClusterAdvice explains the failure of a step whose changes have not come back for that reason.
const olderClusterAdvice = "Changes come back by themselves once all nodes, and all workers of the pool, are upgraded."
