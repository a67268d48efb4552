package jobdir

import (
	"testing"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
)

func TestInteractiveJobsAreNotRepeatable(t *testing.T) {
	for _, spec := range []*pb.JobSpec{{Streams: true}, {AllowShell: true}, {Workspace: &pb.Workspace{}}, {Reopens: 7}} {
		if isRepeatable(executor.Task{Spec: spec, MayRepeat: true}) {
			t.Errorf("%v would run again", spec)
		}
	}
}
