//go:build linux

package bench

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// submitStreams is the number of SubmitStreams of a client process.
const submitStreams = 4

// ClientsConfig configures a client process.
type ClientsConfig struct {
	Capability string
	Pool       string
	Jobs       int
	InFlight   int
	Queue      bool // do not wait for the jobs to finish
}

// clientsReport is the result of a client process.
type clientsReport struct {
	Jobs     int
	Failed   int
	Begin    int64 // Unix nanoseconds
	End      int64
	P50, P99 time.Duration // from submit to finished, or to acknowledged with Queue
}

// simClient keeps a number of jobs in flight until all jobs have finished.
type simClient struct {
	cfg   ClientsConfig
	slots chan struct{} // semaphore: holds one token for each job in flight

	mu      sync.Mutex
	begun   map[uint64]time.Time // submit time by request seq, until the acknowledgement
	waiting map[uint64]time.Time // submit time by job id, until the job finishes
	early   map[uint64]time.Time // finish time of jobs whose acknowledgement is still unread
	took    sample
	failed  int
	done    chan struct{}
}

func newSimClient(cfg ClientsConfig) *simClient {
	return &simClient{
		cfg: cfg, slots: make(chan struct{}, cfg.InFlight), done: make(chan struct{}),
		begun: map[uint64]time.Time{}, waiting: map[uint64]time.Time{}, early: map[uint64]time.Time{},
	}
}

// RunClients is the main function of the process that simulates clients. It prints one report at
// the end.
func RunClients(ctx context.Context, cfg ClientsConfig) error {
	c, err := capability.Load(cfg.Capability)
	if err != nil {
		return err
	}
	cl, err := client.New(c, client.Options{RetryFor: 30 * time.Second})
	if err != nil {
		return err
	}
	defer cl.Close()
	s := newSimClient(cfg)
	begin := time.Now()
	if err := s.run(ctx, cl); err != nil {
		return err
	}
	return printResult(clientsReport{
		Jobs: len(s.took), Failed: s.failed, Begin: begin.UnixNano(), End: time.Now().UnixNano(),
		P50: s.took.quantile(0.5), P99: s.took.quantile(0.99),
	})
}

func (s *simClient) run(ctx context.Context, cl *client.Client) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	g, ctx := errgroup.WithContext(ctx)
	if !s.cfg.Queue {
		settled, err := cl.Jobs().WatchSettled(ctx, &pb.WatchSettledRequest{})
		if err != nil {
			return err
		}
		if _, err := settled.Header(); err != nil {
			return fmt.Errorf("watch settled jobs: %w", err)
		}
		g.Go(func() error { return s.readFinishedJobs(settled.Recv) })
	}
	for i := range submitStreams {
		stream, err := cl.Jobs().SubmitStream(ctx)
		if err != nil {
			return err
		}
		g.Go(func() error { return s.submitJobs(ctx, stream, i) })
		g.Go(func() error { return s.readAcks(stream.Recv) })
	}
	g.Go(func() error {
		select {
		case <-s.done:
			cancel()
		case <-ctx.Done():
		}
		return nil
	})
	err := g.Wait()
	select {
	case <-s.done:
		return nil
	default:
		return err
	}
}

// submitJobs sends this stream's share of the jobs.
func (s *simClient) submitJobs(ctx context.Context, stream pb.JobService_SubmitStreamClient, i int) error {
	spec := &pb.JobSpec{
		Kind:        &pb.JobSpec_Command{Command: &pb.CommandJob{Argv: []string{"make", "-C", "some/where", "test"}}},
		TimeLimitMs: 600_000,
	}
	for seq := i; seq < s.cfg.Jobs; seq += submitStreams {
		select {
		case s.slots <- struct{}{}:
		case <-ctx.Done():
			return nil
		}
		now := time.Now()
		s.mu.Lock()
		s.begun[uint64(seq)] = now
		s.mu.Unlock()
		err := stream.Send(&pb.SubmitRequest{Seq: uint64(seq), Pool: s.cfg.Pool, Spec: spec, Key: client.NewRequestKey(now)})
		if err != nil {
			return fmt.Errorf("submit: %w", err)
		}
	}
	return nil
}

func (s *simClient) readAcks(recv func() (*pb.SubmitReply, error)) error {
	for {
		r, err := recv()
		if err != nil {
			return fmt.Errorf("read acknowledgements: %w", err)
		}
		if r.Error != nil {
			return errors.New("submit: " + r.Error.Message)
		}
		s.mu.Lock()
		begun := s.begun[r.Seq]
		delete(s.begun, r.Seq)
		if end, ok := s.early[r.Job]; ok {
			delete(s.early, r.Job)
			s.recordFinished(begun, end)
		} else if s.cfg.Queue {
			s.recordFinished(begun, time.Now())
		} else {
			s.waiting[r.Job] = begun
		}
		s.mu.Unlock()
	}
}

func (s *simClient) readFinishedJobs(recv func() (*pb.SettledJobs, error)) error {
	for {
		batch, err := recv()
		if err != nil {
			return fmt.Errorf("read settled jobs: %w", err)
		}
		now := time.Now()
		s.mu.Lock()
		for i, job := range batch.Jobs {
			if batch.Outcomes[i] != pb.OutcomeKind_OUTCOME_SUCCEEDED {
				s.failed++
			}
			if begun, ok := s.waiting[job]; ok {
				delete(s.waiting, job)
				s.recordFinished(begun, now)
			} else {
				s.early[job] = now
			}
		}
		s.mu.Unlock()
	}
}

// recordFinished records a job's duration and frees its slot for the next job. The caller holds the
// lock.
func (s *simClient) recordFinished(begun, end time.Time) {
	s.took = append(s.took, end.Sub(begun))
	<-s.slots
	if len(s.took) == s.cfg.Jobs {
		close(s.done)
	}
}
