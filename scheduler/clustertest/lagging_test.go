//go:build linux

package clustertest

import (
	"context"
	"sync"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// firstError returns the error of opening a stream, or of its first message.
func firstError[M any, S interface{ Recv() (*M, error) }](stream S, err error) error {
	if err != nil {
		return err
	}
	return errorOf(stream.Recv())
}

// A follower is cut off while a capability, a pool and a job are made, and a job is shared. It refuses
// none of them for good. Once it has caught up, it refuses a stranger itself.
func TestLaggingNodeGivesNoFinalRefusal(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := Start(t, Options{})
	c.NewPool("p", nil)
	owner, viewer := c.NewClient("owner"), c.NewClient("viewer")
	shared, err := c.Client(owner).Jobs().Submit(c.Context(), submit("p", "shared", "ok", "1"))
	c.must(err)
	c.CheckStates()
	leader, followers := c.Leader(), c.Followers()
	lagging := followers[0]
	c.Net.Split([]string{lagging.Name}, []string{leader.Name, followers[1].Name})

	admin := c.Client(c.Admin, leader)
	_, err = admin.Admin().CreatePool(c.Context(), &pb.CreatePoolRequest{Name: "late"})
	c.must(err)
	_, err = admin.Admin().ShareJobs(c.Context(), &pb.ShareJobsRequest{Client: "owner", Viewers: []string{"viewer"}, Access: pb.JobAccess_JOB_ACCESS_JOBS})
	c.must(err)
	late, err := c.Client(owner, leader).Jobs().Submit(c.Context(), submit("p", "late", "ok", "1"))
	c.must(err)
	token := capability.NewToken()
	made, err := admin.Admin().CreateCapability(c.Context(), &pb.CreateCapabilityRequest{Kind: pb.CapabilityKind_CAPABILITY_ADMIN, TokenSha256: client.TokenHash(token)})
	c.must(err)
	fresh, err := client.Assemble(made, token)
	c.must(err)

	conn := rawConn(t, c, c.Admin, lagging)
	jobs, pools, files := pb.NewJobServiceClient(conn), pb.NewAdminServiceClient(conn), pb.NewFileServiceClient(conn)
	as := func(with capability.Capability) context.Context { return withBearerToken(c.Context(), with) }
	calls := map[string]func() error{
		"status":    func() error { return errorOf(pb.NewMembershipClient(conn).Status(as(fresh), &pb.StatusRequest{})) },
		"signature": func() error { return errorOf(files.SignPiece(as(fresh), &pb.SignPieceRequest{})) },
		"download":  func() error { return firstError(files.GetPiece(as(fresh), &pb.GetPieceRequest{})) },
		"events":    func() error { return firstError(jobs.WatchEvents(as(fresh), &pb.WatchEventsRequest{})) },
		"snapshot": func() error {
			return firstError(pb.NewBackupServiceClient(conn).Save(as(fresh), &pb.SaveSnapshotRequest{Stale: true}))
		},
		"new pool": func() error {
			return errorOf(pools.GetPool(as(c.Admin), &pb.GetPoolRequest{Name: "late", Stale: true}))
		},
		"new job":    func() error { return errorOf(jobs.GetJob(as(owner), &pb.GetJobRequest{Id: late.Job, Stale: true})) },
		"shared job": func() error { return errorOf(jobs.GetJob(as(viewer), &pb.GetJobRequest{Id: shared.Job, Stale: true})) },
		"shared log": func() error {
			return firstError(jobs.ReadLog(as(viewer), &pb.ReadLogRequest{Job: shared.Job, Stale: true}))
		},
	}
	var all sync.WaitGroup
	for name, call := range calls {
		all.Go(func() {
			if err := call(); client.Reason(err) != reason.NoLeader {
				t.Errorf("%s: have %v, want to be sent to another node", name, err)
			}
		})
	}
	all.Wait()
	if _, err := pools.GetPool(as(c.Admin), &pb.GetPoolRequest{Name: "p", Stale: true}); err != nil {
		t.Errorf("a pool that the node knows: %v", err)
	}

	c.Net.Heal()
	stranger, err := capability.New(capability.NewToken(), c.clientAddresses(), c.Admin.Pins())
	c.must(err)
	c.Wait("the follower to refuse a stranger", func() bool {
		return client.Reason(errorOf(pb.NewMembershipClient(conn).Status(as(stranger), &pb.StatusRequest{}))) == reason.Unauthenticated
	})
	c.Wait("the follower to refuse an unknown job", func() bool {
		return client.Reason(errorOf(jobs.GetJob(as(owner), &pb.GetJobRequest{Id: 999, Stale: true}))) == reason.NotFound
	})
}

// A leader that is cut off cannot know what a new leader has done meanwhile.
func TestCutOffLeaderGivesNoFinalRefusal(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := Start(t, Options{})
	ci := c.NewClient("ci")
	stranger, err := capability.New(capability.NewToken(), c.clientAddresses(), c.Admin.Pins())
	c.must(err)
	leader, followers := c.Leader(), c.Followers()
	jobs := rawJobs(t, c, ci, leader)
	submitAs := func(with capability.Capability) error {
		return errorOf(jobs.Submit(withBearerToken(c.Context(), with), submit("unknown", "key", "ok", "1")))
	}
	if err := submitAs(ci); client.Reason(err) != string(fsm.NotFound) {
		t.Fatalf("an unknown pool: %v", err)
	}
	c.Net.Split([]string{leader.Name}, []string{followers[0].Name, followers[1].Name})
	var all sync.WaitGroup
	for name, with := range map[string]capability.Capability{"an unknown pool": ci, "an unknown token": stranger} {
		all.Go(func() {
			if err := submitAs(with); err == nil || client.Refused(err) {
				t.Errorf("%s: have %v, want to be sent to another node", name, err)
			}
		})
	}
	all.Wait()
	c.Net.Heal()
}
