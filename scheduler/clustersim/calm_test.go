//go:build linux

package clustersim

import (
	"context"
	"slices"

	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/raftnode"
)

// routine is something that an operator does to a sound cluster. It returns how many elections it has asked for.
type routine func(s *stage, d *dice) (elections int)

// runCalm gives a few of the operator's commands to a cluster that has load, but no fault. All must
// succeed, and the leader must change only on request.
func (s *stage) runCalm(d *dice) {
	s.say("a calm begins")
	routines := []routine{transferLeadership, withdrawVote, replaceFollower}
	if l, ok := s.level.(*clusterLevel); ok {
		routines = append(routines, administerPool, checkRevocation)
		patient := l.admin
		l.admin = dialAsCommand(l.adminAccess)
		defer func() {
			l.admin.Close()
			l.admin = patient
		}()
	}
	s.requireCommit()
	allowed := len(s.leaders)
	chosen := []routine{pick(d, routines...), pick(d, routines...)}
	if s.isDistant() {
		chosen = append(chosen, transferLeadership) // it needs the most round trips
	}
	for _, run := range chosen {
		s.sleep(s.beats(2)) // the leader hears how its members are
		allowed += run(s, d)
		s.awaitAllReady()
		s.count("routines")
	}
	if len(s.leaders) > allowed {
		s.report("needless-election", "%d more than the operator has asked for", len(s.leaders)-allowed)
	}
}

func (s *stage) pickVotingFollower(d *dice) *machine {
	members := s.requireCommit().node().Members()
	return s.findMachine(pick(d, slices.DeleteFunc(members, func(m raftnode.Member) bool { return !m.Voter || m.Leader })...).Name)
}

// mustCall is call for a command that must succeed.
func (s *stage) mustCall(title string, do func(context.Context) error) {
	if err := s.call(title, do); err != nil {
		s.abort("command-fails", "%s: %v", title, err)
	}
}

// mustForce gives a command with --force, without which no vote may be taken from one of three nodes.
func (s *stage) mustForce(op operation, m *machine) {
	s.mustCall(string(op)+" "+m.name, s.level.prepareOperation(op, m, true))
}

func transferLeadership(s *stage, d *dice) int {
	next := s.pickVotingFollower(d)
	s.mustOperate(transferTo, next)
	s.require(s.requireCommit() == next, "%s does not lead", next.name)
	return 1
}

func withdrawVote(s *stage, d *dice) int {
	follower := s.pickVotingFollower(d)
	s.mustForce(demote, follower)
	s.mustForce(promote, follower)
	return 0
}

func replaceFollower(s *stage, d *dice) int {
	follower := s.pickVotingFollower(d)
	s.mustForce(remove, follower)
	follower.wipe()
	follower.start()
	return 0
}

func administerPool(s *stage, _ *dice) int {
	l := s.level.(*clusterLevel)
	admin := l.admin.Admin()
	for _, resumes := range []bool{false, true} {
		s.mustCall("pause or resume the pool", func(ctx context.Context) error {
			_, err := admin.PausePool(ctx, &pb.PausePoolRequest{Name: poolName, Resume: resumes})
			return err
		})
	}
	s.mustCall("show the pool", func(ctx context.Context) error {
		_, err := admin.ShowPool(ctx, &pb.ShowPoolRequest{Name: poolName})
		return err
	})
	s.mustCall("list the members", func(ctx context.Context) error {
		_, err := l.admin.Members().ListMembers(ctx, &pb.ListMembersRequest{})
		return err
	})
	s.mustCall("save a snapshot", func(ctx context.Context) error {
		_, err := l.saveSnapshot(ctx)
		return err
	})
	return 0
}

func checkRevocation(s *stage, _ *dice) int {
	access, revoke := s.grantCapability()
	revoke()
	s.requireRefusal(access)
	return 0
}

// grantCapability returns a new capability of the client.
func (s *stage) grantCapability() (access capability.Capability, revoke func()) {
	admin := s.level.(*clusterLevel).admin.Admin()
	var made *pb.NewCapability
	access = makeCapability(func(hash []byte) (*pb.NewCapability, error) {
		s.mustCall("create a capability", func(ctx context.Context) (err error) {
			made, err = admin.CreateCapability(ctx, &pb.CreateCapabilityRequest{Kind: pb.CapabilityKind_CAPABILITY_SUBMIT, Client: "ci", TokenSha256: hash})
			return err
		})
		return made, nil
	})
	return access, func() {
		s.mustCall("revoke the capability", func(ctx context.Context) error {
			_, err := admin.RevokeCapability(ctx, &pb.RevokeCapabilityRequest{Id: made.Capability.Id})
			return err
		})
	}
}

// requireRefusal checks that a command with a revoked capability is told so before its patience ends.
func (s *stage) requireRefusal(revoked capability.Capability) {
	err := s.call("use the revoked capability", func(ctx context.Context) error {
		cl := dialAsCommand(revoked)
		defer cl.Close()
		_, err := cl.Jobs().ListJobs(ctx, &pb.ListJobsRequest{Pool: poolName})
		return err
	})
	if client.Reason(err) != reason.Unauthenticated {
		s.report("revoked-not-refused", "the answer is %v", err)
	}
}
