//go:build linux

package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// bareLogs sends each log to one other node, like the leader of three nodes, and stores none.
type bareLogs struct {
	pb.UnimplementedNodeServiceServer

	mu       sync.Mutex
	peers    []*outbox[*pb.LogReplica]
	onCopied map[uint64]func() // by job; called once another node has its log
}

// copyLog sends a whole log to a peer and calls sealed when the peer has it.
func (b *bareLogs) copyLog(c *pb.LogChunk, sealed func()) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.peers) == 0 {
		return errors.New("there is no other node to copy logs to")
	}
	b.onCopied[c.Lease] = sealed
	b.peers[c.Lease%uint64(len(b.peers))].add(&pb.LogReplica{
		Job: c.Lease, Attempt: 1, Offset: c.Offset, Data: c.Data, SealBytes: c.End.Bytes, SealSha256: c.End.Sha256,
	})
	return nil
}

// copyToPeers copies logs to the other nodes until ctx ends. If a node fails, its pending logs are
// never completed, and the measurement fails.
func (b *bareLogs) copyToPeers(ctx context.Context, others []string, creds credentials.TransportCredentials, log hclog.Logger) {
	var all sync.WaitGroup
	for _, address := range others {
		all.Go(func() {
			for ctx.Err() == nil {
				if err := b.copyTo(ctx, address, creds); ctx.Err() == nil {
					log.Warn("cannot copy logs", "error", err)
				}
				_ = retry.Sleep(ctx, 200*time.Millisecond)
			}
		})
	}
	all.Wait()
}

// copyTo makes the node at address one of the peers, until the stream to it breaks or ctx ends. It sends that
// peer's logs, and calls each log's callback when the peer acknowledges it.
func (b *bareLogs) copyTo(ctx context.Context, address string, creds credentials.TransportCredentials) error {
	conn, err := grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(creds),
		grpc.WithStaticStreamWindowSize(client.StreamWindow), grpc.WithStaticConnWindowSize(client.ConnWindow))
	if err != nil {
		return err
	}
	defer conn.Close()
	stream, err := pb.NewNodeServiceClient(conn).ReplicateLogs(ctx, grpc.WaitForReady(true))
	if err != nil {
		return fmt.Errorf("copy logs to %s: %w", address, err)
	}
	out := newOutbox[*pb.LogReplica]()
	b.mu.Lock()
	b.peers = append(b.peers, out)
	b.mu.Unlock()
	defer func() {
		b.mu.Lock()
		b.peers = slices.DeleteFunc(b.peers, func(o *outbox[*pb.LogReplica]) bool { return o == out })
		b.mu.Unlock()
	}()
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		return out.sendBatches(ctx, func(logs []*pb.LogReplica) error {
			// Ignore io.EOF: Recv then returns the real error.
			if err := stream.Send(&pb.LogReplicas{Logs: logs}); err != nil && !errors.Is(err, io.EOF) {
				return err
			}
			return nil
		})
	})
	g.Go(func() error {
		for {
			acks, err := stream.Recv()
			if err != nil {
				return err
			}
			for _, a := range acks.Logs {
				if sealed := b.takeCallback(a.Job); sealed != nil {
					sealed()
				}
			}
		}
	})
	return g.Wait()
}

func (b *bareLogs) takeCallback(job uint64) func() {
	b.mu.Lock()
	defer b.mu.Unlock()
	sealed := b.onCopied[job]
	delete(b.onCopied, job)
	return sealed
}

// ReplicateLogs implements pb.NodeServiceServer.
func (b *bareLogs) ReplicateLogs(stream pb.NodeService_ReplicateLogsServer) error {
	acks := newOutbox[*pb.LogReplicaAck]()
	send := func(all []*pb.LogReplicaAck) error {
		return stream.Send(&pb.LogReplicaAcks{Logs: all})
	}
	return serveStream(stream.Context(), acks, send, func(func(error)) error {
		in, err := stream.Recv()
		if err != nil {
			return err
		}
		for _, l := range in.Logs {
			acks.add(&pb.LogReplicaAck{Job: l.Job, Attempt: l.Attempt, Stored: l.SealBytes, Durable: l.SealBytes, Sealed: true})
		}
		return nil
	})
}
