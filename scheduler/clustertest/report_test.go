//go:build linux

package clustertest

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/fsm/fsmtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// startSharedPool starts a cluster in which ci, ada and other each have a waiting job, and ci shares its jobs with ada.
func startSharedPool(t *testing.T) (*Cluster, map[string]capability.Capability) {
	t.Helper()
	c := Start(t, Options{Nodes: 1})
	c.NewPool("p", nil)
	c.NewPool("q", nil)
	caps := map[string]capability.Capability{}
	for _, name := range []string{"ci", "ada", "other"} {
		caps[name] = c.NewClient(name, "p")
		_, err := c.Client(caps[name]).Submit(c.Context(), &pb.SubmitRequest{Pool: "p", Spec: Job("ok", "1")})
		testenv.Must(t, err)
	}
	_, err := c.Client(c.Admin).Admin().ShareJobs(c.Context(), &pb.ShareJobsRequest{Client: "ci", Viewers: []string{"ada"}, Access: jobsAccess})
	testenv.Must(t, err)
	caps["read"], _ = c.NewCapability(&pb.CreateCapabilityRequest{Kind: pb.CapabilityKind_CAPABILITY_READ})
	return c, caps
}

func TestReportAndListCoverTheSameJobs(t *testing.T) {
	c, caps := startSharedPool(t)
	for who, want := range map[string][]string{"read": {"ada", "ci", "other"}, "ada": {"ada", "ci"}, "ci": {"ci"}} {
		jobs := c.Client(caps[who]).Jobs()
		list, err := jobs.ListJobs(c.Context(), &pb.ListJobsRequest{WithShared: true})
		testenv.Must(t, err)
		r, err := jobs.ReportPool(c.Context(), &pb.ReportPoolRequest{Pool: "p", Stale: who == "ci"})
		testenv.Must(t, err)
		var listed, reported []string
		for _, j := range list.Jobs {
			listed = append(listed, j.Client)
		}
		slices.Sort(listed)
		for _, row := range r.Clients {
			reported = append(reported, row.Client)
			if (row.ShareFraction > 0) != (who == "read") {
				t.Errorf("%s is told the share %v", who, row)
			}
		}
		if !slices.Equal(listed, want) || !slices.Equal(reported, want) || r.Jobs != int64(len(want)) || list.WithShared != (who == "ada") {
			t.Errorf("%s: want the jobs of %v, but the list is %v and the report %v", who, want, list, r)
		}
		if who != "read" && !slices.Equal(r.OnlyClients, want) {
			t.Errorf("%s is told that the report covers %v", who, r.OnlyClients)
		}
	}
	for name, refused := range map[string]struct {
		who string
		req *pb.ReportPoolRequest
		why string
	}{
		"another pool": {"ada", &pb.ReportPoolRequest{Pool: "q"}, reason.Denied},
		"no pool":      {"read", &pb.ReportPoolRequest{Pool: "nowhere"}, reason.NotFound},
		"the future":   {"read", &pb.ReportPoolRequest{Pool: "p", MaxAgeMs: -1}, reason.Invalid},
		"years":        {"read", &pb.ReportPoolRequest{Pool: "p", MaxAgeMs: 1 << 62}, reason.Invalid},
		"no zone":      {"read", &pb.ReportPoolRequest{Pool: "p", UtcOffsetMinutes: -1 << 31}, reason.Invalid},
	} {
		if _, err := c.Client(caps[refused.who]).Jobs().ReportPool(c.Context(), refused.req); client.Reason(err) != refused.why {
			t.Errorf("%s: got %v, want %s", name, err, refused.why)
		}
	}
}

func TestReportsDoNotDelayCommits(t *testing.T) {
	testenv.ReleaseOnly(t)
	const jobs = 100_000
	c := Start(t, Options{Nodes: 1})
	c.NewPool("p", &pb.PoolConfig{KeepJobs: 2 * jobs, LeaseTtlMs: time.Hour.Milliseconds()})
	c.NewPool("q", nil)
	ci := c.Client(c.NewClient("ci"))
	addFinishedJobs(t, c.Leader(), jobs)
	quiet := timeSubmits(t, ci, func() { <-time.After(3 * time.Second) })
	admin := c.Client(c.Admin)
	busy := timeSubmits(t, ci, func() {
		for range 5 {
			began := time.Now()
			r, err := admin.Jobs().ReportPool(t.Context(), &pb.ReportPoolRequest{Pool: "p"})
			if err != nil || r.Jobs != jobs {
				t.Errorf("a report on %d jobs: %v", r.GetJobs(), err)
			}
			t.Logf("a report took %v", time.Since(began))
			testenv.CheckTimeIfTimed(t, "a report", time.Since(began), 2*time.Second)
		}
	})
	for what, times := range map[string][]time.Duration{"without reports": quiet, "during reports": busy} {
		t.Logf("%d submits %s: median %v, 99th percentile %v, longest %v", len(times), what, times[len(times)/2], times[len(times)*99/100], slices.Max(times))
	}
	testenv.CheckTimeIfTimed(t, "the slowest submit during reports", slices.Max(busy), slices.Max(quiet)+100*time.Millisecond)
}

// timeSubmits returns the sorted durations of submits to pool q, one after another, until meanwhile returns.
func timeSubmits(t *testing.T, cl *client.Client, meanwhile func()) (times []time.Duration) {
	t.Helper()
	done := make(chan struct{})
	go func() {
		defer close(done)
		meanwhile()
	}()
	for {
		began := time.Now()
		if _, err := cl.Submit(t.Context(), &pb.SubmitRequest{Pool: "q", Spec: Job("ok", "1")}); err != nil {
			t.Error(err)
		}
		times = append(times, time.Since(began))
		select {
		case <-done:
			slices.Sort(times)
			return times
		case <-time.After(2 * time.Millisecond):
		}
	}
}

// addFinishedJobs commits jobs of client ci to pool p, each with a script of a kilobyte. No worker runs them.
func addFinishedJobs(t *testing.T, leader *Node, count int) {
	t.Helper()
	const workers = 100
	script := strings.Repeat("go test ./...\n", 70)
	propose := func(c *pb.Command) fsm.Result {
		r, err := leader.Server.Store().Propose(t.Context(), c)
		if err != nil {
			t.Error(err)
		}
		return r
	}
	var running sync.WaitGroup
	for w := range workers {
		running.Go(func() {
			worker := fmt.Sprint("w", w)
			propose(fsmtest.RegisterWorker("p", worker, 1))
			for n := w; n < count && !t.Failed(); n += workers {
				spec, _ := proto.Marshal(Job(script, fmt.Sprint(n)))
				submitted := propose(fsmtest.Submit("ci", "p", "", func(c *pb.SubmitJob) {
					c.Spec, c.GrantTo, c.About = spec, worker, &pb.JobAbout{Name: fmt.Sprint("test ", n%307)}
				}))
				propose(fsmtest.Finish(submitted.Lease, fsmtest.Holder("p", worker), pb.OutcomeKind_OUTCOME_SUCCEEDED))
			}
		})
	}
	running.Wait()
}
