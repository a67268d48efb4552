package client

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weirbuild/weir/internal/network/dial"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

func acceptAsJob(job uint64) func(*pb.SubmitRequest) (*pb.SubmitReply, error) {
	return func(*pb.SubmitRequest) (*pb.SubmitReply, error) { return &pb.SubmitReply{Job: job}, nil }
}

func TestSubmitTriesEveryNodeUnderOneKey(t *testing.T) {
	var keys []string
	refuse := func(r *pb.SubmitRequest) (*pb.SubmitReply, error) {
		keys = append(keys, r.Key.Id)
		return nil, refusalStatus(codes.Unavailable, reason.UnknownOutcome)
	}
	a := &fakeNode{submit: refuse}
	b := &fakeNode{submit: func(r *pb.SubmitRequest) (*pb.SubmitReply, error) {
		keys = append(keys, r.Key.Id)
		return &pb.SubmitReply{Job: 7}, nil
	}}
	cl := newCluster(t, a, b).client(t, Options{RetryFor: 10 * time.Second})
	r, err := cl.Submit(t.Context(), &pb.SubmitRequest{Pool: "p"})
	if err != nil || r.Job != 7 {
		t.Fatalf("submit: %v, %v", r, err)
	}
	if len(keys) != 2 || keys[0] == "" || keys[0] != keys[1] {
		t.Errorf("the request keys of the tries are %q, want one key twice", keys)
	}
}

func TestClientsSpreadOverTheNodes(t *testing.T) {
	begin := map[int]int{}
	for range 100 {
		p, err := newPool([]string{"127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"}, mtls.DialingPinned(nil), nil, "", dial.Dialer{})
		testenv.Must(t, err)
		begin[p.current]++
		if err := p.close(); err != nil {
			t.Error(err)
		}
	}
	if len(begin) != 3 {
		t.Errorf("100 clients of three nodes begin with %v", begin)
	}
}

func TestDeadNodeIsPassedOver(t *testing.T) {
	a, b := &fakeNode{submit: acceptAsJob(1)}, &fakeNode{submit: acceptAsJob(2)}
	c := newCluster(t, a, b)
	a.server.Stop()
	r, err := c.client(t, Options{RetryFor: 10 * time.Second}).Submit(t.Context(), &pb.SubmitRequest{})
	if err != nil || r.Job != 2 {
		t.Fatalf("submit past a dead node: %v, %v", r, err)
	}
}

func TestRefusalIsNotRetried(t *testing.T) {
	var calls atomic.Int64
	a := &fakeNode{submit: func(*pb.SubmitRequest) (*pb.SubmitReply, error) {
		calls.Add(1)
		return nil, refusalStatus(codes.ResourceExhausted, reason.Full)
	}}
	_, err := newCluster(t, a).client(t, Options{}).Submit(t.Context(), &pb.SubmitRequest{})
	if Reason(err) != reason.Full || calls.Load() != 1 {
		t.Errorf("got %q after %d calls, want %q after one", Reason(err), calls.Load(), reason.Full)
	}
}

// A busy leader has changed nothing, so any call may be retried, on the same node.
func TestRetryAsksBusyLeaderAgain(t *testing.T) {
	var calls [2]atomic.Int64
	busy := func(i int) func() error {
		return func() error {
			if calls[i].Add(1) < 3 {
				return refusalStatus(codes.Unavailable, reason.Busy)
			}
			return nil
		}
	}
	a, b := &fakeNode{create: busy(0)}, &fakeNode{create: busy(1)}
	var notices []string
	cl := newCluster(t, a, b).client(t, Options{Notice: func(l string) { notices = append(notices, l) }})
	if _, err := cl.Admin().CreatePool(t.Context(), &pb.CreatePoolRequest{}); err != nil {
		t.Fatal(err)
	}
	if first, second := calls[0].Load(), calls[1].Load(); first+second != 3 || first*second != 0 {
		t.Errorf("%d calls of one busy node, %d of the other; want 3 of the same", first, second)
	}
	if len(notices) != 1 || !strings.Contains(notices[0], "busy") {
		t.Errorf("the notices are %q", notices)
	}
}

// If the leader stays busy for as long as the client retries, the call fails with reason.Busy.
func TestRetryWhenLeaderStaysBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &fakeNode{submit: func(*pb.SubmitRequest) (*pb.SubmitReply, error) {
			return nil, refusalStatus(codes.Unavailable, reason.Busy)
		}}
		_, err := newMemoryCluster(t, a).client(t, Options{RetryFor: 2 * time.Second}).Submit(t.Context(), &pb.SubmitRequest{})
		if Reason(err) != reason.Busy {
			t.Errorf("have %v, want busy", err)
		}
	})
}

// overdueContext has passed its deadline, but its timer has not fired yet, as on a busy machine.
type overdueContext struct{ context.Context }

func (overdueContext) Deadline() (time.Time, bool) { return time.Now().Add(-time.Millisecond), true }

func TestTryAfterTheDeadlineHidesNoEarlierAnswer(t *testing.T) {
	tries := &retryState{ctx: overdueContext{t.Context()}, last: refusalStatus(codes.Unavailable, reason.Busy)}
	call := &unaryCall{isIdempotent: true, err: status.FromContextError(context.DeadlineExceeded).Err()}
	if cause := call.chooseCause(tries, call.hasRunOutOfTime(tries)); Reason(cause) != reason.Busy {
		t.Errorf("have %v, want busy", cause)
	}
}

// A change that is not idempotent is never sent twice.
func TestUnknownOutcomeOfAnUnrepeatableCall(t *testing.T) {
	var calls atomic.Int64
	a := &fakeNode{create: func() error { calls.Add(1); return refusalStatus(codes.Unavailable, reason.UnknownOutcome) }}
	_, err := newCluster(t, a).client(t, Options{}).Admin().CreatePool(t.Context(), &pb.CreatePoolRequest{})
	if Reason(err) != reason.UnknownOutcome || calls.Load() != 1 {
		t.Errorf("got %v after %d calls, want an unknown outcome after one", err, calls.Load())
	}
}

func TestBrokenConnectionOfAnUnrepeatableCallIsExplained(t *testing.T) {
	a := &fakeNode{create: func() error { return status.Error(codes.Unavailable, "error reading from server: EOF") }}
	_, err := newCluster(t, a).client(t, Options{}).Admin().CreatePool(t.Context(), &pb.CreatePoolRequest{})
	const want = "a node went away before the answer came (error reading from server: EOF), so the request may or may not have taken effect"
	if status.Code(err) != codes.Unavailable || !strings.HasPrefix(Message(err), want) {
		t.Errorf("got %v, want %s", err, want)
	}
}

// A node gives up at the call's deadline, a moment before the client does. The client must treat
// that timeout as no answer.
func TestNodeTimeoutDoesNotCountAsAnswer(t *testing.T) {
	a := &fakeNode{create: func() error { return status.Error(codes.DeadlineExceeded, "context deadline exceeded") }, status: candidateStatus}
	_, err := newCluster(t, a).client(t, Options{}).Admin().CreatePool(t.Context(), &pb.CreatePoolRequest{})
	if _, down := errors.AsType[*UnavailableError](err); !down || !strings.Contains(err.Error(), "node n1 is candidate") {
		t.Errorf("got %v", err)
	}
}

func TestNoQuorumErrorListsNodeReports(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		follower := &fakeNode{
			submit: func(*pb.SubmitRequest) (*pb.SubmitReply, error) { return nil, noLeader },
			status: func() (*pb.NodeStatus, error) {
				return &pb.NodeStatus{Name: "n1", State: "candidate", Term: 9, Why: "no quorum"}, nil
			},
		}
		dead1, dead2 := &fakeNode{}, &fakeNode{}
		c := newMemoryCluster(t, follower, dead1, dead2)
		dead1.server.Stop()
		dead2.server.Stop()
		var notices []string
		cl := c.client(t, Options{Notice: func(l string) { notices = append(notices, l) }})
		began := time.Now()
		_, err := cl.Submit(t.Context(), &pb.SubmitRequest{})
		if took := time.Since(began); took > 5*time.Second {
			t.Errorf("the error came after %v, want at most 5s", took)
		}
		down, ok := errors.AsType[*UnavailableError](err)
		if !ok {
			t.Fatalf("got %v, want an UnavailableError", err)
		}
		if down.Reached() != 1 {
			t.Errorf("reached %d nodes, want one", down.Reached())
		}
		text := err.Error()
		for _, want := range []string{"node n1 is candidate in term 9", "no quorum", dead1.addr, dead2.addr, "Start the ones that do not answer"} {
			if !strings.Contains(text, want) {
				t.Errorf("the error lacks %q:\n%s", want, text)
			}
		}
		if len(notices) == 0 || !strings.Contains(notices[0], "no leader") {
			t.Errorf("the notices are %q", notices)
		}
	})
}

// When two of three nodes have lost their data, the error names them and says how to recover the cluster.
// Reporting that they run is not enough.
func TestWipedNodesAreNamed(t *testing.T) {
	members := []*pb.Member{
		{NodeId: "1", Name: "n1", Suffrage: "voter", Address: "h1:7"}, {NodeId: "2", Name: "n2", Suffrage: "voter", Address: "h2:7"},
		{NodeId: "3", Name: "n3", Suffrage: "voter", Address: "h3:7"}, {NodeId: "4", Name: "n4", Suffrage: "nonvoter", Address: "h4:7"},
	}
	says := func(s *pb.NodeStatus, err error) *fakeNode {
		return &fakeNode{
			submit: func(*pb.SubmitRequest) (*pb.SubmitReply, error) { return nil, noLeader },
			status: func() (*pb.NodeStatus, error) { return s, err },
		}
	}
	voter := func(id string) *fakeNode {
		return says(&pb.NodeStatus{NodeId: id, State: "candidate", LastIndex: 9, Members: members}, nil)
	}
	full := func(id string) *fakeNode {
		return says(&pb.NodeStatus{NodeId: id, Name: "n" + id, State: "follower", LastIndex: 9, Members: members, Disk: "no space"}, nil)
	}
	joining := func() *fakeNode { return says(&pb.NodeStatus{NodeId: "9", State: "joining"}, nil) }
	unknowing := func() *fakeNode { return says(nil, refusalStatus(codes.Unavailable, reason.Empty)) }
	unconfirmed := func() *fakeNode { return says(nil, refusalStatus(codes.Unavailable, reason.NoLeader)) }
	removed := func() *fakeNode {
		return says(&pb.NodeStatus{NodeId: "8", State: "follower", LastIndex: 5, Members: members[:2]}, nil)
	}
	for name, c := range map[string]struct {
		nodes []*fakeNode
		want  string
	}{
		"two of three are wiped": {[]*fakeNode{voter("1"), joining(), unknowing()}, "restore the data directories of those that are empty"},
		"and who they were":      {[]*fakeNode{voter("1"), joining(), unknowing()}, "2 of 3; missing: n2 (h2:7), n3 (h3:7)"},
		"one of three is wiped":  {[]*fakeNode{voter("1"), voter("3"), joining()}, "A majority is up"},
		"disks are full":         {[]*fakeNode{full("1"), voter("2"), full("3")}, "some nodes have failing disks (see above): n1, n3. Make room"},
		"all":                    {[]*fakeNode{joining(), joining(), unknowing()}, "No node belongs to a cluster yet"},
		"a removed node is none": {[]*fakeNode{voter("2"), removed()}, "missing: n1 (h1:7), n3 (h3:7)"},
		"one just started":       {[]*fakeNode{unconfirmed()}, "A majority of the nodes must run"},
	} {
		cl := newCluster(t, c.nodes...).client(t, Options{RetryFor: 100 * time.Millisecond})
		if _, err := cl.Submit(t.Context(), &pb.SubmitRequest{}); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
}

func TestCancelledContextIsTheAnswer(t *testing.T) {
	a := &fakeNode{submit: func(*pb.SubmitRequest) (*pb.SubmitReply, error) { return nil, noLeader }}
	cl := newCluster(t, a).client(t, Options{RetryFor: time.Hour})
	ctx, cancel := context.WithCancelCause(t.Context())
	why := errors.New("enough")
	cl.notices.tell = func(string) { cancel(why) }
	if _, err := cl.Submit(ctx, &pb.SubmitRequest{}); !errors.Is(err, why) {
		t.Errorf("got %v, want the context's cause", err)
	}
}

// After more than an hour without a leader, a build's request key has expired. A new key replaces it, but
// only if no submit with the old one can have succeeded.
func TestBuildsWithAKeyThatHasBecomeTooOld(t *testing.T) {
	for name, c := range map[string]struct {
		before string         // the reason why earlier submits failed; "": there were none
		key    *pb.RequestKey // the request key that the caller supplies
		anew   bool
	}{
		"no leader":              {before: reason.NoLeader, anew: true},
		"unknown outcome":        {before: reason.UnknownOutcome},
		"a clock that is behind": {},
		"a caller's key":         {before: reason.NoLeader, key: NewRequestKey(time.Now())},
	} {
		t.Run(name, func(t *testing.T) {
			var keys []string
			a := &fakeNode{submit: func(r *pb.SubmitRequest) (*pb.SubmitReply, error) {
				keys = append(keys, r.Key.Id)
				switch {
				case len(keys) == 1 && c.before != "":
					return nil, refusalStatus(codes.Unavailable, c.before)
				case r.Key.Id == keys[0]:
					return nil, refusalStatus(codes.FailedPrecondition, reason.TooOld)
				}
				// the cluster accepted this submit's key
				return nil, refusalStatus(codes.ResourceExhausted, reason.Full)
			}}
			builds := NewBuilds(newCluster(t, a).client(t, Options{}), BuildsOptions{})
			_, err := builds.Run(t.Context(), &pb.SubmitRequest{Pool: "p", Key: c.key}, nil)
			want := reason.TooOld
			if c.anew {
				want = reason.Full
			}
			if Reason(err) != want {
				t.Errorf("%v after submits with the keys %q, want %s", err, keys, want)
			}
		})
	}
}

// Listing workers must work for a cluster with several pools of the maximum size.
func TestListOfAllWorkersArrives(t *testing.T) {
	n := &fakeNode{}
	for i := range 50_000 {
		n.workers = append(n.workers, &pb.Worker{Name: fmt.Sprintf("builder-%d.example.org", i), Labels: []*pb.Label{
			{Name: "arch", Value: "arm64"},
			{Name: "os", Value: "linux"},
			{Name: "distribution", Value: "debian-13"},
			{Name: "rack", Value: "left-of-the-window"},
		}, Version: "v1.2.3", State: "not ready", Why: strings.Repeat("its disk is full ", 6)})
	}
	// On a fake clock, the time that a busy machine takes to encode the list does not count.
	synctest.Test(t, func(t *testing.T) {
		got, err := newMemoryCluster(t, n).client(t, Options{}).Admin().ListWorkers(t.Context(), &pb.ListWorkersRequest{})
		if err != nil || len(got.Workers) != len(n.workers) {
			t.Errorf("%d workers: %v", len(got.GetWorkers()), err)
		}
	})
}
