package files

import (
	"cmp"
	"context"
	"crypto/sha256"
	"slices"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/donor"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

const (
	// maxDonorAge ends the borrowing from a donor, so that a deleted file does not stay in the cluster for ever.
	maxDonorAge = 7 * 24 * time.Hour
	// maxCandidates is how many of a client's most recently used donors are searched.
	maxCandidates = 2000
	// smallDonorBytes is the size up to which a donor is used even if most of it is not needed.
	smallDonorBytes = 1 << 20
	// indexWait is how long a call waits for the index. Clients repeat a call after two seconds.
	indexWait = 750 * time.Millisecond
)

// FindChunks chooses donors from which a new upload can borrow. The caller must renew them with
// BeginUpload, which also checks that they are still durable.
func (s *Service) FindChunks(ctx context.Context, req *pb.FindChunksRequest) (*pb.FindChunksReply, error) {
	client, err := callerOf(ctx, nil).sourceOwner(req.Pool, req.Client)
	if err != nil {
		return nil, err
	}
	if len(req.Digests) > bundle.MaxPieces || slices.ContainsFunc(req.Digests, func(d []byte) bool { return len(d) != sha256.Size }) {
		return nil, refusal(reason.Invalid, "find chunks: want at most %d SHA-256 digests", bundle.MaxPieces)
	}
	donors := s.listDonors(req.Pool, client)
	if unindexed := s.chunks.listUnindexed(donors); len(unindexed) > 0 {
		select {
		case <-s.startIndexing(unindexed):
		case <-time.After(indexWait):
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
	isIncomplete := len(s.chunks.listUnindexed(donors)) > 0
	return &pb.FindChunksReply{Donors: chooseDonors(s.matchDonors(donors, req.Digests)), Incomplete: isIncomplete}, nil
}

// listDonors returns the donors that a client may borrow from, the most recently used first.
func (s *Service) listDonors(pool, client string) (donors []*fsm.Bundle) {
	oldest := s.Store.Now() - maxDonorAge.Milliseconds()
	isLost := s.lostBundles()
	for b := range s.Store.Copy(nil).Sources(pool, client) {
		isReadable := b.Committed && !isLost[b.Id] && b.InBucket == (s.bucket != nil)
		if isReadable && b.CreatedMs > oldest && donor.IsDonor(b.Manifest) {
			donors = append(donors, b)
		}
	}
	slices.SortStableFunc(donors, func(a, b *fsm.Bundle) int { return cmp.Compare(b.UsedMs, a.UsedMs) })
	return donors[:min(len(donors), maxCandidates)]
}

// candidate is a donor that has some of the wanted chunks.
type candidate struct {
	*fsm.Bundle
	matches []chunkMatch
}

type chunkMatch struct{ wanted, piece, offset, length uint32 }

func (s *Service) matchDonors(donors []*fsm.Bundle, digests [][]byte) (candidates []*candidate) {
	wanted := map[[sha256.Size]byte]uint32{} // the first position of each digest
	for i, digest := range slices.Backward(digests) {
		wanted[[sha256.Size]byte(digest)] = uint32(i)
	}
	for _, b := range donors {
		c := &candidate{Bundle: b}
		isMatched := map[uint32]bool{}
		for number := range uint32(len(b.Manifest.Pieces)) {
			chunks, _ := s.chunks.findPiece(pieceID{b, number})
			for _, held := range chunks {
				if i, ok := wanted[held.digest]; ok && !isMatched[i] {
					isMatched[i] = true
					c.matches = append(c.matches, chunkMatch{i, number, held.offset, held.length})
				}
			}
		}
		candidates = append(candidates, c)
	}
	return candidates
}

// measureGain returns how many bytes a donor saves. It returns 0 for a large donor that is two-thirds
// unused: the cluster would keep all of it, and a new worker would download it.
func (c *candidate) measureGain() (bytes int64) {
	for _, m := range c.matches {
		bytes += int64(m.length)
	}
	if c.Stored > smallDonorBytes && c.Stored > 3*bytes {
		return 0
	}
	return bytes
}

// chooseDonors repeatedly takes the donor that has most of what is still missing.
func chooseDonors(candidates []*candidate) (chosen []*pb.Donor) {
	isFound := map[uint32]bool{}
	for range donor.MaxBorrowed {
		var best *candidate
		var bestGain int64
		for _, c := range candidates {
			c.matches = slices.DeleteFunc(c.matches, func(m chunkMatch) bool { return isFound[m.wanted] })
			if gain := c.measureGain(); gain > bestGain {
				best = c
				bestGain = gain
			}
		}
		if best == nil {
			break
		}
		d := &pb.Donor{Manifest: best.Manifest}
		for _, m := range best.matches {
			isFound[m.wanted] = true
			d.Places = append(d.Places, &pb.ChunkPlace{Chunk: m.wanted, Piece: m.piece, Offset: m.offset})
		}
		chosen = append(chosen, d)
	}
	return chosen
}
