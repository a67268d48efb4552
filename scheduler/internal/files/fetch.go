package files

import (
	"cmp"
	"context"
	"io"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weirbuild/weir/internal/protocol/timelimit"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/raftnode"
)

// source is a node to ask for a piece.
type source struct {
	raftnode.Member
	isInZone bool // the source is in this node's zone
	// the nodes from which the source fetches the piece if it lacks it; nil: it does not fetch
	fetchFrom []raftnode.NodeID
}

// orderSources returns the nodes to ask for a piece, in order, given the members that may have it.
// Nodes at this site come first, then those at other sites, with slow links last. In each zone, the
// node with the lowest id fetches from other zones on behalf of the rest. A node asks only a lower
// id to fetch for it, so nodes never wait for each other in a cycle.
func (l layout) orderSources(holders []raftnode.NodeID, fetches *speeds, now time.Time) []source {
	var near, mates, far, unreliable []source
	for _, m := range l.members {
		src := source{Member: m, isInZone: l.zones.Together(l.self, m.ID)}
		isHolder := slices.Contains(holders, m.ID)
		isUnreliable := m.Health == raftnode.Silent || fetches.of(m.ID).hasFailed(now)
		switch {
		case m.ID == l.self:
		case isHolder && isUnreliable:
			unreliable = append(unreliable, src)
		case isHolder && l.far[m.ID]:
			far = append(far, src)
		case isHolder:
			near = append(near, src)
		case src.isInZone && !isUnreliable:
			mates = append(mates, src)
		}
	}
	asGiven := func(a, b source) int { return cmp.Compare(slices.Index(holders, a.ID), slices.Index(holders, b.ID)) }
	rate := func(src source) float64 { return min(fetches.of(src.ID).rate(now), slowLinkRate) }
	slices.SortFunc(near, asGiven)
	slices.SortFunc(unreliable, asGiven)
	slices.SortFunc(far, func(a, b source) int { return cmp.Or(cmp.Compare(rate(b), rate(a)), asGiven(a, b)) })
	if len(far) > 0 {
		near = l.appointFetcher(append(near, mates...), far)
	}
	return slices.Concat(near, far, unreliable)
}

// appointFetcher picks the node with the lowest id in this zone to fetch from the far sources, and
// moves it to the end of near, so that it is asked last. If that is this node, near is unchanged.
func (l layout) appointFetcher(near, far []source) []source {
	fetcher := source{}
	fetcher.ID = l.self
	for _, src := range near {
		if src.isInZone && src.ID < fetcher.ID {
			fetcher = src
		}
	}
	if fetcher.ID == l.self {
		return near
	}
	for _, src := range far {
		fetcher.fetchFrom = append(fetcher.fetchFrom, src.ID)
	}
	return append(slices.DeleteFunc(near, func(src source) bool { return src.ID == fetcher.ID }), fetcher)
}

// fetchOnRequest fetches a piece from holders, at the request of the node that received the upload.
// Once the fetch has a slot, it continues even if the requesting node stops waiting.
func (s *Service) fetchOnRequest(ctx context.Context, p pieceID, holders []raftnode.NodeID) error {
	release, err := s.fetches.acquire(ctx, "")
	if err != nil {
		return err
	}
	result := make(chan error, 1)
	s.stragglers.Go(func() {
		defer release()
		result <- s.fetchToDisk(s.background, p, holders)
	})
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case err := <-result:
		return err
	}
}

// fetchToDisk fetches a piece and stores it durably on this node, unless another transfer has
// already brought it.
func (s *Service) fetchToDisk(ctx context.Context, p pieceID, holders []raftnode.NodeID) error {
	fetch, err := s.arrivals.beginFetch(ctx, p)
	if err != nil {
		return err
	}
	defer fetch.end()
	if has, _ := s.disk.hasUsablePiece(ctx, p); has { // a disk that hangs fails again below
		return nil
	}
	sp, _ := s.fetchFromHolders(ctx, p, holders, true)
	if sp == nil {
		return cmp.Or(s.diskRefusal(s.disk.recentFailure()),
			refusal(reason.Busy, "node %s cannot fetch %v from the nodes that have it", s.Name, p))
	}
	defer sp.close()
	return sp.keepOnDisk()
}

// fetchAndKeep fetches a piece from other nodes, and also stores it on this node's disk if
// possible.
func (s *Service) fetchAndKeep(ctx context.Context, p pieceID, holders []raftnode.NodeID) (sp *spool, away []string) {
	sp, away = s.fetchFromHolders(ctx, p, holders, false)
	if sp != nil {
		_ = sp.keepOnDisk() // the node's status reports a failure
	}
	return sp, away
}

// fetchFromHolders fetches a piece from the first node that can send it. If none does, it returns
// the names of the nodes that failed to answer and so may still have it.
func (s *Service) fetchFromHolders(ctx context.Context, p pieceID, holders []raftnode.NodeID, diskOnly bool) (_ *spool, away []string) {
	for _, src := range s.readLayout().orderSources(holders, &s.fetchSpeeds, time.Now()) {
		sp, err := s.fetchFromPeer(ctx, p, src, diskOnly)
		if err == nil {
			return sp, nil
		}
		if status.Code(err) != codes.NotFound {
			s.Logger.Debug("cannot fetch a piece", "bundle", p.bundle.Id, "piece", p.number, "node", src.Name, "error", err)
			away = append(away, src.Name)
		}
	}
	return nil, away
}

func (s *Service) fetchFromPeer(ctx context.Context, p pieceID, from source, diskOnly bool) (*spool, error) {
	conn, err := s.Bulk.Conn(string(from.ID))
	if err != nil {
		return nil, err
	}
	req := &pb.GetPieceRequest{Ref: p.ref(), Local: true, AwaitArrival: from.isInZone, FetchFrom: convertIDs[string](from.fetchFrom)}
	return s.spoolPiece(ctx, p, diskOnly, func(w io.Writer) error {
		size := p.record().StoredBytes
		s.fetchSpeeds.beginTransfer(from.ID, size, time.Now())
		err := s.receivePiece(ctx, pb.NewFileServiceClient(conn), from.ID, req, w)
		s.fetchSpeeds.endTransfer(from.ID, size, err == nil, time.Now())
		isAway := status.Code(err) == codes.Unavailable || status.Code(err) == codes.Canceled
		if isAway && ctx.Err() == nil {
			s.fetchSpeeds.noteFailure(from.ID, time.Now())
		}
		return err
	})
}

func (s *Service) receivePiece(
	ctx context.Context,
	peer pb.FileServiceClient,
	id raftnode.NodeID,
	req *pb.GetPieceRequest,
	w io.Writer,
) error {
	ctx, watch := s.watchPeer(ctx, id, timelimit.FileStall.At(s.RoundTrip))
	defer watch.stop()
	stream, err := peer.GetPiece(ctx, req)
	if err != nil {
		return err
	}
	return receiveChunks(w, stream.Recv, func(bytes int) {
		watch.noteProgress()
		s.metrics.received.Add(float64(bytes))
	})
}
