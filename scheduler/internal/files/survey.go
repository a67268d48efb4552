package files

import (
	"context"
	"iter"
	"slices"
	"sync"

	"github.com/weirbuild/weir/fsm"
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
	reply, listed := &pb.MissingPiecesReply{}, 0
	add := func(b *fsm.Bundle, missing []uint32) {
		if listed += len(missing); len(missing) > 0 {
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
	for b := range s.Store.Copy(nil).Bundles(req.After) {
		if isKeptOnNodes(b) {
			add(b, s.disk.recallMissing(b))
		}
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
		return s.disk.findMissing(b), nil
	}
	if err := s.checkBucket(b); err != nil {
		return nil, err
	}
	stored, err := s.bucket.listObjects(ctx, b.Id+"/")
	return stored.findMissing(b), s.bucketRefusal(err)
}

// answer says which pieces a member lacks.
type answer struct {
	member  raftnode.Member
	missing map[string][]uint32 // by bundle, sorted
	err     error
}

func (a answer) has(p pieceID) bool {
	_, lacks := slices.BinarySearch(a.missing[p.bundle.Id], p.number)
	return a.err == nil && !lacks
}

// askMembers asks members at once, and yields their answers as they arrive. This node may be one of them.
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
		if after = page.GetNextAfter(); a.err != nil || after == "" {
			return a
		}
	}
}

func (s *Service) askForPage(ctx context.Context, id raftnode.NodeID, req *pb.MissingPiecesRequest) (*pb.MissingPiecesReply, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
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
func (v survey) holders(p pieceID) (ids []raftnode.NodeID) {
	for _, a := range v {
		if a.has(p) {
			ids = append(ids, a.member.ID)
		}
	}
	return ids
}

// silentNames returns the members that did not answer.
func (v survey) silentNames() (names []string) {
	for _, a := range v {
		if a.err != nil {
			names = append(names, a.member.Name)
		}
	}
	slices.Sort(names)
	return names
}

// CountOnlyCopies counts, for each member, the artifacts and sources with a piece that no other running
// node has, and that this member has or may have. Members that the leader does not hear are not asked.
func (s *Service) CountOnlyCopies(ctx context.Context) (map[raftnode.NodeID]int, error) {
	st := s.Store.Copy(nil)
	if st.NodeStorage().Bundles == 0 {
		return nil, nil
	}
	if err := s.counting.Acquire(ctx, 1); err != nil { // any capability may ask, and each count reads all records
		return nil, err
	}
	defer s.counting.Release(1)
	members := s.node.Members()
	answers := s.surveyMembers(ctx, slices.DeleteFunc(slices.Clone(members), func(m raftnode.Member) bool { return m.Health == raftnode.Silent }))
	var away []raftnode.NodeID
	for _, m := range members {
		if !slices.ContainsFunc(answers, func(a answer) bool { return a.member.ID == m.ID && a.err == nil }) {
			away = append(away, m.ID)
		}
	}
	counts := map[raftnode.NodeID]int{}
	for b := range st.Bundles("") {
		if isKeptOnNodes(b) && b.Kind != cacheKind {
			for _, id := range answers.soleHolders(b, away) {
				counts[id]++
			}
		}
	}
	return counts, context.Cause(ctx)
}

// soleHolders returns the members without which a bundle would lack a piece.
func (v survey) soleHolders(b *fsm.Bundle, away []raftnode.NodeID) (ids []raftnode.NodeID) {
	for i := range uint32(len(b.Manifest.Pieces)) {
		switch holders := v.holders(pieceID{b, i}); len(holders) {
		case 0:
			ids = append(ids, away...)
		case 1:
			ids = append(ids, holders...)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// OnlyOn counts the artifacts and sources that would be lost with a member, given by name or id.
func (s *Service) OnlyOn(ctx context.Context, nameOrID string) (int, error) {
	members := s.node.Members()
	i := slices.IndexFunc(members, func(m raftnode.Member) bool { return m.Name == nameOrID || string(m.ID) == nameOrID })
	if i < 0 || len(members) == 1 {
		return 0, nil // the removal itself is refused
	}
	counts, err := s.CountOnlyCopies(ctx)
	return counts[members[i].ID], err
}
