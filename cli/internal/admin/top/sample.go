// Package top shows a cluster's pools, workers and queues, live in a terminal or as text. It
// fits terminals from 80 columns. If the cluster does not answer, it shows the last state with
// the reason.
package top

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// Sample is the state of the cluster at a moment.
type Sample struct {
	At      time.Time
	Members []*pb.Member
	Pools   []*pb.Pool
	Workers []*pb.Worker
	Queue   map[string]*pb.PoolView // by pool; only pools with jobs
	Running []*pb.Job               // the newest first
	Waiting map[uint64]*pb.Job      // the jobs in Queue, as far as they could be read
	Rates   map[string]Rate         // by pool
	Err     error                   // why the sample is outdated

	OwnJobsOnly bool // the capability sees neither workers nor the unshared jobs of other clients
}

// Cluster is the part of the client that samples need.
type Cluster interface {
	Admin() pb.AdminServiceClient
	Jobs() pb.JobServiceClient
	Members() pb.MembershipClient
	Events(ctx context.Context, req *pb.WatchEventsRequest, each func(*pb.Events) error) error
}

var _ Cluster = (*client.Client)(nil)

const (
	maxJobsPerQueue = 20 // jobs to read from each pool's queue
	maxQueues       = 16 // pools whose queues are read
)

// sampler takes samples of a cluster.
type sampler struct {
	cluster Cluster
	pool    string // only this pool; empty: all pools

	mu    sync.Mutex
	rates *eventCounts // nil: not known

	last        Sample // only takeSample uses it
	ownJobsOnly bool   // listing workers was denied; asking again would only fill the nodes' logs
}

// takeSample takes a sample. If that fails, it returns the last sample with the error.
func (s *sampler) takeSample(ctx context.Context) Sample {
	next := Sample{At: time.Now(), Queue: map[string]*pb.PoolView{}, Waiting: map[uint64]*pb.Job{}}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		r, err := s.cluster.Members().ListMembers(ctx, &pb.ListMembersRequest{})
		next.Members = r.GetMembers()
		return err
	})
	g.Go(func() error {
		if err := s.sampleWorkers(ctx, &next); err != nil {
			return err
		}
		return s.samplePools(ctx, &next)
	})
	err := g.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		s.last.Err = err
	} else {
		s.last = next
	}
	s.last.Rates = s.rates.perMinute(time.Now())
	return s.last
}

func (s *sampler) sampleWorkers(ctx context.Context, next *Sample) (err error) {
	if !s.ownJobsOnly {
		var r *pb.ListWorkersReply
		r, err = s.cluster.Admin().ListWorkers(ctx, &pb.ListWorkersRequest{Pool: s.pool})
		next.Workers = r.GetWorkers()
		s.ownJobsOnly = client.Reason(err) == reason.Denied
	}
	next.OwnJobsOnly = s.ownJobsOnly
	if !s.ownJobsOnly {
		return err
	}
	if s.pool != "" { // check that the capability has access to this pool
		_, err = s.cluster.Admin().GetPool(ctx, &pb.GetPoolRequest{Name: s.pool})
		return err
	}
	return nil
}

func (s *sampler) samplePools(ctx context.Context, next *Sample) error {
	r, err := s.cluster.Admin().ListPools(ctx, &pb.ListPoolsRequest{})
	if err != nil {
		return err
	}
	for _, p := range r.Pools {
		if s.pool == "" || p.Name == s.pool {
			next.Pools = append(next.Pools, p)
		}
	}
	if err := s.sampleRunning(ctx, next); err != nil {
		return err
	}
	if next.OwnJobsOnly {
		return s.sampleOwnQueue(ctx, next)
	}
	return s.sampleQueues(ctx, next)
}

// watchEvents counts events for the rates until ctx ends. After a permanent error, there are no rates.
func (s *sampler) watchEvents(ctx context.Context) {
	s.setRates(newEventCounts(time.Now()))
	req := &pb.WatchEventsRequest{Pool: s.pool, Kinds: []string{"job-started", "job-ended"}}
	_ = s.cluster.Events(ctx, req, func(batch *pb.Events) error {
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, e := range batch.Events {
			s.rates.countEvent(time.Now(), e)
		}
		return nil
	}) // on an error, the rate columns stay empty
	s.setRates(nil)
}

func (s *sampler) setRates(c *eventCounts) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rates = c
}
