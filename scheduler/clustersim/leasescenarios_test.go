//go:build linux

package clustersim

import (
	"context"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
)

func hasLease(j *fsm.Job) bool { return j.Lease != 0 }

// The account of builds reports it if the job's second run begins beside its first.
func TestScenarioDeposedLeaderRenewsNothing(t *testing.T) {
	for name, depose := range map[string]func(*stage, *machine){
		"handover": (*stage).deposeByHandover, "partition": (*stage).deposeByPartition, "early-election": (*stage).deposeByEarlyElection,
	} {
		t.Run(name, func(t *testing.T) {
			tell(t, overWAN(wholeCluster()), func(s *stage) {
				leader, a, b := s.roles()
				j := s.level.(*clusterLevel).submitSpec(newHangingSpec(true))
				s.separate(s.awaitStart(j).host, a, b)
				s.sleep(2 * time.Second) // the leader finishes its writes
				depose(s, leader)
				s.requireSuccess(j)
				status := leader.node().Status()
				s.require(status.State == "leader" || !status.Leads, "the term of %s has outlasted Raft's leadership", leader.name)
			})
		})
	}
}

// The new leader declares a grant undelivered. The worker then reaches only the old leader, which still has that grant.
func TestScenarioDeposedLeaderGrantsNothing(t *testing.T) {
	for name, depose := range map[string]func(*stage, *machine){"handover": (*stage).deposeByHandover, "partition": (*stage).deposeByPartition} {
		t.Run(name, func(t *testing.T) {
			tell(t, overWAN(wholeCluster()), func(s *stage) {
				l := s.level.(*clusterLevel)
				leader, a, b := s.roles()
				l.workers[1].kill()
				s.sleep(time.Second)
				k := l.workers[0].host
				fromOld, fromNew := s.separate(k, leader), s.separate(k, a, b)
				j := l.submitSpec(newDeployment(time.Second, true))
				s.awaitJob(j, "get a lease", hasLease)
				depose(s, leader)
				s.awaitJob(j, "wait for its result", (*fsm.Job).AwaitsResult)
				fromNew.end()
				s.awaitJob(j, "return to the queue", func(stored *fsm.Job) bool { return !stored.AwaitsResult() })
				s.separate(k, a, b)
				fromOld.end()
				s.sleep(30 * time.Second)
				l.workers[1].start()
				s.requireSuccess(j)
			})
		})
	}
}

func TestScenarioCancelledGrantIsNotSentAtReconnect(t *testing.T) {
	tell(t, overWAN(wholeCluster()), func(s *stage) {
		l := s.level.(*clusterLevel)
		cut := s.cutOffWorkers()
		j := l.submitSpec(newDeployment(time.Second, true))
		s.awaitJob(j, "get a lease", hasLease)
		s.cancelJob(j)
		s.sleep(12 * time.Second) // the workers give their sessions up
		cut.end()
		stored := s.awaitJob(j, "finish with a complete log", func(stored *fsm.Job) bool { return hasFinished(stored) && stored.Last().Log != nil })
		attempt := stored.Last()
		isWithheld := attempt.Outcome.Kind == pb.OutcomeKind_OUTCOME_CANCELLED && attempt.Outcome.Command == pb.CommandState_COMMAND_STATE_NOT_STARTED
		s.require(isWithheld && !attempt.Held, "the attempt has %v; it holds its key: %v", attempt.Outcome, attempt.Held)
	})
}

func TestScenarioCancellationsRaceWithGrants(t *testing.T) {
	tell(t, atRoundTrip(wholeCluster(), 100*time.Millisecond), func(s *stage) {
		for range 4 {
			for range 8 { // more jobs than slots, and so many commands that they share Raft entries
				s.begin("cancel-race", s.machines[0])
			}
			s.sleep(3 * time.Second)
		}
	})
}

// Round trips of up to 1.2 s leave the leader unconfirmed for some of the time, although Raft keeps it.
func TestScenarioSlowMajorityCostsNoSessionOrLease(t *testing.T) {
	tell(t, atRoundTrip(wholeCluster(), 400*time.Millisecond), func(s *stage) {
		l := s.level.(*clusterLevel)
		leader, a, b := s.roles()
		j := l.submitSpec(newDeployment(time.Minute, true))
		k := s.awaitStart(j)
		session := l.sessions[k.proc]
		s.disturb("lag between the nodes", &filter{matches: bothWays([]*host{leader.host}, []*host{a.host, b.host}), lag: 240 * time.Millisecond})
		s.requireSuccess(j)
		s.require(session != nil && l.sessions[k.proc] == session, "%s has lost its session", k.name)
	})
}

func TestScenarioLeaderWithStuckSchedulingStepsDown(t *testing.T) {
	tell(t, wholeCluster(), func(s *stage) {
		_, stuck, _ := s.roles()
		resume := stuck.scheduling.shut()
		s.mustOperate(transferTo, stuck)
		s.requireSameLeader(18 * time.Second)
		s.sleep(4 * time.Second)
		why := stuck.node().Status().Why
		s.require(s.leader() != stuck && strings.Contains(why, "stuck"), "%s", s.describeNodes())
		s.requireService(stuck)

		// Its old term has not ended, so it could not serve in a new one.
		successor := s.leader().node()
		must(s.call("elect it again", func(ctx context.Context) error { return successor.Transfer(ctx, stuck.name) }))
		s.requireService(stuck)
		resume()
	})
}

// With the profile local, the lease times of 1 min and 1 s need heartbeats every 3 s and every half second.
func TestScenarioChangesOfTheLeaseTimeCostNoSessionOrLease(t *testing.T) {
	cluster := wholeCluster()
	cluster.profile = raftnode.Local
	tell(t, cluster, func(s *stage) {
		l := s.level.(*clusterLevel)
		setLeaseTime := func(ttl time.Duration) {
			s.mustCall("set the lease time", func(ctx context.Context) error {
				_, err := l.admin.Admin().UpdatePool(ctx, &pb.UpdatePoolRequest{Name: poolName, Config: &pb.PoolConfig{LeaseTtlMs: ttl.Milliseconds()}})
				return err
			})
		}
		setLeaseTime(time.Second)
		s.awaitWorkers()
		sessions := maps.Clone(l.sessions)
		jobs := []*job{l.submitSpec(newDeployment(100*time.Second, true)), l.submitJob(100*time.Second, false), l.submitJob(100*time.Second, false)}
		s.awaitStart(jobs[0])
		for i := range 6 {
			setLeaseTime(time.Minute)
			s.sleep(6*time.Second + time.Duration(i)*time.Second/2)
			setLeaseTime(time.Second)
			s.sleep(6 * time.Second)
		}
		for _, j := range jobs {
			s.requireSuccess(j)
		}
		s.require(maps.Equal(sessions, l.sessions), "a worker has lost its session")
	})
}
