//go:build linux

package clustertest

import (
	"context"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// Creating a client or a pool with its capability takes two commits. If the leader dies between them,
// repeating the call completes the work.
func TestLeaderDiesBetweenTwoCommits(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	c := Start(t, Options{})
	admin := c.Client(c.Admin)
	_, clientHash := newToken()
	_, poolHash := newToken()
	addClient := func(ctx context.Context, hash []byte) (*pb.NewCapability, error) {
		return admin.Admin().AddClient(ctx, &pb.AddClientRequest{Name: "ci", TokenSha256: hash})
	}
	createPool := func(ctx context.Context, hash []byte) (*pb.NewCapability, error) {
		r, err := admin.Admin().CreatePool(ctx, &pb.CreatePoolRequest{Name: "p", Config: &pb.PoolConfig{Attempts: 2}, WorkerTokenSha256: hash})
		return r.GetWorker(), err
	}
	c.killBetween(func(st *fsm.State) bool { _, ok := st.Client("ci"); return ok }, clientHash, addClient)
	c.killBetween(func(st *fsm.State) bool { _, ok := st.Pool("p"); return ok }, poolHash, createPool)

	// A call with a different token is not a repetition, so it finds the name taken.
	_, other := newToken()
	if _, err := addClient(c.Context(), other); client.Reason(err) != reason.Conflict {
		t.Errorf("a second client of that name: %v", err)
	}
	if _, err := createPool(c.Context(), other); client.Reason(err) != reason.Conflict {
		t.Errorf("a second pool of that name: %v", err)
	}
	c.CheckStates()
}

// killBetween makes a call that needs two commits, and kills the leader between them. half reports
// whether the first commit has been applied. The capability must still be created, exactly once.
func (c *Cluster) killBetween(half func(*fsm.State) bool, hash []byte, call func(context.Context, []byte) (*pb.NewCapability, error)) {
	c.t.Helper()
	leader := c.Leader()
	store, between := leader.Server.Store(), make(chan struct{})
	var once sync.Once
	leader.Faults.Fail(func() error { // before each write
		made := false
		store.View(func(st *fsm.State) { made = half(st) })
		if !made {
			return nil
		}
		once.Do(func() { close(between) })
		return syscall.EIO
	})
	var made *pb.NewCapability
	g, ctx := errgroup.WithContext(c.Context())
	g.Go(func() (err error) { made, err = call(ctx, hash); return err })
	select {
	case <-between:
	case <-ctx.Done():
		c.t.Fatalf("the second commit was not tried: %v", context.Cause(ctx))
	}
	c.Net.Split([]string{leader.Name}, leader.otherParties()) // no other party receives the leader's later writes
	leader.Faults.Fail(nil)
	leader.Crash()
	c.Leader()
	leader.Start()
	c.must(g.Wait())
	again, err := call(c.Context(), hash)
	c.must(err)
	if again.Capability.Id != made.Capability.Id {
		c.t.Errorf("the same call made capabilities %s and %s", made.Capability.Id, again.Capability.Id)
	}
}
