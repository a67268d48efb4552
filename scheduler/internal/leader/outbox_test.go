package leader

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

func TestOutboxSharesMessages(t *testing.T) {
	t.Parallel()
	o := new(outbox)
	put := func(err error) {
		t.Helper()
		testenv.Must(t, err)
	}
	put(o.queueWelcome(&pb.Welcome{Session: "s"}))
	put(o.queueProbe(7)) // as when another worker connects with the same name
	for i := range uint64(3) {
		put(o.queueGrant(&pb.Grant{Lease: i}))
		put(o.queueStop(&pb.Stop{Lease: i}))
		put(o.queueFinishAck(&pb.FinishAck{Lease: i}))
		put(o.queueHeartbeatAck(&pb.HeartbeatAck{Seq: i}))
	}
	if m := o.nextMessage(); m.Welcome.GetSession() != "s" || len(m.Stops) != 3 || len(m.Grants) != 0 {
		t.Errorf("the welcome is not first, with only the stops: %v", m)
	}
	put(o.queueStop(&pb.Stop{Lease: 3}))
	if m := o.nextMessage(); m.Probe.GetNonce() != 7 || len(m.Grants) != 0 {
		t.Errorf("the probe is not alone and second: %v", m)
	}
	m := o.nextMessage()
	if len(m.Grants) != 3 || len(m.Stops) != 1 || len(m.FinishAcks) != 3 || m.HeartbeatAck.GetSeq() != 2 {
		t.Errorf("not in one message: %v", m)
	}
	for i, g := range m.Grants {
		if g.Lease != uint64(i) {
			t.Errorf("grants are out of order: %v", m.Grants)
		}
	}
	if m := o.nextMessage(); m != nil {
		t.Errorf("sent again: %v", m)
	}
}

// A large backlog for a worker is split into messages that it can receive, in order.
func TestOutboxBoundsMessages(t *testing.T) {
	t.Parallel()
	const n = 800
	spec, sealed := make([]byte, fsm.MaxSpecBytes), make([]byte, fsm.MaxSealedBytes)
	long := strings.Repeat("x", fsm.MaxReasonLen)
	o := new(outbox)
	for i := range uint64(n) {
		for _, err := range []error{
			o.queueGrant(&pb.Grant{Lease: i, Spec: spec[:i%2*fsm.MaxSpecBytes], Sealed: sealed}),
			o.queueStop(&pb.Stop{Lease: i, Message: long}),
			o.queueFinishAck(&pb.FinishAck{Lease: i, Outcome: &pb.Outcome{Message: long, Output: strings.Repeat("y", fsm.MaxOutputLen)}}),
			o.queuePrunedAck([]*pb.PrunedHint{{Lease: i, Hint: long[:fsm.MaxHintLen]}}),
		} {
			testenv.Must(t, err)
		}
	}
	var grants, stops, acks, pruned []uint64
	for m := o.nextMessage(); m != nil; m = o.nextMessage() {
		if size := proto.Size(m); size > 2<<20 {
			t.Errorf("a message of %d bytes", size)
		}
		grants, stops = appendLeases(grants, m.Grants), appendLeases(stops, m.Stops)
		acks, pruned = appendLeases(acks, m.FinishAcks), appendLeases(pruned, m.PrunedAcks)
	}
	for what, got := range map[string][]uint64{"grants": grants, "stops": stops, "acknowledgements": acks, "pruned hints": pruned} {
		if len(got) != n || !slices.IsSorted(got) {
			t.Errorf("%d of %d %s came, or out of order", len(got), n, what)
		}
	}
}

func appendLeases[T interface{ GetLease() uint64 }](all []uint64, items []T) []uint64 {
	for _, i := range items {
		all = append(all, i.GetLease())
	}
	return all
}

func TestOutboxOverflows(t *testing.T) {
	t.Parallel()
	o := new(outbox)
	var err error
	for i := 0; err == nil && i < 2*maxOutboxItems; i++ {
		err = o.queueFinishAck(&pb.FinishAck{})
	}
	if !errors.Is(err, errSlowWorker) {
		t.Errorf("a worker that reads nothing: %v", err)
	}
}

func TestSpecLimits(t *testing.T) {
	t.Parallel()
	for _, spec := range []*pb.JobSpec{
		{},
		{TimeLimitMs: 5000, LogLimitBytes: 1 << 30},
		{
			Kind:      &pb.JobSpec_Command{Command: &pb.CommandJob{Argv: []string{"make", "test"}, Dir: "src"}},
			CacheHint: "h", Urgent: true, Slots: 3, TimeLimitMs: 77, Labels: []*pb.Label{{Name: "os", Value: "linux"}},
			Git: &pb.GitContext{Url: "https://example.org/r.git", Commits: []string{"main"}}, LogLimitBytes: 99,
		},
	} {
		data, err := proto.Marshal(spec)
		testenv.Must(t, err)
		if limit, log := specLimits(data); limit != spec.TimeLimitMs || log != spec.LogLimitBytes {
			t.Errorf("%v: limits %d, %d", spec, limit, log)
		}
		for i := range data {
			specLimits(data[:i]) // must not panic
		}
	}
}

// The redirect to the new leader is the last message that a worker gets.
func TestOutboxRedirectsLast(t *testing.T) {
	t.Parallel()
	o := new(outbox)
	for _, put := range []error{o.queueRedirect(&pb.Redirect{Leader: "n2:7000"}), o.queueGrant(&pb.Grant{Lease: 1}),
		o.queueFinishAck(&pb.FinishAck{Lease: 2})} {
		if put != nil {
			t.Fatal(put)
		}
	}
	if m := o.nextMessage(); m.Redirect != nil || len(m.Grants) != 1 || len(m.FinishAcks) != 1 {
		t.Errorf("first: %v", m)
	}
	if m := o.nextMessage(); m.GetRedirect().GetLeader() != "n2:7000" {
		t.Errorf("then: %v", m)
	}
	if m := o.nextMessage(); m != nil {
		t.Errorf("at last: %v", m)
	}
}
