package files

import (
	"context"
	"errors"
	"iter"
	"slices"
	"sync"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/protocol/timelimit"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
)

// missingPage is roughly how many pieces one reply lists.
const missingPage = 50_000

// isKeptOnNodes reports whether every node should have a bundle.
func isKeptOnNodes(b *fsm.Bundle) bool { return b.Committed && !b.InBucket }

// MissingPieces tells another node which pieces this one lacks.
func (s *Service) MissingPieces(ctx context.Context, req *pb.MissingPiecesRequest) (*pb.MissingPiecesReply, error) {
	if err := s.awaitIndex(ctx, req.MinIndex); err != nil {
		return nil, err
	}
	reply := &pb.MissingPiecesReply{}
	listed := 0
	add := func(b *fsm.Bundle, missing []uint32) {
		listed += len(missing)
		if len(missing) > 0 {
			reply.Bundles = append(reply.Bundles, &pb.MissingPieces{Bundle: b.Id, Pieces: missing})
		}
	}
	if req.Bundle != "" {
		b, err := s.awaitBundle(ctx, req.Bundle, func(*fsm.State, *fsm.Bundle) error { return nil })
		if err != nil {
			return nil, err
		}
		missing, err := s.findMissingHere(ctx, b)
		add(b, missing)
		return reply, err
	}
	stored, err := s.disk.listFiles(ctx) // files may have vanished since they were last looked for
	if errors.Is(err, errDiskHangs) {
		return nil, s.diskRefusal(err)
	}
	for b := range s.Store.Copy(nil).Bundles(req.After) {
		if !isKeptOnNodes(b) {
			continue
		}
		if len(stored[b.Id]) < len(b.Manifest.Pieces) {
			s.disk.forgetBundle(b.Id)
		}
		missing, err := s.disk.recallMissing(ctx, b)
		if err != nil {
			return nil, s.diskRefusal(errDiskHangs) // the disk hangs, or is too slow for the caller's deadline
		}
		add(b, missing)
		if listed >= missingPage {
			reply.NextAfter = b.Id
			break
		}
	}
	return reply, nil
}

// findMissingHere returns the pieces that are not on this node's disk, or not in its bucket.
func (s *Service) findMissingHere(ctx context.Context, b *fsm.Bundle) ([]uint32, error) {
	if !b.InBucket {
		if isStoredSource(b) && b.Stored <= recheckBytes {
			s.disk.markForVerification(b)
		}
		missing, err := s.disk.findMissing(ctx, b)
		if err != nil {
			return nil, s.diskRefusal(errDiskHangs) // the disk hangs, or is too slow for the caller's deadline
		}
		return missing, nil
	}
	stored, err := s.findObjects(ctx, b)
	return stored.findMissing(b), err
}

func (s *Service) findObjects(ctx context.Context, b *fsm.Bundle) (objectSizes, error) {
	if err := s.checkBucket(b); err != nil {
		return nil, err
	}
	stored, err := s.bucket.findObjects(ctx, b)
	return stored, s.reportBucketError(ctx, err)
}

// answer says which pieces a member lacks.
type answer struct {
	member  raftnode.Member
	missing map[string][]uint32 // the sorted numbers of the missing pieces, by bundle id
	err     error
}

func (a answer) has(p pieceID) bool {
	_, lacks := slices.BinarySearch(a.missing[p.bundle.Id], p.number)
	return a.err == nil && !lacks
}

// askMembers asks the members concurrently, and yields their answers as they arrive. This node may
// be one of them.
func (s *Service) askMembers(ctx context.Context, members []raftnode.Member, req *pb.MissingPiecesRequest) iter.Seq[answer] {
	return func(yield func(answer) bool) {
		var asking sync.WaitGroup
		defer asking.Wait()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		answers := make(chan answer, len(members))
		for _, m := range members {
			asking.Go(func() { answers <- s.askMember(ctx, m, req) })
		}
		for range members {
			if !yield(<-answers) {
				return
			}
		}
	}
}

func (s *Service) askMember(ctx context.Context, m raftnode.Member, req *pb.MissingPiecesRequest) answer {
	a := answer{member: m, missing: map[string][]uint32{}}
	for after := ""; ; {
		var page *pb.MissingPiecesReply
		page, a.err = s.askForPage(ctx, m.ID, &pb.MissingPiecesRequest{Bundle: req.Bundle, MinIndex: req.MinIndex, After: after})
		for _, b := range page.GetBundles() {
			a.missing[b.Bundle] = b.Pieces
		}
		after = page.GetNextAfter()
		if a.err != nil || after == "" {
			return a
		}
	}
}

func (s *Service) askForPage(ctx context.Context, id raftnode.NodeID, req *pb.MissingPiecesRequest) (*pb.MissingPiecesReply, error) {
	ctx, cancel := context.WithTimeout(ctx, timelimit.FileQuery.At(s.RoundTrip))
	defer cancel()
	if id == s.node.ID() {
		return s.MissingPieces(ctx, req)
	}
	conn, err := s.Peers.Conn(string(id))
	if err != nil {
		return nil, err
	}
	return pb.NewNodeServiceClient(conn).MissingPieces(ctx, req)
}

// survey has the answers of some members about all bundles that this node knew when it asked.
type survey []answer

func (s *Service) surveyMembers(ctx context.Context, members []raftnode.Member) survey {
	return slices.Collect(s.askMembers(ctx, members, &pb.MissingPiecesRequest{MinIndex: s.node.Status().Applied}))
}

// holders returns the members that have a piece.
func (s survey) holders(p pieceID) (ids []raftnode.NodeID) {
	for _, a := range s {
		if a.has(p) {
			ids = append(ids, a.member.ID)
		}
	}
	return ids
}

// silentNames returns the members that did not answer.
func (s survey) silentNames() (names []string) {
	for _, a := range s {
		if a.err != nil {
			names = append(names, a.member.Name)
		}
	}
	slices.Sort(names)
	return names
}
