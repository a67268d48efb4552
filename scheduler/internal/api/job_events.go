package api

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/auth"
	"github.com/weirbuild/weir/scheduler/internal/state"
)

const (
	// eventProgressInterval is how often a reader of events is sent the current log position. A node
	// without a leader redirects its readers after at most this time.
	eventProgressInterval = 5 * time.Second
	eventsBatch           = 500
)

// eventNames maps the kinds of event that are shown to their names. Events about logs
// and about the removal of old jobs are not shown.
var eventNames = map[fsm.EventKind]string{
	fsm.JobQueued:          "job-queued",
	fsm.JobBackoff:         "job-backoff",
	fsm.LeaseGranted:       "job-started",
	fsm.CancelRequested:    "job-cancelling",
	fsm.AttemptEnded:       "attempt-ended",
	fsm.JobSettled:         "job-ended",
	fsm.WorkerConnected:    "worker-connected",
	fsm.WorkerDisconnected: "worker-disconnected",
	fsm.WorkerPaused:       "worker-paused",
	fsm.HintsForgotten:     "worker-pruned",
	fsm.WorkerRegistered:   "worker-registered",
	fsm.WorkerForgotten:    "worker-forgotten",
	fsm.PoolChanged:        "pool-changed",
	fsm.PoolDeleted:        "pool-deleted",
	fsm.LeaderChanged:      "leader-changed",
	fsm.ClientChanged:      "client-changed",
	fsm.TimeSet:            "time-set",
	fsm.StateRestored:      "state-restored",
	fsm.CapabilityCreated:  "capability-created",
	fsm.CapabilityRevoked:  "capability-revoked",
}

// WatchEvents sends what this node applies, in the order of the log. Events
// have the same positions on every node, so a reader can continue at another node. A
// reader that falls behind gets an error and delays nobody.
func (s *jobService) WatchEvents(req *pb.WatchEventsRequest, stream grpc.ServerStreamingServer[pb.Events]) error {
	r, err := s.eventReader(stream.Context(), req)
	if err != nil {
		return err
	}
	if err := stream.SendHeader(stalenessHeader(s.Store.Node().Status())); err != nil {
		return err
	}
	tick := time.Tick(eventProgressInterval)
	late := true // send a first batch at once, so that the reader learns where the stream begins
	caughtUp := false
	for {
		found, next, wait, err := s.Store.Events(r.at, eventsBatch)
		if err != nil {
			return goneRefusal(err)
		}
		r.at = next
		batch := &pb.Events{From: next.Index, Skip: next.Skip}
		for i := range found {
			if r.wantsEvent(&found[i]) {
				batch.Events = append(batch.Events, eventPB(&found[i]))
			}
		}
		if wait != nil && !caughtUp {
			// A reader of past events waits to be told that it has caught up, so send a batch even
			// if it is empty.
			caughtUp = true
			late = true
		}
		if len(batch.Events) > 0 || late {
			late = false
			if err := stream.Send(batch); err != nil {
				return err
			}
		}
		if wait == nil {
			continue
		}
		if _, ok := s.Forwarder.Leader(); !ok {
			return fmt.Errorf("node %s has no leader, so it gets no events: %w", s.Name, raftnode.ErrNotLeader)
		}
		select {
		case <-wait:
		case <-tick:
			late = true
		case <-stream.Context().Done():
			return context.Cause(stream.Context())
		}
	}
}

// eventReader holds the filter and position of one WatchEvents call.
type eventReader struct {
	id    auth.Identity
	at    state.Position
	pool  string
	kinds []string
}

func (s *jobService) eventReader(ctx context.Context, req *pb.WatchEventsRequest) (*eventReader, error) {
	if auth.From(ctx).Kind == auth.Unverified {
		var err error
		if ctx, err = s.Guard.Confirm(ctx, pb.JobService_WatchEvents_FullMethodName); err != nil {
			return nil, err
		}
	}
	r := &eventReader{id: auth.From(ctx), pool: req.Pool, kinds: req.Kinds, at: state.Position{Index: req.From, Skip: req.Skip}}
	if r.pool != "" {
		if err := r.id.MayUsePool(r.pool); err != nil {
			return nil, err
		}
	}
	for _, kind := range r.kinds {
		if !slices.Contains(EventKinds(), kind) {
			return nil, invalidError("unknown kind of event %s: use %s", quote(kind), strings.Join(EventKinds(), ", "))
		}
	}
	end := s.Store.End()
	switch {
	case req.From == 0:
		r.at = end
	case req.From > end.Index && s.Forwarder.Leads(): // only the leader can tell; a follower may just be lagging
		if err := s.Store.Read(ctx, func(*fsm.State) {}); err != nil {
			return nil, err
		}
		return nil, goneRefusal(&state.AheadError{Asked: req.From, Next: end.Index})
	}
	return r, nil
}

// EventKinds returns the sorted names of the kinds of event.
func EventKinds() []string {
	return slices.Sorted(maps.Values(eventNames))
}

func goneRefusal(err error) error {
	if _, ok := errors.AsType[*state.GoneError](err); ok {
		return &fsm.Refusal{Kind: fsm.Expired, Message: err.Error()}
	}
	return &fsm.Refusal{Kind: fsm.Invalid, Message: err.Error()}
}

func (r *eventReader) wantsEvent(e *state.AppliedEvent) bool {
	name, ok := eventNames[e.Kind]
	isOfWantedPool := r.pool == "" || e.Pool == r.pool
	isOfWantedKind := len(r.kinds) == 0 || slices.Contains(r.kinds, name)
	if !ok || !isOfWantedPool || !isOfWantedKind {
		return false
	}
	return r.maySee(e)
}

func (r *eventReader) maySee(e *state.AppliedEvent) bool {
	switch e.Kind {
	case fsm.LeaderChanged:
		return true
	case fsm.PoolChanged, fsm.PoolDeleted:
		return r.id.InPool(e.Pool)
	case fsm.CapabilityCreated, fsm.CapabilityRevoked:
		return r.id.Kind == auth.Admin
	case fsm.ClientChanged:
		return r.id.Kind != auth.Submit && len(r.id.Pools) == 0
	}
	if e.Job != 0 {
		return r.id.CoversJob(e.Job, e.Client, e.Pool)
	}
	return r.id.Kind != auth.Submit && r.id.InPool(e.Pool)
}

func eventPB(e *state.AppliedEvent) *pb.Event {
	m := &pb.Event{
		Index: e.Index, Position: e.Position, AtMs: e.At, Kind: eventNames[e.Kind], Job: uint64(e.Job), Client: e.Client,
		Pool: e.Pool, Worker: e.Worker, Attempt: uint32(e.Attempt), Outcome: e.Outcome, Message: e.Message,
	}
	switch e.Kind {
	case fsm.LeaderChanged:
		m.Node = e.Message
		m.Message = ""
	case fsm.CapabilityCreated, fsm.CapabilityRevoked:
		m.Message = e.Capability
	}
	return m
}
