package api

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

func searchedSpec(t testing.TB, n int) []byte {
	spec, err := proto.Marshal(&pb.JobSpec{
		Kind: &pb.JobSpec_Sandbox{Sandbox: &pb.SandboxJob{Image: "golang:1", Command: &pb.CommandJob{
			Argv: []string{"go", "test", "./Pay/..."}, Env: []*pb.EnvVar{{Name: "TOKEN", Value: "hush"}},
		}}},
		Git: &pb.GitContext{Url: "https://git.example.org/acme/api", Commits: []string{fmt.Sprintf("abcdef%034x", n)}},
	})
	testenv.Must(t, err)
	return spec
}

func TestSearchFindsEveryPartOfAJob(t *testing.T) {
	j := &fsm.Job{ID: 77, Attempts: []fsm.Attempt{{Worker: "w1"}, {Worker: "w2"}}, Submission: &fsm.Submission{
		Spec: searchedSpec(t, 1), Hint: "api-integration", About: &pb.JobAbout{Name: "Über tests", Ref: "fix/login"},
	}}
	for query, want := range map[string]bool{
		"77": true, "#77": true, "7": false, "ABCD": true, "abc": false, "bcdef": false, "acme/api": true, "api-int": true,
		"über": true, "login go pay": true, "login lint": false, "golang": true, "hush": false, "token": false, " ": true,
	} {
		if got := extraFilterOf(&pb.ListJobsRequest{Search: query})(j); got != want {
			t.Errorf("search for %q finds the job: %v", query, got)
		}
	}
	for req, want := range map[*pb.ListJobsRequest]bool{
		{Name: "Über tests"}: true, {Name: "Über"}: false, {Ref: "fix/login"}: true, {Ref: "fix"}: false, {Worker: "w1"}: true, {Worker: "w"}: false,
	} {
		if got := extraFilterOf(req)(j); got != want {
			t.Errorf("%v finds the job: %v", req, got)
		}
	}
	if checkSearch(strings.Repeat("a ", maxSearchWords+1)) == nil {
		t.Error("a search with too many words is accepted")
	}
}

func stateWithJobs(t testing.TB, n int) func(func(*fsm.State)) {
	s := fsm.New()
	apply := func(c *pb.Command) {
		if r := s.Apply(c); r.Refusal != nil {
			t.Fatal(r.Refusal)
		}
	}
	apply(&pb.Command{
		Op: &pb.Command_CreatePool{CreatePool: &pb.CreatePool{
			Name:   "p",
			Config: &pb.PoolConfig{MaxQueued: 1_000_000, MaxQueuedPerClient: 1_000_000},
		}},
	})
	apply(&pb.Command{Op: &pb.Command_AddClient{AddClient: &pb.AddClient{Name: "c", Rate: 1}}})
	for i := 1; i <= n; i++ {
		apply(&pb.Command{Op: &pb.Command_SubmitJob{SubmitJob: &pb.SubmitJob{
			Client:     "c",
			Pool:       "p",
			Spec:       searchedSpec(t, i),
			SpecSha256: make([]byte, 32),
			About:      &pb.JobAbout{Name: fmt.Sprintf("shard-%d.", i%1000), Ref: "main"},
		}}})
	}
	return func(f func(*fsm.State)) { f(s) }
}

func TestScanPagesMissAndRepeatNoJob(t *testing.T) {
	view := stateWithJobs(t, 5000)
	for _, limit := range []int{1, 2, 5, 50} {
		var got []fsm.JobID
		for f := (fsm.Filter{Limit: limit}); ; {
			page, next := scanJobs(view, f, extraFilterOf(&pb.ListJobsRequest{Search: "shard-1."}))
			for _, j := range page {
				got = append(got, j.ID)
			}
			f.Before = next
			if next == 0 {
				break
			}
		}
		if want := []fsm.JobID{4001, 3001, 2001, 1001, 1}; !slices.Equal(got, want) {
			t.Errorf("pages of %d: got %v, want %v", limit, got, want)
		}
	}
}

func TestLastFinishedJobsAreInTheOrderOfTheirEnds(t *testing.T) {
	view := stateWithJobs(t, 20)
	view(func(s *fsm.State) {
		for i, id := range []uint64{20, 7, 19, 18, 2, 1} {
			if r := s.Apply(&pb.Command{IssuedAtMs: int64(i+1) * 1000, Op: &pb.Command_CancelJob{CancelJob: &pb.CancelJob{Job: id}}}); r.Refusal != nil {
				t.Fatal(r.Refusal)
			}
		}
	})
	for _, c := range []struct {
		filter fsm.Filter
		want   []fsm.JobID
	}{
		{fsm.Filter{Limit: 4}, []fsm.JobID{1, 18, 19, 7}},
		{fsm.Filter{Pool: "p", Since: 4000}, []fsm.JobID{1, 18}},
		{fsm.Filter{Client: "other"}, nil},
	} {
		page, _ := scanLastFinished(view, c.filter, func(j *fsm.Job) bool { return j.ID != 2 })
		var got []fsm.JobID
		for _, j := range page {
			got = append(got, j.ID)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%+v: got %v, want %v", c.filter, got, c.want)
		}
	}
}

// BenchmarkSearch looks at all of 100,000 jobs.
func BenchmarkSearch(b *testing.B) {
	view := stateWithJobs(b, 100_000)
	for b.Loop() {
		for f := (fsm.Filter{}); ; {
			_, f.Before = scanJobs(view, f, extraFilterOf(&pb.ListJobsRequest{Search: "acme deadbeef"}))
			if f.Before == 0 {
				break
			}
		}
	}
}
