package fsmtest

import (
	"fmt"
	"slices"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// BundleID returns a valid bundle id that is derived from name.
func BundleID(name string) string { return fmt.Sprintf("%x", Sum(name)[:16]) }

// Manifest returns the manifest of a bundle with one file in one piece. Equal contents give equal
// digests.
func Manifest(content string, bytes int64) *pb.Manifest {
	return &pb.Manifest{
		Pieces:      []*pb.Piece{{Sha256: Sum(content), StoredBytes: bytes, PlainBytes: bytes}},
		IndexPieces: 1,
		Files:       1,
		Bytes:       bytes,
	}
}

// BeginBundle returns a command that reserves room for a bundle. For an uploaded source, holder is
// nil.
func BeginBundle(b *pb.Bundle, holder *pb.Holder, budget int64) *pb.Command {
	return &pb.Command{Op: &pb.Command_BeginBundle{BeginBundle: &pb.BeginBundle{Bundle: b, Holder: holder, BudgetBytes: budget}}}
}

// CommitBundle makes a bundle readable.
func CommitBundle(id string, holder *pb.Holder) *pb.Command {
	return &pb.Command{Op: &pb.Command_CommitBundle{CommitBundle: &pb.CommitBundle{Id: id, Holder: holder}}}
}

// UseBundle records the use of a cache.
func UseBundle(id string) *pb.Command {
	return &pb.Command{Op: &pb.Command_UseBundle{UseBundle: &pb.UseBundle{Id: id}}}
}

// ClearCaches removes the caches of a client's scope.
func ClearCaches(pool, client string) *pb.Command {
	return &pb.Command{Op: &pb.Command_ClearCaches{ClearCaches: &pb.ClearCaches{Pool: pool, Client: client}}}
}

// DeleteArtifacts removes the artifacts of a job.
func DeleteArtifacts(job fsm.JobID) *pb.Command {
	return &pb.Command{Op: &pb.Command_DeleteArtifacts{DeleteArtifacts: &pb.DeleteArtifacts{Job: uint64(job)}}}
}

// EndArtifactWait ends the wait for the artifacts of a lease.
func EndArtifactWait(lease fsm.LeaseID) *pb.Command {
	return &pb.Command{Op: &pb.Command_EndArtifactWait{EndArtifactWait: &pb.EndArtifactWait{Lease: uint64(lease)}}}
}

// SetCacheReader lets a client read the caches of another.
func SetCacheReader(client, reads string) *pb.Command {
	return &pb.Command{Op: &pb.Command_SetCacheReader{SetCacheReader: &pb.SetCacheReader{Client: client, Reads: reads}}}
}

// NextWithBundles is like Next, but half of the commands are about bundles. Package model does not
// implement bundles.
func (g *Generator) NextWithBundles(s *fsm.State) *pb.Command {
	if c := g.beginAwaitedBundle(s); c != nil {
		return c
	}
	if g.oneIn(2) {
		c := g.Next(s)
		if update := c.GetUpdatePool(); update != nil && update.Config != nil {
			update.Config.KeepFilesForMs = g.r.Int64N(100_000)
			update.Config.MaxStoredPerClientBytes = g.r.Int64N(5000)
		}
		return c
	}
	bundles := slices.Collect(s.Bundles(""))
	if len(bundles) == 0 || g.oneIn(3) {
		return g.beginBundle(s)
	}
	b := bundles[g.r.IntN(len(bundles))]
	if i := slices.IndexFunc(bundles, func(b *fsm.Bundle) bool { return !b.Committed && g.oneIn(2) }); i >= 0 && g.oneIn(2) {
		b = bundles[i]
	}
	switch n := g.r.IntN(20); {
	case n == 0:
		c := ClearCaches(g.poolName(), g.clientName())
		if b.CacheName != "" && b.Lease%2 == 0 {
			c.GetClearCaches().Name = b.CacheName
		}
		return c
	case n == 1:
		return SetCacheReader(g.clientName(), g.clientName())
	case n == 2:
		return UseBundle(b.Id)
	case n == 3:
		return DeleteArtifacts(fsm.JobID(b.Job))
	case b.Committed && b.Kind == pb.BundleKind_BUNDLE_SOURCE:
		return Submit(b.Client, b.Pool, "", func(c *pb.SubmitJob) {
			c.Upload = b.Digest
			if len(bundles)%2 == 0 {
				c.UploadDetails = bundles[0].Digest
			} else if len(bundles)%3 == 0 {
				c.MoreLayers = []string{bundles[0].Digest, b.Digest}
			}
		})
	case b.Committed:
		return Submit(b.Client, g.poolName(), "", func(c *pb.SubmitJob) { c.Inputs = []uint64{b.Job} })
	}
	var holder *pb.Holder
	if j, a, ok := s.Attempt(fsm.LeaseID(b.Lease)); ok {
		holder = Holder(j.Pool, a.Worker)
	}
	return CommitBundle(b.Id, holder)
}

// beginAwaitedBundle sometimes begins the upload of artifacts for which a job waits, and otherwise returns nil.
func (g *Generator) beginAwaitedBundle(s *fsm.State) *pb.Command {
	for j := range s.AwaitingResults() {
		if !j.AwaitsArtifacts() || !g.oneIn(5) {
			continue
		}
		lease := j.Last().Lease
		holder := Holder(j.Pool, j.Worker())
		return BeginBundle(&pb.Bundle{
			Id: BundleID(fmt.Sprint(g.r.Uint64())), Kind: pb.BundleKind_BUNDLE_ARTIFACTS, Lease: uint64(lease), Manifest: Manifest("late", 10),
		}, holder, 8000)
	}
	return nil
}

func (g *Generator) beginBundle(s *fsm.State) *pb.Command {
	b := &pb.Bundle{
		Id: BundleID(fmt.Sprint(g.r.Uint64())), Kind: pb.BundleKind(1 + g.r.IntN(3)), InBucket: g.oneIn(5),
		Manifest: Manifest(g.randomName("content", 4), 1+g.r.Int64N(1000)),
		Pool:     g.poolName(), Client: g.clientName(), CacheName: g.randomName("cache", 2),
	}
	var holder *pb.Holder
	if lease, j := g.pickLease(s); j != nil {
		b.Lease = uint64(lease)
		holder = g.pickHolder(j)
	}
	return BeginBundle(b, holder, 8000)
}
