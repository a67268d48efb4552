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

const (
	scanPage  = 500  // jobs looked at in one view of the state
	auditPage = 1000 // logs asked for at a time
)

// sealedLog is one sealed log of the state.
type sealedLog struct {
	key  store.Key
	log  *pb.LogInfo
	over bool // its attempt is
}

// repairLoop repairs sealed logs: it copies those whose holders left the cluster, and marks those
// that every holder has evicted as expired.
func (t *term) repairLoop(ctx context.Context) error {
	var scanned []string // the members when every log was last looked at
	var audited time.Time
	var cursor fsm.JobID
	for {
		if err := retry.Sleep(ctx, t.every.repair); err != nil {
			return err
		}
		t.prune()
		if now := t.memberIDs(); !slices.Equal(now, scanned) {
			left, err := t.scan(ctx, now)
			if err != nil {
				return err
			}
			if left == 0 {
				scanned = now
			}
		}
		if time.Since(audited) >= t.every.audit {
			audited = time.Now()
			t.repair(ctx, t.oldest(), true)
			var logs []sealedLog
			logs, cursor = t.page(cursor, func(*pb.LogInfo) bool { return true })
			t.repair(ctx, logs, true)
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

// held counts the holders that are members.
func held(log *pb.LogInfo, members []string) (n int) {
	for _, id := range log.Holders {
		if _, ok := slices.BinarySearch(members, id); ok {
			n++
		}
	}
	return n
}

// scan checks every sealed log and repairs those with too few holders. left is how many could
// not be repaired now.
func (t *term) scan(ctx context.Context, members []string) (left int, err error) {
	quorum := len(members)/2 + 1
	for before := fsm.JobID(0); ; {
		var short []sealedLog
		short, before = t.page(before, func(log *pb.LogInfo) bool { return held(log, members) < quorum })
		left += t.repair(ctx, short, false)
		if before == 0 {
			break
		}
		if err := retry.Sleep(ctx, time.Millisecond); err != nil { // leave time for other work
			return left, err
		}
	}
	if left > 0 {
		t.Logger.Warn("too few nodes hold some sealed logs; trying again", "logs", left)
	}
	return left, ctx.Err()
}

// page returns the wanted sealed logs of the next jobs, newest first, and where to continue, or
// 0 if there are no more.
func (t *term) page(before fsm.JobID, wanted func(*pb.LogInfo) bool) (logs []sealedLog, next fsm.JobID) {
	var jobs []*fsm.Job
	t.Store.View(func(st *fsm.State) {
		jobs, next = st.Jobs(fsm.Filter{Before: before, Limit: scanPage})
	})
	for _, j := range jobs {
		logs = appendSealed(logs, j, wanted)
	}
	return logs, next
}

// oldest returns the sealed logs of the oldest jobs, which are evicted first.
func (t *term) oldest() (logs []sealedLog) {
	var jobs []*fsm.Job
	t.Store.View(func(st *fsm.State) {
		for j := range st.AllJobs() {
			if jobs = append(jobs, j); len(jobs) == auditPage {
				return
			}
		}
	})
	for _, j := range jobs {
		logs = appendSealed(logs, j, func(*pb.LogInfo) bool { return true })
	}
	return logs
}

func appendSealed(logs []sealedLog, j *fsm.Job, wanted func(*pb.LogInfo) bool) []sealedLog {
	for i := range j.Attempts {
		a := &j.Attempts[i]
		if a.Log != nil && !a.Log.Expired && wanted(a.Log) {
			logs = append(logs, sealedLog{key: keyOf(j.ID, a.No), log: a.Log, over: a.Outcome != nil})
		}
	}
	return logs
}

// copies says which of the members that answered have a sealed log.
type copies struct {
	have    []raftnode.NodeID
	evicted bool // a member removed it to stay within its log budget
	all     bool // every member answered
}

// repair asks the members which of some sealed logs they have. It copies a log that too few
// members have, unless they removed it to stay within their log budget; only in an audit can a listed
// holder lack a log for that reason. A log that no member has is marked as expired.
func (t *term) repair(ctx context.Context, logs []sealedLog, audit bool) (left int) {
	for some := range slices.Chunk(logs, auditPage) {
		others, quorum := t.others()
		keys := make([]store.Key, len(some))
		for i, l := range some {
			keys[i] = l.key
		}
		found := t.ask(ctx, others, keys)
		nonvoters, askNonvoters := t.nonvoters(ctx, others, keys)
		var short []shortage
		lost := 0
		for i, l := range some {
			c := t.copiesOf(l, i, others, found)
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
				if t.expire(l) && !c.evicted {
					lost++
				}
			case len(c.have) == 0, audit && !c.all:
				left++
			case audit && (len(c.have) >= quorum || c.evicted):
			default:
				short = append(short, shortage{l, c.have, len(c.have) >= quorum})
			}
		}
		if lost > 0 {
			t.Logger.Error("build logs are lost: no member has them, and none removed them to stay within its log budget", "logs", lost)
		}
		left += t.recopy(ctx, short)
	}
	return left
}

func (t *term) copiesOf(l sealedLog, i int, others []raftnode.NodeID, found statuses) copies {
	c := copies{all: len(found) == len(others) && !t.stranded.has(l.key), evicted: t.stat(l.key).Expired}
	if t.whole(l.key, l.log) {
		c.have = append(c.have, t.Self)
	}
	for id, answers := range found {
		a := answers[i]
		c.evicted = c.evicted || a.Expired
		c.all = c.all && a.Error != strandedError
		if a.Sealed && a.Stored == l.log.Bytes {
			c.have = append(c.have, id)
		}
	}
	slices.SortFunc(c.have, func(a, b raftnode.NodeID) int { return cmp.Compare(a, b) })
	return c
}

// expire records in the cluster that nobody has a log any more. It returns false if the attempt
// still runs.
func (t *term) expire(l sealedLog) bool {
	if !l.over {
		return false
	}
	t.metrics.expired.Inc()
	t.Store.ProposeAsync(&pb.Command{Op: &pb.Command_ExpireLog{ExpireLog: &pb.ExpireLog{
		Job: l.key.Job, Attempt: l.key.Attempt,
	}}}, func(fsm.Result, error) {}) // if this fails, the next audit tries again
	return true
}

// prune removes flows that will never be sealed: those opened for a reader, and logs that the
// cluster has settled.
func (t *term) prune() {
	t.mu.Lock()
	var idle []*flow
	for _, f := range t.flows {
		if f.ship == nil && f.settled == nil && f.stage == growing {
			idle = append(idle, f)
		}
	}
	t.mu.Unlock()
	for _, f := range idle {
		a, log := t.sealedLog(f.key)
		t.mu.Lock()
		if f.ship == nil && (a == nil || log != nil || (f.holder == nil && a.Outcome != nil)) {
			t.close(f, nil)
		}
		t.mu.Unlock()
	}
}
