//go:build linux

package clustertest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler"
)

// runWorkload submits jobs from several goroutines, repeating each submit until it is acknowledged,
// while the function during injects faults. Then it verifies the cluster.
func runWorkload(t *testing.T, c *Cluster, jobs int, during func()) *Ledger {
	t.Helper()
	worker := c.NewPool("p", nil)
	builds := NewBuilds()
	c.StartWorker(worker, "p", "w1", 4, builds)
	c.StartWorker(worker, "p", "w2", 4, builds)
	cap := c.NewClient("ci")
	ledger := c.NewLedger(builds)
	const callers = 4
	g, ctx := errgroup.WithContext(t.Context()) // each submit has a time limit, the whole load has none
	half := make(chan struct{})
	for i := range callers {
		cl := c.Client(cap)
		g.Go(func() error {
			for j := range jobs / callers {
				id := fmt.Sprintf("%d-%d", i, j)
				if _, err := ledger.Submit(ctx, cl, submit("p", id, "ok", fmt.Sprint(50*j))); err != nil {
					return fmt.Errorf("submit %s: %w", id, err)
				}
				if i == 0 && j == jobs/callers/4 {
					close(half)
				}
			}
			return nil
		})
	}
	select {
	case <-half:
	case <-ctx.Done():
		t.Fatal(context.Cause(ctx))
	}
	during()
	c.must(g.Wait())
	ledger.Verify(c.Admin)
	return ledger
}

// onlyAttempts fails unless every job took exactly one attempt.
func (l *Ledger) onlyAttempts() {
	l.cluster.Leader().Server.Store().View(func(st *fsm.State) {
		for _, id := range l.Jobs() {
			if job, err := st.Job(fsm.JobID(id)); err != nil || len(job.Attempts) != 1 {
				l.cluster.t.Errorf("job %d took %d attempts (%v)", id, len(job.Attempts), err)
			}
		}
	})
}

// onEachStore runs a test on clusters with either store of the Raft log.
func onEachStore(t *testing.T, test func(*testing.T, *Cluster)) {
	t.Parallel()
	for _, store := range []string{raftnode.Bolt, raftnode.WAL} {
		t.Run(store, func(t *testing.T) {
			t.Parallel()
			c := Start(t, Options{Change: func(c *scheduler.Config) { c.LogStore = store }})
			if !strings.Contains(c.Log(), "store="+store) {
				t.Fatalf("the nodes do not use %s", store)
			}
			test(t, c)
		})
	}
}

// missedLeaders counts how often a follower has started an election because it no longer heard a leader.
func (c *Cluster) missedLeaders() int { return countMissedLeaders(c.Log()) }

func countMissedLeaders(log string) int {
	return strings.Count(log, "heartbeat timeout reached") + strings.Count(log, "starting an election early")
}

func TestLeaderCrashes(t *testing.T) {
	onEachStore(t, func(t *testing.T, c *Cluster) {
		runWorkload(t, c, testenv.Shrink(t, 400, 60), func() {
			for range testenv.Shrink(t, 2, 1) {
				leader := c.Leader()
				leader.Crash()
				c.Leader()
				leader.Start()
			}
		}).onlyAttempts()
		if c.missedLeaders() == 0 {
			t.Error("no follower has logged that it missed the leader, which TestLeaderStops relies on")
		}
	})
}

// A leader that is told to stop transfers its leadership, so the next leader takes over before any
// follower times out.
func TestLeaderStops(t *testing.T) {
	t.Parallel()
	c := Start(t, Options{})
	runWorkload(t, c, testenv.Shrink(t, 400, 60), func() {
		leader, followers := c.leaderAndFollowers()
		missed := c.missedLeaders()
		leader.cancel()
		c.Wait("another leader", func() bool { return slices.ContainsFunc(followers, (*Node).Leads) })
		if c.missedLeaders() > missed {
			t.Error("the next leader came from an ordinary election, not from a handover")
		}
		leader.Stop()
		leader.Start()
	}).onlyAttempts()
}

// The leader is cut off from the other nodes, while clients and workers still
// reach it: it must not answer for the cluster any more.
func TestLeaderIsCutOff(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	onEachStore(t, func(t *testing.T, c *Cluster) {
		runWorkload(t, c, 400, func() {
			old, followers := c.leaderAndFollowers()
			var rest []string
			for _, n := range followers {
				rest = append(rest, n.Name)
			}
			c.Net.Split([]string{old.Name}, rest)
			c.Wait("the old leader to give up", func() bool { return !old.Leads() })
			c.Leader()
			c.Net.Heal()
		}).onlyAttempts()
	})
}

// If one node of three is wiped, it rejoins as a new member. If two are wiped, they wait, report
// what they wait for, and never form a second cluster.
func TestWipedNodes(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	c := Start(t, Options{})
	ledger := runWorkload(t, c, 100, func() {})
	first := string(c.Nodes[0].Server.Store().Node().ClusterID())

	one := c.Followers()[0]
	old := newestID(c, one.Name)
	one.Stop()
	one.Wipe()
	one.Start()
	c.Wait("the wiped node to vote again", func() bool { return countVoters(c) == 3 && one.Server.Store().Node().Status().Ready })
	c.awaitReady(one)
	if id := newestID(c, one.Name); id == old || !strings.Contains(c.Log(), "command=AddNonvoter server-id="+id) {
		t.Errorf("the wiped node, %s, is %s now: want another id, and that it was taken in without a vote first", old, id)
	}
	ledger.Verify(c.Admin)

	// With two of three wiped there is no quorum, and no second cluster.
	survivor, lost := c.leaderAndFollowers()
	for _, n := range lost {
		n.Stop()
		n.Wipe()
	}
	for _, n := range lost {
		n.Start()
	}
	c.Wait("the survivor to give up", func() bool { return !survivor.Leads() })
	campaigns := func() int { return strings.Count(c.Log(), survivor.Name+".raft.raft: entering candidate state") }
	before := campaigns()
	c.Wait("the survivor to stand for election in vain", func() bool { return campaigns() >= before+3 })
	for _, n := range lost {
		c.Wait(n.Name+" to say what it waits for", func() bool {
			return strings.Contains(n.Server.Store().Node().Status().Why, survivor.Address+" says \"no leader")
		})
		if id := string(n.Server.Store().Node().ClusterID()); id != "" && id != first {
			t.Errorf("the wiped node %s is in cluster %s, not %s", n.Name, id, first)
		}
		if n.Leads() || survivor.Leads() {
			t.Errorf("one node of three leads")
		}
		// A wiped node cannot authenticate the caller, and says why.
		members := pb.NewMembershipClient(rawConn(t, c, c.Admin, n))
		_ = awaitError(t, func() error {
			return errorOf(members.Status(withBearerToken(c.Context(), c.Admin), &pb.StatusRequest{}))
		},
			"node "+n.Name+" is empty", "which has no leader", "restore the data directories of those that are empty")
	}
	jobs := rawJobs(t, c, c.Admin, survivor)
	err := awaitError(t, func() error {
		return errorOf(jobs.ListJobs(withBearerToken(c.Context(), c.Admin), &pb.ListJobsRequest{}))
	},
		"2 of 3 nodes must be up with their data", "These nodes are empty and cannot vote: ", lost[0].Name, lost[1].Name, "restore their data directories")
	if client.Reason(err) != reason.NoLeader {
		t.Fatalf("without a quorum: %v", err)
	}
	t.Logf("the survivor says: %v", err)
	known, err := rawJobs(t, c, c.Admin, survivor).ListJobs(withBearerToken(c.Context(), c.Admin), &pb.ListJobsRequest{Stale: true})
	if err != nil || len(known.Jobs) == 0 {
		t.Errorf("the survivor has forgotten its jobs: %v, %v", known, err)
	}
}

// awaitError repeats a failing call until its error contains all the texts. A node's error reports
// only the answers that other nodes gave in time, and on a busy machine they may be late.
func awaitError(t *testing.T, call func() error, texts ...string) error {
	t.Helper()
	for deadline := time.Now().Add(Timeout); ; <-time.After(10 * time.Millisecond) {
		err := call()
		if err != nil && !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(err.Error(), text) }) {
			return err
		}
		if err == nil || time.Now().After(deadline) {
			t.Fatalf("have %v, want an error with %q", err, texts)
		}
	}
}

// newestID is the node id of the newest member of a name.
func newestID(c *Cluster, name string) (id string) {
	list, err := c.Client(c.Admin).Members().ListMembers(c.Context(), &pb.ListMembersRequest{})
	c.must(err)
	for _, m := range list.Members {
		if m.Name == name {
			id = m.NodeId
		}
	}
	return id
}

func countVoters(c *Cluster) int { return c.Leader().Server.Store().Node().Status().Voters }

// Without a quorum, every call fails with what is known and what to do. Stale reads work.
func TestLostQuorum(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	c := Start(t, Options{})
	c.NewPool("p", nil)
	cap := c.NewClient("ci")
	ctx := c.Context()
	made, err := c.Client(cap).Submit(ctx, submit("p", "k1", "ok", "1"))
	c.must(err)
	last := c.Followers()[0]
	c.Wait("the follower to have the job", func() bool {
		_, err := c.Client(cap, last).Jobs().GetJob(ctx, &pb.GetJobRequest{Id: made.Job, Stale: true})
		return err == nil
	})
	var down []string
	for _, n := range c.Nodes {
		if n != last {
			down = append(down, n.Name)
			n.Crash()
		}
	}
	c.Wait("the last node to step down, if it was elected between the crashes", func() bool {
		return last.Server.Store().Node().Status().State != "leader"
	})
	conn := c.Client(cap, last).RetryFor(client.DefaultRetryFor)
	admin := c.Client(c.Admin, last).RetryFor(client.DefaultRetryFor)
	for name, call := range map[string]func(context.Context) error{
		"submit": func(ctx context.Context) error { _, err := conn.Submit(ctx, submit("p", "k2", "ok", "1")); return err },
		"get": func(ctx context.Context) error {
			_, err := conn.Jobs().GetJob(ctx, &pb.GetJobRequest{Id: made.Job})
			return err
		},
		"list": func(ctx context.Context) error {
			_, err := conn.Jobs().ListJobs(ctx, &pb.ListJobsRequest{})
			return err
		},
		"pool": func(ctx context.Context) error {
			_, err := admin.Admin().CreatePool(ctx, &pb.CreatePoolRequest{Name: "q"})
			return err
		},
		"members": func(ctx context.Context) error {
			_, err := admin.Members().ListMembers(ctx, &pb.ListMembersRequest{})
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			err := call(ctx)
			if _, gaveUp := errors.AsType[*client.UnavailableError](err); !gaveUp { // in the time of RetryFor
				t.Fatalf("the client did not give up by itself: %v", err)
			}
			t.Logf("%v", err)
		})
	}
	t.Run("the node's own answer", func(t *testing.T) {
		t.Parallel()
		jobs := rawJobs(t, c, cap, last)
		err := awaitError(t, func() error {
			return errorOf(jobs.GetJob(withBearerToken(c.Context(), cap), &pb.GetJobRequest{Id: made.Job}))
		},
			append(down, last.Name, "does not answer", "2 of 3 nodes must be up", "--stale")...)
		if client.Reason(err) != reason.NoLeader {
			t.Fatalf("have %v", err)
		}
	})
	t.Run("stale", func(t *testing.T) {
		job, err := conn.Jobs().GetJob(ctx, &pb.GetJobRequest{Id: made.Job, Stale: true})
		if err != nil || job.Id != made.Job {
			t.Errorf("%v, %v", job, err)
		}
	})
}

// Workers cannot reach the leader, only followers: their sessions are relayed
// and no job restarts.
func TestWorkersReachOnlyFollowers(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := Start(t, Options{})
	worker := c.NewPool("p", &pb.PoolConfig{LeaseTtlMs: Timeout.Milliseconds()}) // on a busy machine, each dial takes seconds
	builds := NewBuilds()
	c.StartWorker(worker, "p", "w1", 2, builds)
	cap := c.NewClient("ci")
	ledger := c.NewLedger(builds)
	ctx := c.Context()
	job, err := ledger.Submit(ctx, c.Client(cap), submit("p", "k1", "hold", "gate"))
	c.must(err)
	c.Wait("the job to run", func() bool { return len(builds.Started()) == 1 })

	leader, followers := c.leaderAndFollowers()
	c.Net.Cut(Outside, leader.Name) // one way only
	relayed := func() string {
		reply, err := c.Client(c.Admin, followers...).Admin().ListWorkers(ctx, &pb.ListWorkersRequest{Pool: "p"})
		if err != nil || len(reply.Workers) != 1 || !reply.Workers[0].Connected {
			return ""
		}
		return reply.Workers[0].RelayedBy
	}
	var by string
	c.Wait("the session to be relayed", func() bool { by = relayed(); return by != "" })
	if by != followers[0].Name && by != followers[1].Name {
		t.Errorf("relayed by %q", by)
	}
	other, err := ledger.Submit(ctx, c.Client(cap, followers...), submit("p", "k2", "ok", "100000"))
	c.must(err)
	if _, err := watchUntilFinished(ctx, c.Client(cap, followers...), other); err != nil {
		t.Fatal(err)
	}
	builds.Release("gate")
	if _, err := watchUntilFinished(ctx, c.Client(cap, followers...), job); err != nil {
		t.Fatal(err)
	}
	c.Net.Heal()
	ledger.Verify(c.Admin)
	ledger.onlyAttempts()
}
