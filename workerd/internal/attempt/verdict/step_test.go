package verdict

import (
	"errors"
	"testing"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
)

func TestStepNeedsOnlyTheChangesThatItSends(t *testing.T) {
	troubles := map[string]func(*Facts){
		"a restart": func(f *Facts) { f.Stop = Restarted },
		"an outage": func(f *Facts) { f.Files = Files{IsPacked: true, Err: errors.New("no store")} },
		"a refusal": func(f *Facts) { f.Files = Files{IsPacked: true, Err: jobfault.Failed("no room")} },
	}
	for _, c := range []struct {
		changes                   *pb.StepChanges
		isAtMostOnce, wantSuccess bool
	}{
		{changes: nil, wantSuccess: true},
		{changes: &pb.StepChanges{Loss: "a tag"}, wantSuccess: true},
		{changes: &pb.StepChanges{AreSent: true}, wantSuccess: false},
		{changes: &pb.StepChanges{AreSent: true}, isAtMostOnce: true, wantSuccess: true},
	} {
		for name, addTrouble := range troubles {
			exit := &pb.Outcome{Kind: succeeded, StepChanges: c.changes}
			f := Facts{Job: Job{IsAtMostOnce: c.isAtMostOnce, IsDeployment: c.isAtMostOnce}, Exit: exit, Build: End{Outcome: exit}}
			f.Progress = pb.CommandState_COMMAND_STATE_UNKNOWN
			addTrouble(&f)
			report := Decide(f)
			isSuccess := report.Kind == succeeded
			if isSuccess != c.wantSuccess || (isSuccess && report.StepChanges.GetAreSent() != c.changes.GetAreSent()) {
				t.Errorf("after %s, %+v is reported as %v", name, c, report)
			}
		}
	}
}
