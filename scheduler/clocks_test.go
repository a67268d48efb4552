package scheduler

import (
	"context"
	"errors"
	"math"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/peers"
)

// majorityTimeRange derives a range from the number of voters and the clocks that answered. Times
// are in seconds.
func TestMajority(t *testing.T) {
	for name, c := range map[string]struct {
		voters   int
		told     []int64
		from, to int64
		too      bool // too few voters have answered
	}{
		"one node takes its own":             {voters: 1, told: []int64{7}, from: 7, to: 7},
		"three agree":                        {voters: 3, told: []int64{0, 0, 0}},
		"one of three is ahead":              {voters: 3, told: []int64{7200, 0, 1}, from: 1, to: 1},
		"one of three is behind":             {voters: 3, told: []int64{0, -7200, 1}},
		"one is down, two agree":             {voters: 3, told: []int64{5, 5}, from: 5, to: 5},
		"one is down, two differ: who knows": {voters: 3, told: []int64{0, 7200}, to: 7200},
		"two nodes differ: who knows":        {voters: 2, told: []int64{7200, 0}, to: 7200},
		"one of two is down":                 {voters: 2, told: []int64{0}, too: true},
		"two of five are ahead":              {voters: 5, told: []int64{9, 0, 0, 9, 0}},
		"three of five are ahead":            {voters: 5, told: []int64{9, 0, 9, 9, 0}, from: 9, to: 9},
		"two of five are down, one is ahead": {voters: 5, told: []int64{9, 0, 0}, to: 9},
		"three of five are down":             {voters: 5, told: []int64{0, 0}, too: true},
		"four: one is ahead":                 {voters: 4, told: []int64{9, 0, 0, 0}},
		"four: two are ahead":                {voters: 4, told: []int64{9, 0, 9, 0}, to: 9},
		"no member is known yet":             {too: true},
	} {
		var told []time.Time
		for _, s := range c.told {
			told = append(told, time.Unix(1_700_000_000+s, 0))
		}
		from, to, ok := majorityTimeRange(c.voters, told)
		switch {
		case ok == c.too:
			t.Errorf("%s: known: %v", name, ok)
		case ok && (from.Unix()-1_700_000_000 != c.from || to.Unix()-1_700_000_000 != c.to):
			t.Errorf("%s: from %v to %v, want %d to %d", name, from, to, c.from, c.to)
		}
	}
}

func TestWrongClockSaysWhatToDo(t *testing.T) {
	for late, want := range map[time.Duration]string{
		0: "", time.Second: "", -time.Second: "",
		1500 * time.Millisecond: "this machine's clock is 1.5s behind the other nodes' clocks: correct it",
		-2 * time.Second:        "this machine's clock is 2s ahead of the other nodes' clocks: correct it",
	} {
		if got := (&clocks{late: late}).skewWarning(); got != want {
			t.Errorf("%v: %q, want %q", late, got, want)
		}
	}
}

// otherClock is a node whose clock is wrong.
type otherClock struct {
	pb.UnimplementedMembershipServer
	ahead time.Duration
}

func (c otherClock) Status(context.Context, *pb.StatusRequest) (*pb.NodeStatus, error) {
	return &pb.NodeStatus{NowMs: time.Now().Add(c.ahead).UnixMilli()}, nil
}

// serveClock serves an otherClock until the test ends, and returns its address.
func serveClock(t *testing.T, id *mtls.Node, ahead time.Duration) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testenv.Must(t, err)
	server := grpc.NewServer(grpc.Creds(credentials.NewTLS(id.ServerConfig())))
	pb.RegisterMembershipServer(server, otherClock{ahead: ahead})
	served := make(chan error, 1)
	go func() { served <- server.Serve(l) }()
	t.Cleanup(func() {
		server.Stop()
		if err := testenv.Receive(t, served); err != nil && !errors.Is(err, grpc.ErrServerStopped) {
			t.Error(err)
		}
	})
	return l.Addr().String()
}

// The gauge and /readyz show how far most other nodes are ahead of this one.
func TestSkewIsMeasuredAndShown(t *testing.T) {
	s, err := Open(singleNodeConfig(t), hclog.NewNullLogger(), Hooks{})
	testenv.Must(t, err)
	defer s.close()
	id, err := mtls.LoadNode(mtls.Files{
		Cert: filepath.Join(s.cfg.TLSDir, certFile), Key: filepath.Join(s.cfg.TLSDir, keyFile), CA: filepath.Join(s.cfg.TLSDir, caFile),
	}, hclog.NewNullLogger())
	testenv.Must(t, err)
	const ahead = 100 * time.Second // far more than the delays of a slow machine
	members := []raftnode.Member{{Peer: raftnode.Peer{ID: "n1", Name: "self", Address: "127.0.0.1:1"}, Voter: true}}
	for _, name := range []string{"n2", "n3"} {
		// Both serve with the same certificate, and peers check a member's name against it.
		members = append(members, raftnode.Member{
			Peer:  raftnode.Peer{ID: raftnode.NodeID(name), Name: s.cfg.Name, Address: serveClock(t, id, ahead)},
			Voter: true,
		})
	}
	set := peers.New(peers.Config{
		Credentials: id.Dialing(), Cluster: func() string { return "" }, Members: func() []raftnode.Member { return members },
	})
	defer set.Close()
	registry := prometheus.NewRegistry()
	s.clocks = newClocks(set, "self", time.Now, s.store, hclog.NewNullLogger(), registry)

	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- s.clocks.run(ctx) }()
	for until := time.Now().Add(time.Minute); s.clocks.skewWarning() == ""; {
		if time.Now().After(until) {
			t.Fatal("the skew is not noticed")
		}
		<-time.After(5 * time.Millisecond)
	}
	cancel()
	if err := testenv.Receive(t, ended); err != nil {
		t.Error(err)
	}
	families, err := registry.Gather()
	testenv.Must(t, err)
	if got := families[0].Metric[0].GetGauge().GetValue(); families[0].GetName() != "weir_clock_skew_seconds" || math.Abs(got-ahead.Seconds()) > 10 {
		t.Errorf("%s is %v, the others are ahead by %v", families[0].GetName(), got, ahead)
	}
	if got := time.Until(time.UnixMilli(s.store.Now())); (got - ahead).Abs() > 10*time.Second {
		t.Errorf("the cluster's time is %v ahead of this machine's, and most are ahead by %v", got, ahead)
	}
	page := httptest.NewRecorder()
	s.monitoringHandler().ServeHTTP(page, httptest.NewRequest(http.MethodGet, "/readyz", nil))
	if body := page.Body.String(); page.Code != http.StatusServiceUnavailable || !strings.Contains(body, "behind the other nodes' clocks: correct it") {
		t.Errorf("/readyz: %d %s", page.Code, body)
	}
}
