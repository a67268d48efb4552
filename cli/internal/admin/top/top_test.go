package top

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/weirbuild/weir/proto/pb"
)

// crowdedSample returns a sample whose lists are all too long for a small terminal.
func crowdedSample() Sample {
	at := time.UnixMilli(1_700_000_000_000)
	s := Sample{
		At:      at,
		Members: []*pb.Member{{Name: "n1", Leader: true, Health: "ok"}, {Name: "n2", Health: "silent"}},
		Queue:   map[string]*pb.PoolView{},
		Rates:   map[string]Rate{},
	}
	for i := range 9 {
		name := fmt.Sprintf("a-pool-with-a-rather-long-name-%d", i)
		s.Pools = append(s.Pools, &pb.Pool{Name: name, Queued: 123456, Slots: 36864, Running: 99999, FreeSlots: 3, Pause: &pb.Pause{}})
		s.Rates[name] = Rate{Started: 1234.5, Ended: 1233.2, Failed: 12.1}
		view := &pb.PoolView{}
		for j := range 20 {
			view.Queue = append(view.Queue, &pb.JobView{
				Job:         uint64(1_000_000 + j),
				Client:      strings.Repeat("client", 9),
				Why:         strings.Repeat("why ", 40),
				Urgent:      true,
				Slots:       8,
				SubmittedMs: 1,
			})
		}
		s.Queue[name] = view
		for j := range 9 {
			s.Workers = append(s.Workers, &pb.Worker{
				Pool:      name,
				Name:      fmt.Sprintf("%s-%d", strings.Repeat("worker", 9), j),
				Slots:     4096,
				Running:   uint32(j),
				State:     "not ready",
				Connected: true,
				Version:   strings.Repeat("v", 60),
				Pause:     &pb.Pause{},
			})
		}
	}
	return s
}

// A frame fits: nothing is wider than the terminal, and every list has lines.
func TestFrameFits(t *testing.T) {
	for _, size := range [][2]int{{80, 24}, {80, 40}, {132, 50}, {20, 24}} {
		lines := Frame(crowdedSample(), size[0], size[1])
		if len(lines) > size[1] {
			t.Errorf("%v: %d lines", size, len(lines))
		}
		text := strings.Join(lines, "\n")
		for _, line := range lines {
			if n := len([]rune(line)); n > max(size[0], minWidth) {
				t.Errorf("%v: %d columns: %s", size, n, line)
			}
		}
		for _, want := range []string{"leader n1, 1 of 2 nodes healthy", "POOL", "WORKER", "QUEUED", "FAIL/m", "12.1", "and "} {
			if !strings.Contains(text, want) {
				t.Errorf("%v: no %q in\n%s", size, want, text)
			}
		}
	}
	if lines := Frame(crowdedSample(), 80, 0); len(lines) < 200 {
		t.Errorf("as text there are %d lines", len(lines))
	}
	if text := strings.Join(Frame(Sample{}, 80, 24), "\n"); !strings.Contains(text, "no jobs are waiting") || !strings.Contains(text, "leader none") {
		t.Errorf("of nothing:\n%s", text)
	}
}

func TestFrameShowsSharesAndAWaitingJobOnASmallTerminal(t *testing.T) {
	view := &pb.PoolView{}
	s := Sample{At: time.UnixMilli(1), Pools: []*pb.Pool{{Name: "p", Queued: 30, Running: 9}}, Queue: map[string]*pb.PoolView{"p": view}}
	for i, client := range []string{"app", "docs", "ops"} {
		view.Shares = append(view.Shares, &pb.ShareView{Client: client, Waiting: 10})
		view.Queue = append(view.Queue, &pb.JobView{Job: uint64(701 + i), Why: strings.Repeat("why ", 25)})
		s.Workers = append(s.Workers, &pb.Worker{Pool: "p", Name: "w"})
		s.Running = append(s.Running, &pb.Job{Id: 7, Pool: "p", Attempts: []*pb.Attempt{{Worker: "w"}}})
	}
	if text := strings.Join(Frame(s, 80, 24), "\n"); !strings.Contains(text, "\n701 ") || !strings.Contains(text, "\nops ") {
		t.Errorf("\n%s", text)
	}
}

// The frame never claims that no jobs are waiting just because no queue could be listed.
func TestFrameCountsUnlistedJobs(t *testing.T) {
	s := Sample{At: time.UnixMilli(1), Pools: []*pb.Pool{{Name: "p", Queued: 2}}}
	if text := strings.Join(Frame(s, 80, 24), "\n"); strings.Contains(text, "no jobs are waiting") || !strings.Contains(text, "\n2 jobs are waiting") {
		t.Errorf("\n%s", text)
	}
}

func TestRates(t *testing.T) {
	begun := time.Unix(1_700_000_000, 0)
	c := newEventCounts(begun)
	at := func(s int) time.Time { return begun.Add(time.Duration(s) * time.Second) }
	for s := range 30 {
		c.countEvent(at(s), &pb.Event{Pool: "linux", Kind: "job-started"})
	}
	c.countEvent(at(29), &pb.Event{Pool: "linux", Kind: "job-ended", Outcome: pb.OutcomeKind_OUTCOME_FAILED})
	c.countEvent(at(29), &pb.Event{Pool: "linux", Kind: "job-ended", Outcome: pb.OutcomeKind_OUTCOME_SUCCEEDED})
	if r := c.perMinute(at(30))["linux"]; r.Started != 60 || r.Ended != 4 || r.Failed != 2 {
		t.Errorf("after half a minute: %+v", r)
	}
	if r := c.perMinute(at(75))["linux"]; r.Started != 14 {
		t.Errorf("the last minute has %v starts, want 14", r.Started)
	}
	if r := c.perMinute(at(200))["linux"]; r != (Rate{}) {
		t.Errorf("long after: %+v", r)
	}
}

// downCluster is a cluster that does not answer.
type downCluster struct{ Cluster }

func (downCluster) Admin() pb.AdminServiceClient { return downAdmin{} }
func (downCluster) Members() pb.MembershipClient { return downMembers{} }

type downAdmin struct{ pb.AdminServiceClient }

var errDown = errors.New("no node answers")

func (downAdmin) ListWorkers(context.Context, *pb.ListWorkersRequest, ...grpc.CallOption) (*pb.ListWorkersReply, error) {
	return nil, errDown
}

func (downAdmin) ListPools(context.Context, *pb.ListPoolsRequest, ...grpc.CallOption) (*pb.ListPoolsReply, error) {
	return nil, errDown
}

type downMembers struct{ pb.MembershipClient }

func (downMembers) ListMembers(context.Context, *pb.ListMembersRequest, ...grpc.CallOption) (*pb.ListMembersReply, error) {
	return nil, errDown
}

// The last sample stays on the screen with the reason why it is outdated. A single text frame fails.
func TestSampleOfUnreachableCluster(t *testing.T) {
	s := &sampler{cluster: downCluster{}, last: crowdedSample()}
	got := s.takeSample(context.Background())
	if text := strings.Join(Frame(got, 80, 24), "\n"); !strings.Contains(text, "OUTDATED") ||
		!strings.Contains(text, "no node answers") || !strings.Contains(text, "a-pool") {
		t.Errorf("\n%s", text)
	}
	var out bytes.Buffer
	if err := Text(context.Background(), downCluster{}, Options{}, &out); !errors.Is(err, errDown) || out.Len() > 0 {
		t.Errorf("as text: %v, %q", err, out.String())
	}
}

func TestFrameShowsWhatRuns(t *testing.T) {
	s := Sample{
		At:      time.UnixMilli(1),
		Pools:   []*pb.Pool{{Name: "p", Slots: 4}},
		Workers: []*pb.Worker{{Pool: "p", Name: "w", Slots: 4, Connected: true, State: "paused"}},
	}
	if text := strings.Join(Frame(s, 80, 24), "\n"); !strings.Contains(text, "[..........] 0/4") {
		t.Errorf("a paused, idle pool:\n%s", text)
	}
	s.Pools[0].Running = 1
	s.Running = []*pb.Job{{Id: 7, Pool: "p", Slots: 2, About: &pb.JobAbout{Name: "lint"}, Attempts: []*pb.Attempt{{Worker: "w"}}}}
	for _, s.OwnJobsOnly = range []bool{false, true} {
		text := strings.Join(Frame(s, 80, 24), "\n")
		if !strings.Contains(text, "] 2/4") || !strings.Contains(text, "lint") || strings.Contains(text, "HEARD") == s.OwnJobsOnly {
			t.Errorf("own jobs only: %v\n%s", s.OwnJobsOnly, text)
		}
	}
}
