package client

import (
	"errors"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// The error lists each node's status only once. The list comes from the client or from the
// answering node, whichever reached more nodes.
func TestUnavailableTellsOnce(t *testing.T) {
	const survey = "no leader, nothing was changed: node n3 answers (candidate); node n1 (h1:7) "
	reached := NodeReport{Address: "h3:7", Status: &pb.NodeStatus{Name: "n3", State: "candidate", Term: 4, Why: "no majority"}}
	silent := NodeReport{Address: "h1:7", Err: errors.New("connect: connection refused")}
	pinned := NodeReport{Address: "h1:7", Err: errors.New("weir tls: the CA of n1 is not the pinned one")}
	for name, c := range map[string]struct {
		cause       error
		nodes       []NodeReport
		want, never string
	}{
		"both see the same": {refusalThatSays(survey + "does not answer: refused"), []NodeReport{silent, reached},
			"no leader; nothing was changed\n  h1:7: connect: connection refused\n" +
				"  h3:7: node n3 is candidate in term 4: no majority\n", "n1 (h1:7) does not answer"},
		"the node sees more": {refusalThatSays(survey + "answers: follower"), []NodeReport{silent, reached},
			"node n1 (h1:7) answers: follower\n  h1:7: connect", "in time"},
		"nobody is reached": {
			&unreachedError{[]error{errors.New("h1:7: refused")}},
			[]NodeReport{silent},
			"reached in time\n  h1:7: connect: connection refused\nNo node was reached",
			"h1:7: refused",
		},
		"the addresses are old":   {&unreachedError{[]error{silent.Err}}, []NodeReport{silent}, "weir cap refresh", "majority"},
		"they are another's now":  {&unreachedError{[]error{pinned.Err}}, []NodeReport{pinned}, "weir cap refresh", "majority"},
		"one address still works": {refusalThatSays(survey), []NodeReport{silent, reached}, "majority", "weir cap refresh"},
		"nobody can be trusted": {
			&unreachedError{[]error{pinned.Err}},
			[]NodeReport{pinned},
			"\n  h1:7: the CA of n1 is not the pinned one\nThe nodes answer, but no connection can be trusted",
			"check the addresses",
		},
	} {
		got := (&UnavailableError{Cause: c.cause, Nodes: c.nodes}).Error()
		if !strings.Contains(got, c.want) || strings.Contains(got, c.never) {
			t.Errorf("%s: %s\nwant %q, and not %q", name, got, c.want, c.never)
		}
	}
}

// The error must not say "nothing was changed" if an earlier try, on another node, may have changed
// something.
func TestEarlierTryMayHaveChangedSomething(t *testing.T) {
	errs := []error{refusalStatus(codes.Unavailable, reason.UnknownOutcome), refusalThatSays("no leader, nothing was changed: node n1 answers")}
	a := &fakeNode{status: candidateStatus, submit: func(*pb.SubmitRequest) (*pb.SubmitReply, error) {
		err := errs[0]
		errs = errs[len(errs)-1:]
		return nil, err
	}}
	_, err := newCluster(t, a).client(t, Options{RetryFor: time.Second}).Submit(t.Context(), &pb.SubmitRequest{})
	if err == nil || strings.Contains(err.Error(), "nothing was changed") || !strings.Contains(err.Error(), "node n1 is candidate") {
		t.Errorf("got %v", err)
	}
}

func TestFollowedJobIsAChange(t *testing.T) {
	a := &fakeNode{status: candidateStatus, watch: func(*pb.WatchRequest, pb.JobService_WatchServer) error {
		return refusalThatSays("no leader, nothing was changed: node n1 answers")
	}}
	_, err := newCluster(t, a).client(t, Options{RetryFor: time.Second}).Follow(t.Context(), &pb.WatchRequest{Id: 1}, nil)
	if err == nil || strings.Contains(err.Error(), "nothing was changed") {
		t.Errorf("got %v", err)
	}
}

func refusalThatSays(text string) error {
	s, _ := status.FromError(refusalStatus(codes.Unavailable, reason.NoLeader))
	p := s.Proto()
	p.Message = text
	return status.FromProto(p).Err()
}

func TestBrief(t *testing.T) {
	const dialing = `connection error: desc = "transport: Error while dialing: `
	for text, want := range map[string]string{
		dialing + `dial tcp 127.0.0.1:7000: connect: connection refused"`: "connect: connection refused",
		dialing +
			`dial tcp: lookup n1.example.org: no such host"`: "dial tcp: lookup n1.example.org: no such host",
		`connection error: desc = "transport: authentication handshake failed: weir tls: the certificate of n1 is old"`: "the certificate of n1 is old",
		"context deadline exceeded while waiting for connections to become ready":                                       "no answer in time",
		"node n1 is empty": "node n1 is empty",
	} {
		if got := Brief(status.Error(codes.Unavailable, text)); got != want {
			t.Errorf("%s: %q, want %q", text, got, want)
		}
	}
}

func TestLateNodeIsNotCalledUnreachable(t *testing.T) {
	e := &UnavailableError{Nodes: []NodeReport{{Err: errConnectedButLate}}}
	if advice := e.suggestRemedy(); !strings.Contains(advice, "distant or busy") {
		t.Errorf("the advice is %q", advice)
	}
}

// Distant followers may need longer than one period to refuse a capability.
func TestRefusalInTheSurveyShowsAWorkingCluster(t *testing.T) {
	late := NodeReport{Address: "h1:7", Err: errConnectedButLate}
	for why, want := range map[string]bool{reason.Unauthenticated: true, reason.WrongCluster: false, reason.NoLeader: false} {
		refusing := NodeReport{Address: "h2:7", Err: refusalStatus(codes.Unauthenticated, why)}
		if got := showsWorkingMajority(&UnavailableError{Nodes: []NodeReport{late, refusing}}); got != want {
			t.Errorf("%s: got %v, want %v", why, got, want)
		}
	}
}
