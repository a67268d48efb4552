package buildlog

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/protocol/timelimit"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
	"github.com/weirbuild/weir/scheduler/internal/zones"
	"github.com/weirbuild/weir/scheduler/stopcheck"
)

// This file tells the check before a node's stop which members have which logs. It asks in two rounds, because
// there may be millions of logs. First, each member lists the logs that it should have and lacks. That shows
// most logs to be safe. Then the members are asked about each of the others, the exposed logs, until the time
// for the search is over. The result counts logs in groups that are on the same members.

const (
	// shipGrace is how long after an attempt ends a connected worker is assumed to still have its incomplete log.
	shipGrace = time.Minute
	// missingPage is roughly how many missing logs one reply lists.
	missingPage = 50_000
	// searchPagesAtOnce keeps the round trips between distant nodes from using up timelimit.LogSearch.
	searchPagesAtOnce = 8
)

// locatedLog is a log and the members that have it.
type locatedLog struct {
	key     store.Key
	log     *pb.LogInfo // nil: not complete
	stage   stopcheck.LogStage
	holders []raftnode.NodeID // the holders that the state lists and that have confirmed their copy
}

// LocateLogs says which members have the build logs. It asks the members in running, since a node
// may have removed or lost a log that the state lists for it. It must run on the leader, which
// alone knows the connected workers.
func (s *Service) LocateLogs(ctx context.Context, running []raftnode.NodeID) ([]stopcheck.LogGroup, error) {
	select { // Run one count at a time: any capability may ask, and each count reads all jobs.
	case s.counting <- struct{}{}:
		defer func() { <-s.counting }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	st := s.Store.Copy(nil)
	groups := logGroups{}
	exposed := s.sortOutLogs(st, s.askForMissingLogs(ctx, running), groups)
	peers := slices.DeleteFunc(slices.Clone(running), func(id raftnode.NodeID) bool { return id == s.Self })
	until := time.Now().Add(timelimit.LogSearch.At(s.RoundTrip))
	for round := range slices.Chunk(exposed, searchPagesAtOnce*refillPage) {
		pages := slices.Collect(slices.Chunk(round, refillPage))
		answers := make([]statuses, len(pages))
		if time.Now().Before(until) {
			var asking sync.WaitGroup
			for n, page := range pages {
				asking.Go(func() { answers[n] = s.searchForCopies(ctx, peers, page) })
			}
			asking.Wait()
			peers = slices.DeleteFunc(peers, func(id raftnode.NodeID) bool { return answers[0][id] == nil })
		}
		for n, page := range pages {
			for i, l := range page {
				groups.add(l.describeWith(i, answers[n]))
			}
		}
	}
	return slices.Collect(maps.Values(groups)), context.Cause(ctx)
}

// searchForCopies returns what this node and the peers that answer have of some logs.
func (s *Service) searchForCopies(ctx context.Context, peers []raftnode.NodeID, logs []locatedLog) statuses {
	keys := make([]store.Key, len(logs))
	for i, l := range logs {
		keys[i] = l.key
	}
	answers := s.queryLogStatuses(ctx, peers, keys)
	answers[s.Self] = s.describeLogs(keys)
	return answers
}

// logGroups has the groups by a text that describes them.
type logGroups map[string]stopcheck.LogGroup

func (groups logGroups) add(g stopcheck.LogGroup) {
	// This runs for up to every log, and fmt.Sprint is several times slower.
	key := strconv.Itoa(int(g.Stage)) + strings.Join(g.Holders, " ") + "/" + strings.Join(g.Away, " ") + "/" + strings.Join(g.Evictors, " ")
	g.Count += groups[key].Count
	groups[key] = g
}

// sortOutLogs adds the safe logs to groups, and returns the others. A complete log is safe if its
// confirmed holders are a majority of the voters, and span two zones if the cluster should survive
// the loss of one.
func (s *Service) sortOutLogs(st *fsm.State, missing missingLogs, groups logGroups) (exposed []locatedLog) {
	layout := s.readLayout()
	stageOf := s.newStageFinder()
	safe := map[string]int{} // number of safe logs, keyed by the concatenated ids of their holders
	holdersOf := map[string][]raftnode.NodeID{}
	var holders []raftnode.NodeID
	var ids []byte
	for j := range st.AllJobs() {
		for i := range j.Attempts {
			a := &j.Attempts[i]
			if a.Log.GetExpired() {
				continue
			}
			key := keyOf(j.ID, a.No)
			holders = holders[:0]
			ids = ids[:0]
			for _, id := range a.Log.GetHolders() {
				if missing.confirms(raftnode.NodeID(id), key) {
					holders = append(holders, raftnode.NodeID(id))
					ids = append(ids, id...)
				}
			}
			if safe[string(ids)] == 0 && !areEnough(holders, layout.quorum, layout.zones) {
				exposed = append(exposed, locatedLog{key: key, log: a.Log, stage: stageOf(j, a), holders: slices.Clone(holders)})
				continue
			}
			if safe[string(ids)] == 0 {
				holdersOf[string(ids)] = slices.Clone(holders)
			}
			safe[string(ids)]++
		}
	}
	for ids, count := range safe {
		groups.add(stopcheck.LogGroup{Count: count, Holders: sortedIDs(holdersOf[ids])})
	}
	return exposed
}

func areEnough(holders []raftnode.NodeID, quorum int, zoneOf zones.Map) bool {
	return len(holders) >= max(2, quorum) && (zoneOf.SpansTwo(holders) || !zoneOf.NeedsTwo())
}

// newStageFinder returns a function that finds the stage of an attempt's log. That function looks
// up each worker's connection only once.
func (s *Service) newStageFinder() func(*fsm.Job, *fsm.Attempt) stopcheck.LogStage {
	connected := map[[2]string]bool{}
	now := s.Store.Now()
	return func(j *fsm.Job, a *fsm.Attempt) stopcheck.LogStage {
		if a.Log != nil {
			return stopcheck.LogComplete
		}
		worker := [2]string{j.Pool, a.Worker}
		if _, known := connected[worker]; !known {
			connected[worker] = s.Heard(j.Pool, a.Worker).Connected
		}
		isRecent := a.Outcome == nil || now-a.Ended < shipGrace.Milliseconds()
		if isRecent && connected[worker] {
			return stopcheck.LogOnWorker
		}
		return stopcheck.LogUnfinished
	}
}

// describeWith returns a group that contains only this log. i is the log's index in each node's
// answer.
func (l locatedLog) describeWith(i int, answers statuses) stopcheck.LogGroup {
	holders := findSources(l.log, 0, i, answers)
	var away, evictors []raftnode.NodeID
	for _, listed := range l.log.GetHolders() {
		switch id := raftnode.NodeID(listed); {
		case answers[id] != nil:
		case slices.Contains(l.holders, id):
			holders = append(holders, id)
		default:
			away = append(away, id)
		}
	}
	for id, logs := range answers {
		switch a := logs[i]; {
		case l.log != nil && hasNoRoomFor(l.log, a):
			evictors = append(evictors, id)
		case l.stage == stopcheck.LogOnWorker && a.Stored > 0:
			holders = append(holders, id)
		}
	}
	return stopcheck.LogGroup{Count: 1, Stage: l.stage, Holders: sortedIDs(holders), Away: sortedIDs(away), Evictors: sortedIDs(evictors)}
}

// hasNoRoomFor reports whether a node has removed a log to stay within its budget, and would do so again.
func hasNoRoomFor(log *pb.LogInfo, a *pb.LogReplicaAck) bool {
	return a.Expired && a.SpareBytes <= log.Bytes
}

func sortedIDs(ids []raftnode.NodeID) (texts []string) {
	for _, id := range ids {
		texts = append(texts, string(id))
	}
	slices.Sort(texts)
	return slices.Compact(texts)
}

// missingLogs has, for each member that has answered, the logs that the state lists for it and that it lacks.
type missingLogs map[raftnode.NodeID]map[store.Key]bool

func (m missingLogs) confirms(holder raftnode.NodeID, key store.Key) bool {
	return m[holder] != nil && !m[holder][key]
}

func (s *Service) askForMissingLogs(ctx context.Context, members []raftnode.NodeID) missingLogs {
	ctx, cancel := context.WithTimeout(ctx, timelimit.LogList.At(s.RoundTrip))
	defer cancel()
	lists := make([]map[store.Key]bool, len(members))
	var asking sync.WaitGroup
	for i, id := range members {
		asking.Go(func() { lists[i] = s.askMemberForMissingLogs(ctx, id) })
	}
	asking.Wait()
	missing := missingLogs{}
	for i, id := range members {
		missing[id] = lists[i]
	}
	return missing
}

// askMemberForMissingLogs returns nil if a member does not answer, or is too far behind to know.
func (s *Service) askMemberForMissingLogs(ctx context.Context, id raftnode.NodeID) map[store.Key]bool {
	ask := s.LogStatus
	if id != s.Self {
		peer, err := s.nodeClient(id)
		if err != nil {
			return nil
		}
		ask = func(ctx context.Context, req *pb.LogStatusRequest) (*pb.LogStatusReply, error) {
			return peer.LogStatus(ctx, req)
		}
	}
	missing := map[store.Key]bool{}
	for before := uint64(0); ; {
		reply, err := ask(ctx, &pb.LogStatusRequest{ListMissing: true, MissingBefore: before})
		if err != nil || reply.Missing == nil {
			return nil
		}
		for _, k := range reply.Missing.Logs {
			missing[store.Key{Job: k.Job, Attempt: k.Attempt}] = true
		}
		before = reply.Missing.NextBefore
		if before == 0 {
			return missing
		}
	}
}

// listOwnMissingLogs returns a page of the complete logs that the state lists for this node, and that are not here.
// It returns nil while the node's state may be far behind the leader's.
func (s *Service) listOwnMissingLogs(before fsm.JobID) *pb.MissingLogs {
	if !s.Store.Node().Status().Ready {
		return nil
	}
	st := s.Store.Copy(nil)
	page := &pb.MissingLogs{}
	isListed := func(log *pb.LogInfo) bool { return slices.Contains(log.Holders, string(s.Self)) }
	var jobs []*fsm.Job
	var listed []completeLog
	for {
		jobs, before = st.Jobs(fsm.Filter{Before: before, Limit: scanPage})
		listed = listed[:0]
		for _, j := range jobs {
			listed = appendCompleteLogs(listed, j, isListed)
		}
		for _, l := range listed {
			if !s.hasWholeLog(l.key, l.log) {
				page.Logs = append(page.Logs, &pb.LogKey{Job: l.key.Job, Attempt: l.key.Attempt})
			}
		}
		if before == 0 || len(page.Logs) >= missingPage {
			page.NextBefore = uint64(before)
			return page
		}
	}
}
