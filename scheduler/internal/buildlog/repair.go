package buildlog

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
)

// The leader keeps each complete log on a majority of the voters in two ways. A scan runs when the voters have
// changed, and checks the logs for which the state lists too few holders. An audit runs regularly, and checks
// the oldest logs and one page of the others, whatever the state lists. It finds the logs that a holder has
// lost, or has evicted to stay within its log budget.

const (
	scanPage  = 500  // jobs looked at in one view of the state
	auditPage = 1000 // logs in one LogStatus query
)

// completeLog is a log that the state records as complete.
type completeLog struct {
	key  store.Key
	log  *pb.LogInfo
	over bool // its attempt has ended
}

// repairLoop repairs complete logs. It copies a log whose holders left the cluster, and marks a log
// as expired once every holder has evicted it.
func (t *term) repairLoop(ctx context.Context) error {
	var scanned []string // the voters at the last full scan that left nothing to repair
	var audited time.Time
	var cursor fsm.JobID
	for {
		if err := retry.Sleep(ctx, t.intervals.repair); err != nil {
			return err
		}
		t.pruneFlows()
		if now := t.memberIDs(); !slices.Equal(now, scanned) {
			left, err := t.scanLogs(ctx, now)
			if err != nil {
				return err
			}
			if left == 0 {
				scanned = now
			}
		}
		if time.Since(audited) >= t.intervals.audit {
			audited = time.Now()
			t.repairLogs(ctx, t.oldestLogs(), true)
			var logs []completeLog
			logs, cursor = t.nextLogPage(cursor, func(*pb.LogInfo) bool { return true })
			t.repairLogs(ctx, logs, true)
		}
	}
}

// memberIDs returns the sorted ids of the voters, to compare holders with.
func (t *term) memberIDs() (ids []string) {
	for _, m := range t.Peers.Members() {
		if m.Voter {
			ids = append(ids, string(m.ID))
		}
	}
	slices.Sort(ids)
	return ids
}

// countHolders counts the holders that are members.
func countHolders(log *pb.LogInfo, members []string) (n int) {
	for _, id := range log.Holders {
		if _, ok := slices.BinarySearch(members, id); ok {
			n++
		}
	}
	return n
}

// scanLogs checks every complete log and repairs those with too few holders. left is how many could
// not be repaired now.
func (t *term) scanLogs(ctx context.Context, members []string) (left int, err error) {
	quorum := len(members)/2 + 1
	for before := fsm.JobID(0); ; {
		var short []completeLog
		short, before = t.nextLogPage(before, func(log *pb.LogInfo) bool { return countHolders(log, members) < quorum })
		left += t.repairLogs(ctx, short, false)
		if before == 0 {
			break
		}
		if err := retry.Sleep(ctx, time.Millisecond); err != nil { // leave time for other work
			return left, err
		}
	}
	if left > 0 {
		t.Logger.Warn("too few nodes hold some complete logs; trying again", "logs", left)
	}
	return left, ctx.Err()
}

// nextLogPage returns the wanted complete logs of the next jobs, newest first, and where to continue, or
// 0 if there are no more.
func (t *term) nextLogPage(before fsm.JobID, wanted func(*pb.LogInfo) bool) (logs []completeLog, next fsm.JobID) {
	var jobs []*fsm.Job
	t.Store.View(func(st *fsm.State) {
		jobs, next = st.Jobs(fsm.Filter{Before: before, Limit: scanPage})
	})
	for _, j := range jobs {
		logs = appendCompleteLogs(logs, j, wanted)
	}
	return logs, next
}

// oldestLogs returns the complete logs of the oldest jobs, which are evicted first.
func (t *term) oldestLogs() (logs []completeLog) {
	var jobs []*fsm.Job
	t.Store.View(func(st *fsm.State) {
		for j := range st.AllJobs() {
			jobs = append(jobs, j)
			if len(jobs) == auditPage {
				return
			}
		}
	})
	for _, j := range jobs {
		logs = appendCompleteLogs(logs, j, func(*pb.LogInfo) bool { return true })
	}
	return logs
}

func appendCompleteLogs(logs []completeLog, j *fsm.Job, wanted func(*pb.LogInfo) bool) []completeLog {
	for i := range j.Attempts {
		a := &j.Attempts[i]
		if a.Log != nil && !a.Log.Expired && wanted(a.Log) {
			logs = append(logs, completeLog{key: keyOf(j.ID, a.No), log: a.Log, over: a.Outcome != nil})
		}
	}
	return logs
}

// copies describes which of the members that answered hold a given complete log.
type copies struct {
	have    []raftnode.NodeID
	evicted bool // a member removed it to stay within its log budget
	noRoom  bool // such a member would remove it again
	all     bool // every member answered
}

// repairLogs asks the members which of some complete logs they have. It copies a log that too few
// members have, unless they removed it to stay within their log budget and still have no room; only in an audit can a listed
// holder lack a log for that reason. A log that no member has is marked as expired.
func (t *term) repairLogs(ctx context.Context, logs []completeLog, audit bool) (left int) {
	for some := range slices.Chunk(logs, auditPage) {
		others, quorum := t.otherVoters()
		keys := make([]store.Key, len(some))
		for i, l := range some {
			keys[i] = l.key
		}
		found := t.queryLogStatuses(ctx, others, keys)
		nonvoters, askNonvoters := t.otherNonvoters(ctx, others, keys)
		var short []shortage
		lost := 0
		for i, l := range some {
			c := t.copiesOf(l, i, others, found)

			// A former voter may have the only copy.
			if len(c.have) == 0 && !c.evicted {
				former := t.copiesOf(l, i, nonvoters, askNonvoters())
				if len(former.have) > 0 {
					short = append(short, shortage{l, former.have, false})
					continue
				}
				c.all = c.all && former.all
			}
			switch {
			case len(c.have) == 0 && c.all:
				if t.expireLog(l) && !c.evicted {
					lost++
				}
			case len(c.have) == 0, audit && !c.all:
				left++
			case audit && (len(c.have) >= quorum || c.noRoom):
			default:
				short = append(short, shortage{l, c.have, len(c.have) >= quorum})
			}
		}
		if lost > 0 {
			t.Logger.Error("build logs are lost: no member has them, and none removed them to stay within its log budget", "logs", lost)
		}
		left += t.recopyLogs(ctx, short)
	}
	return left
}

// copiesOf returns which of this node and the others hold a log. i is the log's index in each answer of found.
// A node whose copy is still quarantined after a restore counts as not having answered.
func (t *term) copiesOf(l completeLog, i int, others []raftnode.NodeID, found statuses) copies {
	c := copies{all: len(found) == len(others) && !t.stranded.has(l.key), evicted: t.statLog(l.key).Expired}
	c.noRoom = c.evicted && t.spareBytes() <= l.log.Bytes
	if t.hasWholeLog(l.key, l.log) {
		c.have = append(c.have, t.Self)
	}
	for id, answers := range found {
		a := answers[i]
		c.evicted = c.evicted || a.Expired
		c.noRoom = c.noRoom || hasNoRoomFor(l.log, a)
		c.all = c.all && a.Error != strandedError
		if a.Sealed && a.Stored == l.log.Bytes {
			c.have = append(c.have, id)
		}
	}
	slices.SortFunc(c.have, func(a, b raftnode.NodeID) int { return cmp.Compare(a, b) })
	return c
}

// expireLog records in the cluster that nobody has a log any more. It returns false if the attempt
// still runs.
func (t *term) expireLog(l completeLog) bool {
	if !l.over {
		return false
	}
	t.metrics.expired.Inc()
	t.Store.ProposeAsync(&pb.Command{Op: &pb.Command_ExpireLog{ExpireLog: &pb.ExpireLog{
		Job: l.key.Job, Attempt: l.key.Attempt,
	}}}, func(fsm.Result, error) {}) // if this fails, the next audit tries again
	return true
}

// pruneFlows removes flows that will never be completed: flows opened only for a reader, and flows
// whose log is already complete or whose attempt is gone.
func (t *term) pruneFlows() {
	t.mu.Lock()
	var idle []*flow
	for _, f := range t.flows {
		if f.ship == nil && f.recopyResult == nil && f.stage == growing {
			idle = append(idle, f)
		}
	}
	t.mu.Unlock()
	for _, f := range idle {
		a, log := t.lookUpLog(f.key)
		t.mu.Lock()
		isAbandoned := a != nil && a.Outcome != nil && f.holder == nil
		isOver := a == nil || log != nil || isAbandoned
		if f.ship == nil && isOver {
			t.closeFlow(f, nil)
		}
		t.mu.Unlock()
	}
}
