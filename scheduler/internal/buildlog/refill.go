package buildlog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
)

const (
	refillAtOnce = 4
	// A batch of up to refillLogs logs or refillBytes bytes shares one sync, because Raft may use
	// the same disk.
	refillLogs  = 500
	refillBytes = 32 << 20

	refillTries    = 5    // failed tries before a node or a log counts as away
	refillPage     = 4000 // logs asked for at a time
	refillPause    = 200 * time.Millisecond
	maxRefillPause = 5 * time.Second // longest pause between two rounds
)

// Missing counts the build logs that a node should have and still lacks.
type Missing struct {
	Counted bool // the counts are final: every node has answered, or counts as away
	Logs    int  // logs that other nodes have, and that are being copied
	Away    int  // logs that may be only on nodes that do not answer
}

// shortfall guards the current Missing.
type shortfall struct {
	mu  sync.Mutex
	now Missing // the result of the latest round, less the logs that were copied since
}

func (s *shortfall) set(now Missing) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.now = now
}

func (s *shortfall) subtractCopied(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.now.Logs = max(0, s.now.Logs-n)
}

// Missing returns how many build logs this node still lacks.
func (s *Service) Missing() Missing {
	s.lacks.mu.Lock()
	defer s.lacks.mu.Unlock()
	return s.lacks.now
}

// Incomplete says why this node does not have all the build logs that it should have; it
// returns "" if it has them. Until then another node's disk may hold the only copy.
func (s *Service) Incomplete() string {
	switch m := s.Missing(); {
	case !m.Counted:
		return "finding out which build logs this node lacks"
	case m.Logs > 0:
		return fmt.Sprintf("copying build logs that too few other nodes have (%d left): "+
			"do not replace another node until this one is ready", m.Logs)
	}
	return ""
}

// Away returns a warning about logs that this node lacks and no other node can send, or "".
func (s *Service) Away() string {
	if n := s.Missing().Away; n > 0 {
		return fmt.Sprintf("some build logs (%d) are only on nodes that do not send them: restart these nodes; "+
			"if their disks are gone, remove them while the cluster has a leader", n)
	}
	return ""
}

// gap is a log that this node lacks and that too few other nodes have.
type gap struct {
	key  store.Key
	log  *pb.LogInfo       // nil for an incomplete log, whose existing part is copied
	from []raftnode.NodeID // the nodes that have the whole log, or its longest part
}

// refillMissingLogs copies to this node the logs that it lacks and that fewer than a majority of
// the other nodes have. This is needed on a new node, or on a node that lost its disk. It returns
// when no log is left to copy, which is at once on a node that kept its disk.
func (s *Service) refillMissingLogs(ctx context.Context) error {
	if err := s.awaitCatchUp(ctx); err != nil {
		return err
	}

	// Each round finds the gaps, publishes their count and copies them.
	failures := make(map[store.Key]int)
	silentRounds := 0
	hadAll := false
	wait := refillPause
	began := time.Now()
	first := 0
	for {
		gaps, away, silent := s.findGaps(ctx)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		// Do not treat a peer as down after one missed query. If this node reported ready now, that
		// peer might be replaced next, although it has the only copies of some logs.
		silentRounds++
		if !silent {
			silentRounds = 0
		}
		now := Missing{Counted: !silent || hadAll || silentRounds >= refillTries, Logs: len(gaps), Away: away}
		for _, g := range gaps {
			if failures[g.key] >= refillTries {
				now.Logs--
				now.Away++
			}
		}
		s.lacks.set(now)
		switch {
		case first == 0 && len(gaps) > 0:
			first = len(gaps)
			s.Logger.Warn("copying build logs that this node lacks: do not replace another node until this one is ready", "logs", first)
		case len(gaps) == 0 && away == 0 && now.Counted:
			if first > 0 {
				s.Logger.Info("this node has all its build logs again", "logs", first, "took", time.Since(began).Round(time.Millisecond))
			}
			return nil
		}
		copied := s.copyHere(ctx, gaps, failures)
		if copied > 0 {
			wait = refillPause
		}

		// After a round that heard every node and filled every gap, a silent node no longer makes the counts
		// uncertain.
		hadAll = hadAll || (!silent && copied == len(gaps))
		if err := retry.Sleep(ctx, wait); err != nil {
			return err
		}
		wait = min(2*wait, maxRefillPause)
	}
}

// awaitCatchUp returns once this node has applied what the cluster has committed.
func (s *Service) awaitCatchUp(ctx context.Context) error {
	for {
		if st := s.Store.Node().Status(); st.Ready && st.Applied >= st.Commit {
			return nil
		}
		if err := retry.Sleep(ctx, refillPause/4); err != nil {
			return err
		}
	}
}

// findGaps finds the logs that this node lacks, and which nodes have them. away counts the logs
// that only nodes that do not answer may have. A log that no node has is not a gap. silent
// reports that the result depends on a node that did not answer.
func (s *Service) findGaps(ctx context.Context) (found []gap, away int, silent bool) {
	others, quorum := s.otherVoters()
	for some := range slices.Chunk(s.listMissingLogs(others, quorum), refillPage) {
		keys := make([]store.Key, len(some))
		for i, g := range some {
			keys[i] = g.key
		}
		answers := s.queryLogStatuses(ctx, others, keys)
		nonvoters, askNonvoters := s.otherNonvoters(ctx, others, keys)
		for i, g := range some {
			g.from = findSources(g.log, s.statLog(g.key).Size, i, answers)
			if len(g.from) >= quorum {
				continue
			}
			if len(g.from) == 0 && g.log != nil {
				g.from = findSources(g.log, 0, i, askNonvoters())
				silent = silent || (len(g.from) == 0 && len(askNonvoters()) < len(nonvoters))
			}
			if len(g.from) == 0 || g.log == nil { // any node may have more of an incomplete log
				silent = silent || len(answers) < len(others)
			}
			switch {
			case len(g.from) > 0:
				found = append(found, g)
			case g.log != nil && len(answers) < len(others):
				away++
			}
		}
	}
	return found, away, silent
}

// listMissingLogs lists, oldest first, the logs that this node lacks or has only in part and for which
// the state lists too few other holders. The state lists no holders of incomplete logs.
func (s *Service) listMissingLogs(others []raftnode.NodeID, quorum int) (all []gap) {
	members := make([]string, len(others))
	for i, id := range others {
		members[i] = string(id)
	}
	for j := range s.Store.Copy(nil).AllJobs() {
		for i := range j.Attempts {
			a := &j.Attempts[i]
			if a.Outcome == nil && a.Log == nil {
				continue // a running build's worker has all of its log
			}
			hasEnoughCopies := a.Log != nil && countHolders(a.Log, members) >= quorum
			if a.Log.GetExpired() || hasEnoughCopies {
				continue
			}
			k := keyOf(j.ID, a.No)
			if info := s.statLog(k); !info.Expired && (!info.Complete || info.Damaged) {
				all = append(all, gap{key: k, log: a.Log})
			}
		}
	}
	return all
}

// findSources returns the nodes that have all of a complete log. For an incomplete log it returns those
// that have the most of it, if that is more than this node has.
func findSources(log *pb.LogInfo, here int64, i int, answers statuses) (from []raftnode.NodeID) {
	longest := here + 1
	for id, logs := range answers {
		switch a := logs[i]; {
		case a.Error != "" || a.Expired:
		case log != nil && a.Sealed && a.Stored == log.Bytes:
			from = append(from, id)
		case log == nil && a.Stored >= longest:
			if a.Stored > longest {
				from = nil
				longest = a.Stored
			}
			from = append(from, id)
		}
	}
	slices.Sort(from)
	return from
}

// nextBatchSize returns how many of the next logs share a sync.
func nextBatchSize(gaps []gap) (n int) {
	for bytes := int64(0); n < len(gaps) && n < refillLogs && bytes < refillBytes; n++ {
		bytes += gaps[n].log.GetBytes()
	}
	return n
}

// copyHere copies logs to this node's disk and returns how many it copied.
func (s *Service) copyHere(ctx context.Context, gaps []gap, failures map[store.Key]int) (done int) {
	for len(gaps) > 0 && ctx.Err() == nil {
		n := nextBatchSize(gaps)
		errs := s.copyBatch(ctx, gaps[:n])
		copied := 0
		for i, err := range errs {
			key := gaps[i].key
			switch {
			case err == nil:
				copied++
			case errors.Is(err, store.ErrFull), ctx.Err() != nil:
			default:
				failures[key]++
				if failures[key] == 1 {
					s.Logger.Warn("cannot copy a build log to this node; trying again", "job", key.Job, "attempt", key.Attempt, "error", err)
				}
			}
		}
		s.lacks.subtractCopied(copied)
		s.metrics.refilled.Add(float64(copied))
		done += copied
		gaps = gaps[n:]
	}
	return done
}

// copyBatch copies logs and waits until they are on disk. It returns one error for each log.
func (s *Service) copyBatch(ctx context.Context, gaps []gap) (errs []error) {
	errs = make([]error, len(gaps))
	var g errgroup.Group
	g.SetLimit(refillAtOnce)
	for i, gap := range gaps {
		g.Go(func() error { errs[i] = s.copyOne(ctx, gap); return nil })
		if s.RefillLimit.Wait(ctx, gap.log.GetBytes()) != nil {
			break
		}
	}
	_ = g.Wait() // the errors are in errs
	if err := cmp.Or(context.Cause(ctx), s.Disk.Sync(ctx)); err != nil {
		for i := range errs {
			errs[i] = cmp.Or(errs[i], err)
		}
	}
	return errs
}

func (s *Service) copyOne(ctx context.Context, g gap) error {
	from := s.readLayout().ownZoneFirst(g.from)
	if g.log != nil {
		return s.fetchCompleteLog(ctx, g.key, g.log, from)
	}
	_, err := s.fetchLog(ctx, g.key, from[0])
	return err
}
