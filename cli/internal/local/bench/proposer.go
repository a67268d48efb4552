//go:build linux

package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/pb/benchpb"
)

// proposer sends commands straight to the Raft log of a benchmark's node, without the scheduler's API. The
// benchmarks use it to fill the replicated state with jobs, and to time commits.
type proposer struct {
	conn        grpc.ClientConnInterface
	jobs        uint64        // number of jobs submitted, which is also the last job's id
	clockOffset time.Duration // how far the state's time is ahead of the clock
}

func newProposer(ctx context.Context, conn grpc.ClientConnInterface) (*proposer, error) {
	p := &proposer{conn: conn}
	return p, p.commitAll(ctx, []*pb.Command{
		{Op: &pb.Command_CreatePool{CreatePool: &pb.CreatePool{Name: poolName, Config: unlimitedPoolConfig(0)}}},
		{Op: &pb.Command_AddClient{AddClient: &pb.AddClient{Name: "load", Rate: 10}}},
	})
}

// unlimitedPoolConfig configures a pool without a practical limit on queued jobs. The pool keeps
// the given number of finished jobs (0: the default).
func unlimitedPoolConfig(keep int64) *pb.PoolConfig {
	return &pb.PoolConfig{MaxQueued: 2_000_000, MaxQueuedPerClient: 2_000_000, KeepJobs: keep}
}

// commitAll commits the commands, a thousand in each message, and waits for them.
func (p *proposer) commitAll(ctx context.Context, commands []*pb.Command) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := benchpb.NewBenchClient(p.conn).Propose(ctx)
	if err != nil {
		return err
	}
	for some := range slices.Chunk(commands, 1000) {
		if err := sendCommands(stream, 0, some...); err != nil {
			return err
		}
		for left := len(some); left > 0; {
			seqs, err := receiveCommitted(stream)
			if err != nil {
				return err
			}
			left -= len(seqs)
		}
	}
	return nil
}

// sendCommands proposes commands and numbers them consecutively from seq.
func sendCommands(stream benchpb.Bench_ProposeClient, seq uint64, commands ...*pb.Command) error {
	out := &benchpb.Commands{}
	for i, c := range commands {
		raw, err := proto.Marshal(c)
		if err != nil {
			return err
		}
		out.Commands = append(out.Commands, &benchpb.Command{Seq: seq + uint64(i), Payload: raw})
	}
	return stream.Send(out)
}

func receiveCommitted(stream benchpb.Bench_ProposeClient) (seqs []uint64, err error) {
	in, err := stream.Recv()
	if err == nil && in.Error != "" {
		err = errors.New("propose: " + in.Error)
	}
	return in.GetSeqs(), err
}

// nextTimestamp returns the timestamp for the next command, in Unix milliseconds.
func (p *proposer) nextTimestamp() int64 { return time.Now().Add(p.clockOffset).UnixMilli() }

func (p *proposer) nextSubmit() *pb.Command {
	p.jobs++
	spec, _ := proto.Marshal(&pb.JobSpec{ // marshalling this fixed message cannot fail
		Kind: &pb.JobSpec_Command{Command: &pb.CommandJob{Argv: []string{"make", "-C", "some/where", "test"}}},
		Git:  &pb.GitContext{Url: "https://git.example.org/some/project.git", Commits: []string{"0123456789abcdef0123456789abcdef01234567"}},
	})
	return &pb.Command{IssuedAtMs: p.nextTimestamp(), Op: &pb.Command_SubmitJob{SubmitJob: &pb.SubmitJob{
		Client: "load", Pool: poolName, Spec: spec, SpecSha256: make([]byte, 32), Slots: 1,
		CacheHint: fmt.Sprintf("hint-%d", p.jobs%1000),
	}}}
}

// queueJobs submits the given number of jobs.
func (p *proposer) queueJobs(ctx context.Context, jobs int) error {
	return p.commitGenerated(ctx, jobs, func(int) *pb.Command { return p.nextSubmit() })
}

// cancelAllJobs cancels all jobs and advances the time far enough that they may be trimmed.
func (p *proposer) cancelAllJobs(ctx context.Context) error {
	err := p.commitGenerated(ctx, int(p.jobs), func(i int) *pb.Command {
		return &pb.Command{IssuedAtMs: p.nextTimestamp(), Op: &pb.Command_CancelJob{CancelJob: &pb.CancelJob{Job: uint64(i + 1)}}}
	})
	p.clockOffset = fsm.MinKeep * time.Millisecond
	return err
}

// commitGenerated commits the n commands that command generates, in batches.
func (p *proposer) commitGenerated(ctx context.Context, n int, command func(i int) *pb.Command) error {
	const some = 50_000
	for from := 0; from < n; from += some {
		batch := make([]*pb.Command, min(some, n-from))
		for i := range batch {
			batch[i] = command(from + i)
		}
		if err := p.commitAll(ctx, batch); err != nil {
			return err
		}
	}
	return nil
}

// trimFinishedJobs removes all but 100 finished jobs. Like a leader, it removes 500 jobs in each
// command, and then waits three times as long as the command took.
func (p *proposer) trimFinishedJobs(ctx context.Context, jobs uint64) error {
	update := &pb.Command{
		IssuedAtMs: p.nextTimestamp(),
		Op:         &pb.Command_UpdatePool{UpdatePool: &pb.UpdatePool{Name: poolName, Config: unlimitedPoolConfig(100)}},
	}
	if err := p.commitAll(ctx, []*pb.Command{update}); err != nil {
		return err
	}
	for job := uint64(1); job+100 <= jobs; {
		trim := &pb.Trim{}
		for ; len(trim.Jobs) < 500 && job+100 <= jobs; job++ {
			trim.Jobs = append(trim.Jobs, job)
		}
		began := time.Now()
		if err := p.commitAll(ctx, []*pb.Command{{IssuedAtMs: p.nextTimestamp(), Op: &pb.Command_Trim{Trim: trim}}}); err != nil {
			return err
		}
		if retry.Sleep(ctx, max(3*time.Since(began), 10*time.Millisecond)) != nil {
			return context.Cause(ctx)
		}
	}
	return nil
}

// steadyInterval is the time between the submits of submitSteadily: 500 commits a second.
const steadyInterval = 2 * time.Millisecond

// submitSteadily submits a job every 2 ms until done is closed, without waiting for earlier
// commits. It returns each job's latency, from its scheduled send time to its commit.
func (p *proposer) submitSteadily(ctx context.Context, done <-chan struct{}) (took sample, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := benchpb.NewBenchClient(p.conn).Propose(ctx)
	if err != nil {
		return nil, err
	}
	began := time.Now()
	due := func(n uint64) time.Time { return began.Add(time.Duration(n) * steadyInterval) }
	var g errgroup.Group
	g.Go(func() error {
		defer stream.CloseSend()
		for n := uint64(0); ; n++ {
			select {
			case <-done:
				return nil
			case <-time.After(time.Until(due(n))):
			}
			if err := sendCommands(stream, n, p.nextSubmit()); err != nil {
				return err
			}
		}
	})
	g.Go(func() error {
		for {
			seqs, err := receiveCommitted(stream)
			if errors.Is(err, io.EOF) {
				return nil
			}
			if err != nil {
				cancel()
				return err
			}
			for _, n := range seqs {
				took = append(took, time.Since(due(n)))
			}
		}
	})
	err = g.Wait() // took is complete only after this
	return took, err
}
