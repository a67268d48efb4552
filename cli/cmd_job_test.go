package cli

import (
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/pb"
)

func TestWaitingJobPointsToExplain(t *testing.T) {
	for state, points := range map[pb.JobState]bool{pb.JobState_JOB_STATE_QUEUED: true, pb.JobState_JOB_STATE_RUNNING: false} {
		var out strings.Builder
		e, j := &cmdenv.Env{Stale: true}, &pb.Job{Id: 7, State: state}
		err := ui.Text{W: &out}.Print(j, func(table *ui.Table) { showWhyWaiting(t.Context(), e, nil, table, j) })
		if err != nil || strings.Contains(out.String(), "weir job explain 7") != points {
			t.Errorf("%v: %q, %v", state, out.String(), err)
		}
	}
}

func TestEmptyListSaysWhetherAFilterIsTheCause(t *testing.T) {
	for o, want := range map[jobsOptions]string{{limit: 20}: "there are no jobs", {pool: "p"}: "no job matches", {name: "Unit"}: "must be exact"} {
		if have := o.describeEmptyList(); !strings.Contains(have, want) {
			t.Errorf("%+v: have %q, want %q", o, have, want)
		}
	}
}
