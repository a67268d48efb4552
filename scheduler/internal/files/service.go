// Package files stores the pieces of bundles: artifacts, uploaded sources and saved caches. They are
// plain files on every node, or objects in a bucket. The replicated state has only their records, and
// decides what is kept. docs/design/bundles.md describes the design.
package files

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/network/pace"
	"github.com/weirbuild/weir/internal/protocol/timelimit"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/internal/s3"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/peers"
	"github.com/weirbuild/weir/scheduler/internal/state"
)

const (
	artifactsKind = pb.BundleKind_BUNDLE_ARTIFACTS
	sourceKind    = pb.BundleKind_BUNDLE_SOURCE
	cacheKind     = pb.BundleKind_BUNDLE_CACHE

	pollInterval = 5 * time.Millisecond // between checks while this node's state catches up
)

// Peers provides connections to the other members.
type Peers interface {
	Conn(member string) (grpc.ClientConnInterface, error) // by node id
	Line(member string) peers.Line
}

// Config connects the service to the rest of the node.
type Config struct {
	RoundTrip timelimit.RoundTrip

	Name   string // this node's name
	Dir    string // directory for the pieces, created when the first one arrives
	Budget int64  // this node's budget in bytes (see chooseBudget); 0: a quarter of the disk
	Bucket *s3.Place
	Store  *state.Store
	Peers  Peers // connections for queries
	Bulk   Peers // separate connections for pieces, so that they delay nothing else

	// Confirm checks a token that this node did not know when the call began.
	Confirm func(ctx context.Context, method string) (context.Context, error)

	RefillLimit   *pace.Limiter // limits the rate at which this node copies missing pieces
	SweepInterval time.Duration // 0: a minute
	DiskBytes     int64         // for tests: simulate a disk of this size with only these files; 0: use the real disk
	Logger        hclog.Logger
	Registerer    prometheus.Registerer
}

// Service is a node's FileService. Run must run on every node, and Lead for each term in which the
// node leads.
type Service struct {
	pb.UnimplementedFileServiceServer
	Config

	node    *raftnode.Node
	disk    *disk
	bucket  *bucket // nil if the node has no bucket
	metrics *metrics
	health  health

	uploads, downloads *slots              // limit the transfers of each caller
	pushes             *slots              // limits the pushes to each peer
	fetches            *slots              // limits the fetches that other nodes ask for
	memory             *semaphore.Weighted // limits the bytes of pieces that are held in memory because the disk fails
	counting           *semaphore.Weighted // held by LocateFiles

	pushSpeeds, fetchSpeeds speeds
	arrivals                arrivals
	chunks                  chunkIndex

	stragglers     sync.WaitGroup  // copies that go on after their caller has left
	background     context.Context // the context of the stragglers
	stopBackground context.CancelFunc
}

// New returns the service of one node.
func New(c Config) *Service {
	c.SweepInterval = cmp.Or(c.SweepInterval, time.Minute)
	s := &Service{
		Config: c, node: c.Store.Node(),
		// few may wait, since each waiting upload holds up to 5 MiB
		uploads:   &slots{total: 12, each: 6, maxWaiting: 12},
		downloads: &slots{total: 16, each: 8, maxWaiting: 1000},
		pushes:    &slots{total: 64, each: 4, maxWaiting: 1000},
		fetches:   &slots{total: 8, each: 8, maxWaiting: 1000},
		memory:    semaphore.NewWeighted(2 * bundle.MaxStoredPieceBytes),
		counting:  semaphore.NewWeighted(1),
		chunks:    chunkIndex{pieces: map[indexKey]indexedPiece{}, runs: map[string]chan struct{}{}},
	}
	s.background, s.stopBackground = context.WithCancel(context.Background())
	s.health.badObjects = map[string]pieceID{}
	s.disk = newDisk(c.Dir, s.clusterName)
	s.disk.onDamage = s.reportDamage
	s.disk.imitatedBytes = c.DiskBytes
	if c.Bucket != nil {
		s.bucket = newBucket(c.Bucket, s.clusterName)
	}
	s.metrics = newMetrics(c.Registerer, s)
	return s
}

// clusterName returns the name of this cluster's directory, and of its prefix in the bucket. The
// name does not change when the cluster is recovered.
func (s *Service) clusterName() string { return s.node.ClusterID().Origin() }

// formerClusters returns those of the names that belong to other clusters whose state was restored here.
func (s *Service) formerClusters(names []string) []string {
	own := s.clusterName()
	s.Store.View(func(st *fsm.State) {
		names = slices.DeleteFunc(names, func(name string) bool { return name == own || !st.FormerCluster(name) })
	})
	return names
}

// otherMembers returns the other members, with the silent ones last.
func (s *Service) otherMembers() []raftnode.Member {
	var answering, silent []raftnode.Member
	for _, m := range s.node.Members() {
		switch {
		case m.ID == s.node.ID():
		case m.Health == raftnode.Silent:
			silent = append(silent, m)
		default:
			answering = append(answering, m)
		}
	}
	return append(answering, silent...)
}

func (s *Service) otherIDs() (ids []raftnode.NodeID) {
	for _, m := range s.otherMembers() {
		ids = append(ids, m.ID)
	}
	return ids
}

// convertIDs converts node ids to strings, or back.
func convertIDs[To, From ~string](ids []From) (converted []To) {
	for _, id := range ids {
		converted = append(converted, To(id))
	}
	return converted
}

// voters returns the ids of the voters, and how many of them are a majority.
func (s *Service) voters() (ids map[raftnode.NodeID]bool, majority int) {
	ids = map[raftnode.NodeID]bool{}
	for _, m := range s.node.Members() {
		if m.Voter {
			ids[m.ID] = true
		}
	}
	return ids, len(ids)/2 + 1
}

// catchUp returns once this node has applied what the leader had committed when it was called.
func (s *Service) catchUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, timelimit.FileQuery.At(s.RoundTrip))
	defer cancel()
	if ctx.Err() != nil || s.node.CatchUp(ctx) != nil {
		return refusal(reason.Busy, "node %s cannot catch up with a leader now: ask another node", s.Name)
	}
	return nil
}

func (s *Service) awaitIndex(ctx context.Context, index uint64) error {
	for index > 0 && !s.node.HasApplied(index) {
		if err := retry.Sleep(ctx, pollInterval); err != nil {
			return err
		}
	}
	return nil
}

// hasReason reports whether this node or another has refused something for a reason.
func hasReason(err error, why string) bool {
	r, ok := errors.AsType[*fsm.Refusal](err)
	return (ok && r.Kind == fsm.Kind(why)) || client.Reason(err) == why
}

func refusal(kind, format string, args ...any) error {
	return &fsm.Refusal{Kind: fsm.Kind(kind), Message: fmt.Sprintf(format, args...)}
}

// pieceID is a piece of a known bundle.
type pieceID struct {
	bundle *fsm.Bundle
	number uint32
}

func (p pieceID) record() *pb.Piece { return p.bundle.Manifest.Pieces[p.number] }

func (p pieceID) ref() *pb.PieceRef { return &pb.PieceRef{Bundle: p.bundle.Id, Piece: p.number} }

func (p pieceID) String() string { return fmt.Sprintf("piece %d of %v", p.number, p.bundle) }

// selectPieces returns the numbers of the pieces for which isWanted is true.
func selectPieces(b *fsm.Bundle, isWanted func(pieceID) bool) (numbers []uint32) {
	for i := range uint32(len(b.Manifest.Pieces)) {
		if isWanted(pieceID{b, i}) {
			numbers = append(numbers, i)
		}
	}
	return numbers
}
