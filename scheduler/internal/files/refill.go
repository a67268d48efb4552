package files

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/raftnode"
)

const (
	refillAtOnce      = 4
	refillRound       = 10 * time.Second
	minRefillInterval = 100 * time.Millisecond
	maxRefillInterval = 3 * time.Second
	// refillTries is the number of rounds without progress after which this node stops waiting for
	// nodes that do not answer or send nothing.
	refillTries = 5
)

// Run does every node's background work until ctx ends. It copies the pieces that the node lacks,
// verifies the pieces that it has, and deletes pieces that the replicated state does not list.
// Cancel ctx only after the node has stopped serving.
func (s *Service) Run(ctx context.Context) error {
	defer s.awaitStragglers()
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return s.disk.watch(ctx) })
	g.Go(func() error {
		for st := s.node.Status(); !st.Ready || st.Applied < st.Commit; st = s.node.Status() {
			if err := retry.Sleep(ctx, minRefillInterval/2); err != nil {
				return err
			}
		}
		g.Go(func() error { return s.sweepDisk(ctx) })
		g.Go(func() error { return s.scrubDisk(ctx) })
		g.Go(func() error { return s.recheckObjects(ctx) })
		g.Go(func() error { return s.watchBucketAccess(ctx) })
		return s.refillDisk(ctx)
	})
	return g.Wait()
}

// awaitStragglers waits up to stragglerTimeout for the background copies that are still running,
// and then cancels them.
func (s *Service) awaitStragglers() {
	defer s.stopBackground()
	defer time.AfterFunc(stragglerTimeout, s.stopBackground).Stop()
	s.stragglers.Wait()
}

// gap is a piece that this node lacks and that other nodes have.
type gap struct {
	pieceID
	holders []raftnode.NodeID
	urgency int
}

// The urgencies of gaps, in the order in which they are filled.
const (
	scarceGap = iota // a piece of artifacts or a source that fewer than a majority of the other nodes have
	plainGap
	cacheGap
)

// refillDisk copies the pieces that this node lacks, in rounds.
func (s *Service) refillDisk(ctx context.Context) error {
	backoff := retry.Backoff{Min: minRefillInterval, Max: maxRefillInterval}
	for fruitless := 0; ; {
		gaps, found := s.findGaps(ctx)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		// Wait several rounds for a node that does not answer. It may not be down, and the operator
		// may replace it as soon as this node is ready. Never stop waiting for scarce pieces if the
		// cause is this node's own full disk.
		mayGiveUp := func() bool { return found.scarce == 0 || s.disk.recentFailure() == nil }
		found.isSettled = found.scarce+found.away == 0 || (fruitless >= refillTries && mayGiveUp())
		found.isStuck = len(gaps) > 0 && fruitless >= refillTries
		s.noteShortfall(found)
		switch {
		case s.fillGaps(ctx, gaps) > 0:
			fruitless = 0
			backoff.Reset()
		case len(gaps)+found.away > 0:
			fruitless++
		default:
			fruitless = 0
		}
		if err := retry.Sleep(ctx, backoff.Next()); err != nil {
			return err
		}
	}
}

// findLacking returns, for each bundle, the pieces that are not on this node's disk, and adds the
// bundles to the totals in found. hasAnswered is false if the disk could not be read, in which case
// it may have these pieces after all.
func (s *Service) findLacking(ctx context.Context, st *fsm.State, found *shortfall) (lacking map[*fsm.Bundle][]uint32, hasAnswered bool) {
	lacking = map[*fsm.Bundle][]uint32{}
	hasAnswered = true
	former := s.formerClusters(s.disk.listClusters(ctx))
	for b := range st.Bundles("") {
		if b.Kind != cacheKind && b.InBucket && b.Committed && s.bucket == nil {
			found.inBucket++
			found.awaited[b.Id] = "it is in a bucket, but node " + s.Name + " has no --files-bucket; " + sameBucketAdvice
		}
		if !isKeptOnNodes(b) || b.Replaced {
			continue
		}
		missing, err := s.disk.recallMissing(ctx, b)
		hasAnswered = hasAnswered && err == nil
		missing = slices.DeleteFunc(missing, func(i uint32) bool { return s.disk.adoptPiece(ctx, pieceID{b, i}, former) })
		if len(missing) > 0 {
			lacking[b] = missing
		}
	}
	return lacking, hasAnswered
}

// findGaps returns the pieces that this node can copy, the most urgent first, and counts what it lacks.
func (s *Service) findGaps(ctx context.Context) (gaps []gap, found shortfall) {
	st := s.Store.Copy(nil)
	wasLost := s.health.currentShortfall().lost
	found = shortfall{lost: map[string]bool{}, awaited: map[string]string{}, lostCaches: map[string]bool{}}
	found.unevictable = st.UnevictableStorage()
	lacking, hasAnswered := s.findLacking(ctx, st, &found)
	if len(lacking) == 0 {
		return nil, found
	}
	answers := s.surveyMembers(ctx, s.otherMembers())
	found.silent = answers.silentNames()
	if !hasAnswered {
		found.silent = append(found.silent, s.Name)
	}
	_, majority := s.voters()
	for b, missing := range lacking {
		fewest := len(answers)
		for _, i := range missing {
			g := gap{pieceID: pieceID{b, i}, holders: answers.holders(pieceID{b, i}), urgency: plainGap}
			fewest = min(fewest, len(g.holders))
			if b.Kind == cacheKind {
				g.urgency = cacheGap
			} else if len(g.holders) < majority {
				g.urgency = scarceGap
			}
			if len(g.holders) > 0 {
				gaps = append(gaps, g)
			}
			if len(g.holders) > 0 && b.Kind != cacheKind && s.Store.Now()-b.CreatedMs > maxRefillInterval.Milliseconds() {
				found.behindBytes += g.record().StoredBytes
			}
		}
		if b.Kind != cacheKind {
			found.countBundle(b, fewest, majority, wasLost[b.Id], explainReturn(st, b, s.Store.Now()))
		} else if fewest == 0 && len(found.silent) == 0 {
			found.lostCaches[b.Id] = true
		}
	}
	slices.SortStableFunc(gaps, func(a, b gap) int { return cmp.Compare(a.urgency, b.urgency) })
	return gaps, found
}

// fillGaps copies pieces from other nodes for at most one refillRound, and returns the number of
// pieces copied.
func (s *Service) fillGaps(ctx context.Context, gaps []gap) int64 {
	var copied atomic.Int64
	var copies errgroup.Group
	copies.SetLimit(refillAtOnce)
	until := time.Now().Add(refillRound)
	for _, g := range gaps {
		copies.Go(func() error {
			if s.fillGap(ctx, g) {
				copied.Add(1)
			}
			return nil
		})
		if s.RefillLimit.Wait(ctx, int64(g.record().StoredBytes)) != nil || time.Now().After(until) {
			break
		}
	}
	_ = copies.Wait() // the goroutines always return nil
	return copied.Load()
}

func (s *Service) fillGap(ctx context.Context, g gap) bool {
	rand.Shuffle(len(g.holders), func(i, j int) { g.holders[i], g.holders[j] = g.holders[j], g.holders[i] })
	return s.fetchToDisk(ctx, g.pieceID, g.holders) == nil
}
