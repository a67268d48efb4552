package scheduler

import (
	"context"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/protocol/timelimit"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/stopcheck"
)

// GatherFacts asks the members for all that package stopcheck needs. It runs on the leader.
func (s self) GatherFacts(ctx context.Context, votesOnly bool) (stopcheck.StopFacts, error) {
	list, err := raftnode.NewMembershipServer(s.store.Node()).ListMembers(ctx, &pb.ListMembersRequest{Stale: true})
	if err != nil {
		return stopcheck.StopFacts{}, err
	}
	facts := stopcheck.StopFacts{
		Members:   list.Members,
		Quorum:    true,
		Statuses:  s.askStatuses(ctx),
		Roles:     s.recordedRoles(),
		VotesOnly: votesOnly,
	}
	if votesOnly {
		return facts, nil
	}
	var running []raftnode.NodeID
	for id := range facts.Statuses {
		running = append(running, raftnode.NodeID(id))
	}
	facts.Copies = &stopcheck.Copies{}
	var asking errgroup.Group
	asking.Go(func() (err error) {
		facts.Copies.Logs, err = s.logs.LocateLogs(ctx, running)
		return err
	})
	asking.Go(func() (err error) {
		facts.Copies.Files, err = s.files.LocateFiles(ctx, running)
		return err
	})
	return facts, asking.Wait()
}

// objectToRemoval says why build logs or stored files still need a member, or returns "".
func (s *Server) objectToRemoval(ctx context.Context, member string) (string, error) {
	facts, err := self{s}.GatherFacts(ctx, false)
	if err != nil {
		return "", err
	}
	return facts.ObjectToRemoval(member), nil
}

func (s *Server) recordedRoles() (roles []*pb.MemberRole) {
	s.store.View(func(st *fsm.State) { roles = st.Autopilot().GetRoles() })
	return roles
}

// askStatuses returns the statuses of the members that answer, by node id.
func (s *Server) askStatuses(ctx context.Context) map[string]*pb.NodeStatus {
	ctx, cancel := context.WithTimeout(ctx, timelimit.QuickStatus.At(s.peers.RoundTrip))
	defer cancel()
	var mu sync.Mutex
	var asking sync.WaitGroup
	statuses := map[string]*pb.NodeStatus{}
	for _, m := range s.store.Node().Members() {
		if m.Health == raftnode.Silent {
			continue
		}
		asking.Go(func() {
			if status, err := s.statusOf(ctx, m.Peer, &pb.StatusRequest{}); err == nil {
				mu.Lock()
				defer mu.Unlock()
				statuses[string(m.ID)] = status
			}
		})
	}
	asking.Wait()
	return statuses
}
