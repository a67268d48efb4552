package files

import (
	"context"
	"slices"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/stopcheck"
)

// recountDelay is how long LocateFiles waits before it counts again, so that the remaining copies
// of new bundles can arrive. An upload is acknowledged once a majority has it.
const recountDelay = 200 * time.Millisecond

// LocateFiles asks the members in running which stored files they have.
func (s *Service) LocateFiles(ctx context.Context, running []raftnode.NodeID) (stopcheck.FileCopies, error) {
	st := s.Store.Copy(nil)
	usesBucket := hasFilesInBucket(st)
	if st.NodeStorage().Bundles == 0 {
		return stopcheck.FileCopies{SomeInBucket: usesBucket}, nil
	}
	if err := s.counting.Acquire(ctx, 1); err != nil {
		// Run one count at a time: any capability may ask, and each count reads all records.
		return stopcheck.FileCopies{}, err
	}
	defer s.counting.Release(1)
	bundles := slices.DeleteFunc(slices.Collect(st.Bundles("")), func(b *fsm.Bundle) bool { return !isKeptOnNodes(b) || b.Replaced })
	members := s.node.Members()
	asked := slices.DeleteFunc(slices.Clone(members), func(m raftnode.Member) bool { return !slices.Contains(running, m.ID) })
	answers := s.surveyMembers(ctx, asked)
	lost := s.health.currentShortfall().lost
	if answers.lacksOnlyNewBundles(st) && retry.Sleep(ctx, recountDelay) == nil {
		answers = s.surveyMembers(ctx, asked)
	}
	copies := answers.locateBundles(bundles, members, lost)
	copies.SomeInBucket = usesBucket
	return copies, context.Cause(ctx)
}

// hasFilesInBucket reports whether any artifact or upload is in a bucket.
func hasFilesInBucket(st *fsm.State) bool {
	for b := range st.Bundles("") {
		usesBucket := b.InBucket || b.LeavesBucket
		if usesBucket && b.Committed && b.Kind != cacheKind {
			return true
		}
	}
	return false
}

// lacksOnlyNewBundles reports whether all members have answered, and lack only pieces that are still on their way.
func (s survey) lacksOnlyNewBundles(st *fsm.State) (lacks bool) {
	for _, a := range s {
		if a.err != nil {
			return false
		}
		for id := range a.missing {
			if b, ok := st.Bundle(id); ok && b.Kind != cacheKind {
				if st.Now()-b.UsedMs > stragglerTimeout.Milliseconds() {
					return false
				}
				lacks = true
			}
		}
	}
	return lacks
}

// locateBundles says which members have which bundles. Bundles that are complete on all members
// that answered share one group. It leaves out caches and lost bundles. A bundle is lost if no
// member has one of its pieces, now or when all members last answered.
func (s survey) locateBundles(bundles []*fsm.Bundle, members []raftnode.Member, lost map[string]bool) stopcheck.FileCopies {
	copies := stopcheck.FileCopies{LackingBytes: map[string]int64{}}
	whole := stopcheck.FileGroup{Pieces: make([]stopcheck.Piece, 1)}
	everywhere := &whole.Pieces[0]
	for _, m := range members {
		if s.hasAnswerOf(m.ID) {
			everywhere.Holders = append(everywhere.Holders, string(m.ID))
		} else {
			copies.Silent = append(copies.Silent, string(m.ID))
		}
	}
	for _, b := range bundles {
		pieces := s.locatePieces(b, copies.LackingBytes)
		isNowhere := slices.ContainsFunc(pieces, func(p stopcheck.Piece) bool { return len(p.Holders) == 0 })
		isAlreadyLost := isNowhere && (len(copies.Silent) == 0 || lost[b.Id])
		if b.Kind == cacheKind || isAlreadyLost {
			continue
		}
		copies.LargestBytes = max(copies.LargestBytes, b.Stored)
		if slices.ContainsFunc(pieces, func(p stopcheck.Piece) bool { return len(p.Holders) < len(everywhere.Holders) }) {
			copies.Groups = append(copies.Groups, stopcheck.FileGroup{Count: 1, Pieces: pieces})
		} else {
			whole.Count++
			everywhere.Bytes += b.Stored
		}
	}
	if whole.Count > 0 {
		copies.Groups = append(copies.Groups, whole)
	}
	return copies
}

// locatePieces returns the holders of a bundle's pieces, and adds to lackingBytes what each member could copy from them.
func (s survey) locatePieces(b *fsm.Bundle, lackingBytes map[string]int64) (pieces []stopcheck.Piece) {
	for i, record := range b.Manifest.Pieces {
		p := pieceID{b, uint32(i)}
		holders := convertIDs[string](s.holders(p))
		pieces = append(pieces, stopcheck.Piece{Bytes: record.StoredBytes, Holders: holders})
		for _, a := range s {
			if a.err == nil && !a.has(p) && len(holders) > 0 {
				lackingBytes[string(a.member.ID)] += record.StoredBytes
			}
		}
	}
	return pieces
}

func (s survey) hasAnswerOf(id raftnode.NodeID) bool {
	return slices.ContainsFunc(s, func(a answer) bool { return a.member.ID == id && a.err == nil })
}
