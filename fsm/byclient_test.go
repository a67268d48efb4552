package fsm_test

import (
	"slices"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/fsm/fsmtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// A client's jobs are listed newest first, starting at any id.
func TestClientJobsListNewestFirst(t *testing.T) {
	s := fsmtest.State(t, fsmtest.CreatePool("linux", &pb.PoolConfig{KeepJobs: 1}), fsmtest.AddClient("ci", 0), fsmtest.AddClient("other", 0))
	for range 67 {
		for _, client := range []string{"ci", "other", "other"} {
			job := fsmtest.Apply(t, s, fsmtest.Submit(client, "linux", "")).Job
			fsmtest.Apply(t, s, fsmtest.Cancel(job, ""))
		}
	}
	trimOldest := func(count int) {
		fsmtest.Apply(t, s, fsmtest.At(fsm.MinKeep, fsmtest.Trim(s.Trimmable(fsm.MinKeep, "linux", count)...)))
	}
	c := s.Clone()
	trimOldest(100)
	if got := listJobsOfCI(s, 111); !slices.Equal(got, []fsm.JobID{109, 106, 103}) {
		t.Errorf("got %v", got)
	}
	if got := listJobsOfCI(c, 8); !slices.Equal(got, []fsm.JobID{7, 4, 1}) {
		t.Errorf("the copy has %v", got)
	}
	trimOldest(100)
	testenv.Must(t, s.Check()) // Check compares the index with one rebuilt from the jobs
	if len(listJobsOfCI(s, 1000)) != 0 || len(listJobsOfCI(c, 1000)) != 67 {
		t.Error("a client without jobs is still there, or the copy has changed")
	}
}

func listJobsOfCI(s *fsm.State, before fsm.JobID) (ids []fsm.JobID) {
	jobs, _ := s.Jobs(fsm.Filter{Client: "ci", Before: before, Limit: 100})
	for _, j := range jobs {
		ids = append(ids, j.ID)
	}
	return ids
}
