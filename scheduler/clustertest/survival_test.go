//go:build linux

package clustertest

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/bytesize"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler"
	"github.com/weirbuild/weir/scheduler/internal/zones"
)

var (
	survivalSeed     = flag.Uint64("survival-seed", 0, "the first seed of TestSurvivalIsTrue")
	survivalClusters = flag.Uint64("survival-clusters", 2, "how many random clusters TestSurvivalIsTrue tries")
)

const ampleBytes = 512 << 20

// machine holds the disk size and the budgets of one node, in bytes.
type machine struct{ disk, filesBudget, logBudget int64 }

// chooseMachines returns three to five machines. The first is ample, and at most one has no room for the files.
// The first two seeds have three nodes, which is cheapest.
func chooseMachines(r *rand.Rand, seed uint64) map[string]machine {
	pick := func(sizes ...int64) int64 { return sizes[r.IntN(len(sizes))] }
	machines := map[string]machine{"n1": {disk: ampleBytes, logBudget: ampleBytes}}
	nodes := 3 + int(seed/2%3)
	tiny := 2 + r.IntN(3*nodes)
	for i := 2; i <= nodes; i++ {
		m := machine{disk: pick(ampleBytes, ampleBytes, 12<<20, 6<<20), filesBudget: pick(0, 1<<20), logBudget: pick(ampleBytes, ampleBytes, 128<<10)}
		if i == tiny {
			m.disk = 500 << 10
		}
		machines[fmt.Sprint("n", i)] = m
	}
	return machines
}

// survivalCluster is a cluster in three zones, with all that it has stored.
type survivalCluster struct {
	*fileCluster
	machines  map[string]machine
	random    *rand.Rand
	admin     *client.Client
	artifacts []*testBundle
	caches    []*testBundle
	logs      map[uint64]string // by job
	evictions int               // logs that were evicted before the last call of askAtRest
}

// Whenever a cluster with unequal disks and budgets says that it survives the loss of a zone, it does.
func TestSurvivalIsTrue(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	for seed := *survivalSeed; seed < *survivalSeed+*survivalClusters; seed++ {
		t.Run(fmt.Sprint("seed-", seed), func(t *testing.T) {
			t.Parallel()
			c := startSurvivalCluster(t, seed)
			c.storeRandomWork()
			for _, zone := range []string{"a", "b", "c"} {
				answer := c.askAtRest()
				t.Log(answer)
				if slices.Contains(answer.Survived, zone) {
					c.checkLossOf(zone)
				}
			}
		})
	}
}

func startSurvivalCluster(t *testing.T, seed uint64) *survivalCluster {
	c := &survivalCluster{random: rand.New(rand.NewPCG(seed, 0)), logs: map[uint64]string{}}
	c.machines = chooseMachines(c.random, seed)
	t.Logf("%+v", c.machines)
	c.fileCluster = startFileCluster(t, Options{
		Nodes: len(c.machines),
		Change: func(config *scheduler.Config) {
			config.Zone, config.FilesBudget = siteOf(config.Name), bytesize.Size(c.machines[config.Name].filesBudget)
		},
		ChangeHooks: func(node string, hooks *scheduler.Hooks) {
			hooks.FilesDiskBytes, hooks.LogBudgetBytes = c.machines[node].disk, c.machines[node].logBudget
		},
	})
	c.admin = c.Client(c.Admin)
	c.createWithRetry(func(cl *client.Client) error {
		return errorOf(cl.Members().SetAutopilot(c.Context(), &pb.AutopilotSettings{StableAfterMs: new(int64(1000))}))
	})
	c.Wait("the zones, three voters and a budget", func() bool {
		store := c.Leader().Server.Store()
		members := store.Node().Members()
		hasZones := len(zones.Read(store, members)) == len(c.Nodes)
		voters := slices.DeleteFunc(members, func(m raftnode.Member) bool { return !m.Voter })
		return hasZones && len(voters) == 3 && store.Copy(nil).FilesBudget() != nil
	})
	return c
}

// storeRandomWork stores more files than the small budgets allow.
func (c *survivalCluster) storeRandomWork() {
	for i := range 2 + c.random.IntN(3) {
		b := newTestBundle(c.startAttempt(c.ci))
		c.caches = append(c.caches, c.uploadCache(b, fmt.Sprint("linux/amd64 /cache", i)))
		c.artifacts = append(c.artifacts, c.upload(c.worker, c.Nodes[0], newTestBundle(b.proof), artifactsKind))
		c.finishAttempt(b.proof)
	}
	for i := range 8 + c.random.IntN(8) {
		reply, err := c.Client(c.ci).Jobs().Submit(c.Context(), submit("p", fmt.Sprint("log", i), "ok", fmt.Sprint(1+c.random.IntN(200_000))))
		c.must(err)
		c.must(errorOf(watchUntilFinished(c.Context(), c.admin, reply.Job)))
		c.awaitCompleteLogs() // a job's result can arrive before its log
		_, c.logs[reply.Job], err = readAll(c.Context(), c.admin, reply.Job)
		c.must(err)
	}
}

func (c *survivalCluster) uploadCache(b *testBundle, name string) *testBundle {
	req := &pb.BeginUploadRequest{Kind: cacheKind, Manifest: b.manifest, Proof: b.proof, CacheName: name}
	reply, err := c.filesOf(c.worker).BeginUpload(c.Context(), req)
	c.must(err)
	b.id = reply.Bundle.Id
	c.Wait("the cache to be committed", func() bool {
		for i, data := range b.pieces {
			c.must(c.whileBusy(func() error { return c.putPiece(c.worker, c.Nodes[0], b.ref(uint32(i), b.proof), data) }))
		}
		missing, err := c.commitUpload(c.worker, b)
		c.must(err)
		return len(missing) == 0
	})
	return b
}

func (c *survivalCluster) awaitCompleteLogs() {
	c.Wait("all logs to be complete", func() bool {
		jobs := slices.Collect(c.Leader().Server.Store().Copy(nil).AllJobs())
		return !slices.ContainsFunc(jobs, func(j *fsm.Job) bool { return j.Attempts[len(j.Attempts)-1].Log == nil })
	})
}

// askAtRest waits until the cluster has settled, and returns its answer to whether it survives the
// loss of a zone. A negative answer must name a machine that really is small.
func (c *survivalCluster) askAtRest() (answer *pb.ZoneTolerance) {
	c.awaitCompleteLogs()
	c.Wait("an answer that does not depend on time", func() bool {
		c.evictions = c.countEvictions()
		report, err := c.admin.Members().GetAutopilot(c.Context(), &pb.GetAutopilotRequest{})
		answer = report.GetZoneTolerance()
		return err == nil && report.Healthy && (len(answer.NotSurvived) == 0 || c.namesSmallMachine(answer.Advice))
	})
	return answer
}

func (c *survivalCluster) countEvictions() int {
	return strings.Count(c.Log(), "removed the oldest logs")
}

// namesSmallMachine reports whether some advice is about a disk or a log budget that really is small.
func (c *survivalCluster) namesSmallMachine(advice string) bool {
	_, evictors, _ := strings.Cut(advice, "--log-budget of ")
	for name, m := range c.machines {
		if (m.disk < ampleBytes && strings.Contains(advice, name+" has room for")) || (m.logBudget < ampleBytes && strings.HasPrefix(evictors, name)) {
			return true
		}
	}
	return false
}

// checkLossOf crashes a zone, reads everything, runs a build with artifacts, and starts the zone again.
func (c *survivalCluster) checkLossOf(zone string) {
	var lost, left []*Node
	for _, n := range c.Nodes {
		if siteOf(n.Name) == zone {
			n.Crash()
			lost = append(lost, n)
		} else {
			left = append(left, n)
		}
	}
	c.Leader()
	reader, through := c.Client(c.Admin, left...), left[c.random.IntN(len(left))]
	for job, want := range c.logs {
		if _, got, err := readAll(c.Context(), reader, job); err != nil || got != want {
			c.t.Logf("without zone %s, the log of job %d has %d of %d bytes: %v", zone, job, len(got), len(want), err)
			c.Wait("an eviction after the answer, which alone could excuse that", func() bool { return c.countEvictions() > c.evictions })
			break
		}
	}
	for _, b := range c.artifacts {
		c.checkReadable(c.Admin, through, b, nil)
	}
	if len(c.Nodes) == 3 && c.Leader() != through { // with more than three nodes, this node may not be a voter
		c.Transfer(reader, through)
	}
	c.artifacts = append(c.artifacts, c.makeArtifacts(through))
	for _, b := range c.caches {
		if _, ok := c.Leader().Server.Store().Copy(nil).Bundle(b.id); !ok {
			c.t.Fatalf("without zone %s, the leader %s has deleted a saved cache", zone, c.Leader().Name)
		}
	}
	for _, n := range lost {
		n.Start()
	}
}

// A voter with a standby can be removed without --force, and the standby then votes.
func TestRemovedVoterIsReplacedByItsStandby(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := startSiteCluster(t, 4, 3)
	admin := c.Client(c.Admin).Members()
	var voterOfA string
	c.Wait("all nodes to be stable", func() bool {
		report, err := admin.GetAutopilot(c.Context(), &pb.GetAutopilotRequest{})
		for _, m := range report.GetMembers() {
			if m.Voter && siteOf(m.Name) == "a" {
				voterOfA = m.Name
			}
		}
		return err == nil && !slices.ContainsFunc(report.Members, func(m *pb.MemberHealth) bool { return !m.Stable })
	})
	c.Wait("the removal of "+voterOfA, func() bool {
		_, err := admin.RemoveMember(c.Context(), &pb.RemoveMemberRequest{Member: voterOfA})
		return err == nil || !slices.ContainsFunc(c.Leader().Server.Store().Node().Members(), func(m raftnode.Member) bool { return m.Name == voterOfA })
	})
	c.Wait("the cluster to survive the loss of any zone", func() bool {
		report, err := admin.GetAutopilot(c.Context(), &pb.GetAutopilotRequest{})
		return err == nil && len(report.Members) == 3 && len(report.ZoneTolerance.Survived) == 3
	})
}
