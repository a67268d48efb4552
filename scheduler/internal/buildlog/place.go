package buildlog

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/internal/protocol/timelimit"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
)

const pullsAtOnce = 8

// statuses holds each answering node's status of some logs, in the order of the request.
type statuses map[raftnode.NodeID][]*pb.LogReplicaAck

// queryLogStatuses asks several nodes concurrently how much they have of some logs. Nodes that do not
// answer are left out.
func (s *Service) queryLogStatuses(ctx context.Context, nodes []raftnode.NodeID, keys []store.Key) statuses {
	ctx, cancel := context.WithTimeout(ctx, timelimit.LogStatus.At(s.RoundTrip))
	defer cancel()
	req := &pb.LogStatusRequest{Logs: make([]*pb.LogKey, len(keys))}
	for i, k := range keys {
		req.Logs[i] = &pb.LogKey{Job: k.Job, Attempt: k.Attempt}
	}
	replies := make([]*pb.LogStatusReply, len(nodes))
	var g errgroup.Group
	for i, id := range nodes {
		g.Go(func() error {
			peer, err := s.nodeClient(id)
			if err != nil {
				return err
			}
			replies[i], err = peer.LogStatus(ctx, req)
			return err
		})
	}
	if err := g.Wait(); err != nil {
		s.Logger.Debug("a node did not report which logs it has", "logs", len(keys), "error", err)
	}
	found := make(statuses)
	for i, r := range replies {
		if r != nil && len(r.Logs) == len(keys) {
			found[nodes[i]] = r.Logs
		}
	}
	return found
}

// placeLoop handles logs from before this term: if another node has more of a log than this
// one, it fetches the difference. Only then is the worker asked to continue.
func (t *term) placeLoop(ctx context.Context) error {
	var pulls errgroup.Group
	pulls.SetLimit(pullsAtOnce)
	defer pulls.Wait()
	for {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-t.wakePlace:
		}
		t.mu.Lock()
		batch := t.unplaced
		t.unplaced = nil
		t.mu.Unlock()
		for flows := range slices.Chunk(batch, 1000) {
			keys := make([]store.Key, len(flows))
			for i, f := range flows {
				keys[i] = f.key
			}
			others, _ := t.otherVoters()
			found := t.queryLogStatuses(ctx, others, keys)
			for i, f := range flows {
				from, more := t.nodesWithMore(f, i, found)
				if !more {
					t.markPlaced(f)
					continue
				}
				pulls.Go(func() error {
					t.pullLog(ctx, f, from)
					return nil
				})
			}
		}
	}
}

// nodesWithMore returns the nodes that have more bytes of the log than this node, longest copy
// first. i is the log's index in each node's answer.
func (t *term) nodesWithMore(f *flow, i int, found statuses) (from []raftnode.NodeID, more bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for id, logs := range found {
		if logs[i].Stored > f.end && logs[i].Error == "" {
			from = append(from, id)
		}
	}
	slices.SortFunc(from, func(a, b raftnode.NodeID) int {
		return int(min(1, max(-1, found[b][i].Stored-found[a][i].Stored)))
	})
	return from, len(from) > 0
}

// pullLog fetches the bytes of a log that other nodes have and this node lacks.
func (t *term) pullLog(ctx context.Context, f *flow, from []raftnode.NodeID) {
	for _, id := range from {
		start := t.statLog(f.key).Size
		end, err := t.fetchLog(ctx, f.key, id)
		t.metrics.pulled.Add(float64(end - start))
		t.mu.Lock()
		f.end = max(f.end, end)
		t.queueForPeers(f)
		t.mu.Unlock()
		if err == nil {
			t.Logger.Debug("fetched a log from another node", "job", f.key.Job,
				"attempt", f.key.Attempt, "peer", t.nodeName(id), "from", start, "to", end)
			break
		}
		t.Logger.Warn("cannot fetch a log from another node", "job", f.key.Job, "attempt", f.key.Attempt, "peer", t.nodeName(id), "error", err)
	}
	t.markPlaced(f)
}

// fetchLog copies the bytes of a log that this node lacks from another node, and returns the new end.
func (s *Service) fetchLog(ctx context.Context, k store.Key, from raftnode.NodeID) (end int64, err error) {
	end = s.statLog(k).Size
	conn, err := s.Peers.Conn(string(from))
	if err != nil {
		return end, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stallTimeout := timelimit.LogPull.At(s.RoundTrip)
	stall := time.AfterFunc(stallTimeout, func() { cancel(fmt.Errorf("no bytes for %v", stallTimeout)) })
	defer stall.Stop()
	stream, err := pb.NewJobServiceClient(conn).ReadLog(ctx, &pb.ReadLogRequest{
		Job: k.Job, Attempt: k.Attempt, Offset: end, Local: true, Packed: true,
	})
	for err == nil {
		var d *pb.LogData
		if d, err = stream.Recv(); err == nil {
			stall.Reset(stallTimeout)
			err = s.keepCopy(k, d)
			end = max(end, s.statLog(k).Size)
		}
	}
	if errors.Is(err, io.EOF) {
		return end, nil
	}
	return end, fmt.Errorf("fetch the %s from node %s: %w", logName(k), s.nodeName(from), err)
}

// keepCopy stores a part of a log that another node sent, packed as it came.
func (s *Service) keepCopy(k store.Key, d *pb.LogData) error {
	p := store.Piece{Key: k, Offset: d.Offset, Data: d.Data, Packed: d.Packed}
	w := s.Disk.Put([]store.Piece{p})[0]
	if errors.Is(w.Err, store.ErrExpired) {
		w = s.putAgain(p)
	}
	return w.Err
}

// markPlaced records that no other node has more of the log, and tells the worker where to
// continue.
func (t *term) markPlaced(f *flow) {
	t.mu.Lock()
	defer t.mu.Unlock()
	close(f.placed)
	if f.ship != nil && f.stage != closed {
		f.ship.queueAcks(&pb.LogAck{Lease: f.lease, Want: f.end})
	}
}
