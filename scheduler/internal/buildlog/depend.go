package buildlog

import (
	"context"
	"slices"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
)

// shipGrace is how long after an attempt ends a connected worker is assumed to still have its incomplete log.
const shipGrace = time.Minute

// exposedLog is a log that may depend on a single node.
type exposedLog struct {
	key      store.Key
	log      *pb.LogInfo // nil: not complete
	onWorker bool        // a connected worker has all of it
}

// CountDependentLogs counts for each member, by node id, the logs that depend on it. running has
// the members that answer, with true for those that are ready. Only the leader knows the workers.
func (s *Service) CountDependentLogs(ctx context.Context, running map[raftnode.NodeID]bool) (map[string]*pb.LogCounts, error) {
	select { // any capability may ask, and each count reads all jobs
	case s.counting <- struct{}{}:
		defer func() { <-s.counting }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	counts := map[string]*pb.LogCounts{}
	var peers []raftnode.NodeID
	var ready []string
	for _, m := range s.Peers.Members() {
		counts[string(m.ID)] = &pb.LogCounts{}
		isReady, answers := running[m.ID]
		if answers && m.ID != s.Self {
			peers = append(peers, m.ID)
		}
		if isReady {
			ready = append(ready, string(m.ID))
		}
	}
	slices.Sort(ready)
	for some := range slices.Chunk(s.findExposedLogs(ready), refillPage) {
		keys := make([]store.Key, len(some))
		own := make([]*pb.LogReplicaAck, len(some))
		for i, l := range some {
			keys[i], own[i] = l.key, s.replicaStatus(l.key)
		}
		answers := s.queryLogStatuses(ctx, peers, keys)
		peers = slices.DeleteFunc(peers, func(id raftnode.NodeID) bool { return answers[id] == nil })
		answers[s.Self] = own
		for i, l := range some {
			l.addTo(counts, i, answers)
		}
	}
	return counts, context.Cause(ctx)
}

// findExposedLogs returns the incomplete logs, and the complete ones with fewer than two holders that are
// ready. A node that is ready has the logs that the state lists for it.
func (s *Service) findExposedLogs(ready []string) (all []exposedLog) {
	connected := map[[2]string]bool{}
	isConnected := func(j *fsm.Job, a *fsm.Attempt) bool {
		worker := [2]string{j.Pool, a.Worker}
		if _, known := connected[worker]; !known {
			connected[worker] = s.Heard(j.Pool, a.Worker).Connected
		}
		return connected[worker]
	}
	now := s.Store.Now()
	for j := range s.Store.Copy(nil).AllJobs() {
		for i := range j.Attempts {
			switch a := &j.Attempts[i]; {
			case a.Log == nil:
				recent := a.Outcome == nil || now-a.Ended < shipGrace.Milliseconds()
				all = append(all, exposedLog{key: keyOf(j.ID, a.No), onWorker: recent && isConnected(j, a)})
			case !a.Log.Expired && countHolders(a.Log, ready) < 2:
				all = append(all, exposedLog{key: keyOf(j.ID, a.No), log: a.Log})
			}
		}
	}
	return all
}

// addTo counts the log for the members that it depends on. It is number i in the answers.
func (l exposedLog) addTo(counts map[string]*pb.LogCounts, i int, answers statuses) {
	have := findSources(l.log, 0, i, answers)
	switch {
	case l.onWorker:
		for id, logs := range answers {
			if c := counts[string(id)]; c != nil && logs[i].Stored > 0 {
				c.BeingWritten++
			}
		}
	case len(have) == 1 && counts[string(have[0])] != nil:
		if l.log == nil {
			counts[string(have[0])].OnlyUnfinished++
		} else {
			counts[string(have[0])].OnlyCopies++
		}
	case len(have) == 0:
		for _, id := range l.log.GetHolders() { // a holder that is down may be about to lose its disk
			if c := counts[id]; c != nil && answers[raftnode.NodeID(id)] == nil {
				c.OnlyCopies++
			}
		}
	}
}
