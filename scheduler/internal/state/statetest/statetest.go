// Package statetest runs a real state.Store for tests: one node, in a temporary
// directory, that leads.
package statetest

import (
	"context"
	"crypto/tls"
	"errors"
	"testing"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/network/dial/dialtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/state"
)

// testTimeout limits the wait for a node to become the leader.
const testTimeout = 30 * time.Second

// Start runs a cluster of one node until the test ends, and returns the node's store once it leads.
// lead, if not nil, is called when the term begins.
func Start(t testing.TB, lead func(s *state.Store, term context.Context) error) *state.Store {
	t.Helper()
	s, stop := Run(t, t.TempDir(), lead)
	t.Cleanup(stop)
	return s
}

// Run runs a cluster of one node over a data directory until stop is called, and
// returns it as the leader.
func Run(t testing.TB, dir string, lead func(s *state.Store, term context.Context) error) (s *state.Store, stop func()) {
	t.Helper()
	// Listen in memory: nobody connects, and a real socket would stop a fake clock.
	listener := new(dialtest.Memory).Listen()
	s, err := state.Open(raftnode.Config{
		DataDir: dir, Name: "n1", Advertise: listener.Addr().String(), BootstrapExpect: 1, Profile: raftnode.Local,
		Raft: listener, DialTLS: func(string) *tls.Config { return &tls.Config{MinVersion: tls.VersionTLS13} },
	})
	if err != nil {
		_ = listener.Close()
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	leading := make(chan struct{}, 16)
	ended := make(chan error, 1)
	work := state.TermWork{
		RaiseLevel: func(term context.Context) error { return raiseToBaseLevel(term, s) },
		Lead: func(term context.Context) error {
			leading <- struct{}{}
			if lead == nil {
				<-term.Done()
				return nil
			}
			return lead(s, term)
		},
	}
	go func() { ended <- s.Run(ctx, work) }()
	stop = func() {
		cancel()
		if err := testenv.Receive(t, ended); err != nil {
			t.Errorf("node: %v", err)
		}
		_ = listener.Close()
	}
	select {
	case <-leading:
		return s, stop
	case err := <-ended:
		t.Fatalf("node: %v", errors.Join(err, listener.Close()))
	case <-time.After(testTimeout):
		cancel()
		t.Fatal("the node does not lead")
	}
	return nil, nil
}

func raiseToBaseLevel(term context.Context, s *state.Store) error {
	raise := &pb.Command_SetFeatureLevel{SetFeatureLevel: &pb.SetFeatureLevel{Level: fsm.BaseLevel}}
	_, err := s.Propose(term, &pb.Command{Op: raise})
	return err
}
