//go:build linux

package clustertest

import (
	"crypto/rand"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler"
	"github.com/weirbuild/weir/scheduler/internal/zones"
)

// siteOf puts the nodes n1 to n5 in the sites a, b, c, a and b.
func siteOf(node string) string { return string("abcab"[node[1]-'1']) }

// siteCluster is a cluster in three sites, which are its zones. The leader is in site a.
type siteCluster struct {
	*fileCluster
	wan *wan

	// Clients know only the nodes in their own site. Otherwise a busy machine could make those
	// nodes seem far away.
	staysInSite bool
}

func startSiteCluster(t testing.TB, nodes int, voters uint32) *siteCluster {
	c := &siteCluster{wan: newWAN(t)}
	c.fileCluster = startFileCluster(t, Options{
		Nodes: nodes,
		Route: func(from, to, address string) string { return c.wan.route(siteOf(from), siteOf(to), address) },
		Change: func(config *scheduler.Config) {
			config.Zone = siteOf(config.Name)
		},
	})
	settings := &pb.AutopilotSettings{StableAfterMs: new(int64(1000)), MinVoters: &voters, LeaderZone: new("a")}
	c.must(errorOf(c.Client(c.Admin).Members().SetAutopilot(c.Context(), settings)))
	for _, n := range c.Nodes {
		c.Wait(n.Name+" to know all zones and votes", func() bool {
			members := n.Server.Store().Node().Members()
			known := zones.Read(n.Server.Store(), members)
			members = slices.DeleteFunc(members, func(m raftnode.Member) bool { return !m.Voter })
			return len(known) == nodes && len(members) == int(voters)
		})
	}
	c.Wait("a leader in site a", func() bool { return siteOf(c.Leader().Name) == "a" })
	return c
}

// clientIn returns a new client in a site.
func (c *siteCluster) clientIn(site string, with capability.Capability) *client.Client {
	var addrs []string
	for _, n := range c.Nodes {
		if siteOf(n.Name) == site || !c.staysInSite {
			addrs = append(addrs, c.wan.route(site, siteOf(n.Name), n.Address))
		}
	}
	routed, err := with.At(addrs, with.Pins())
	c.must(err)
	cl, err := client.New(routed, client.Options{RetryFor: Timeout, FixedAddresses: true})
	c.must(err)
	c.t.Cleanup(func() { cl.Close() })
	return cl
}

func (c *siteCluster) packRandomFile(size int) *bundle.Packed {
	root, err := os.OpenRoot(c.t.TempDir())
	c.must(err)
	defer root.Close()
	data := make([]byte, size)
	rand.Read(data)
	c.must(root.WriteFile("file", data, 0o600))
	selection, err := bundle.All(root, bundle.Limits{})
	c.must(err)
	scratch, err := os.CreateTemp(c.t.TempDir(), "")
	c.must(err)
	c.t.Cleanup(func() { scratch.Close() })
	packed, err := bundle.Pack(c.Context(), root, selection, scratch, bundle.PackOptions{})
	c.must(err)
	return packed
}

// storeFrom uploads artifacts or a cache as a worker in a site does.
func (c *siteCluster) storeFrom(site string, proof *pb.LeaseProof, kind pb.BundleKind, packed *bundle.Packed) *testBundle {
	req := &pb.BeginUploadRequest{Kind: kind, Proof: proof}
	if kind == cacheKind {
		req.CacheName = "linux/amd64 /" + rand.Text()
	}
	record, err := c.clientIn(site, c.worker).UploadBundle(c.Context(), req, packed, nil)
	c.must(err)
	b := &testBundle{id: record.Id, proof: proof, manifest: packed.Manifest, cacheName: record.CacheName, cacheScope: record.CacheScope}
	for i := range packed.Manifest.Pieces {
		data, err := packed.ReadPiece(c.Context(), i)
		c.must(err)
		b.pieces = append(b.pieces, data)
	}
	return b
}

// countCopiesBetweenSites stores files in a site, reads them there, and waits until all nodes have
// them. It returns the traffic between the sites as a multiple of size.
func (c *siteCluster) countCopiesBetweenSites(site string, kind pb.BundleKind, size int) float64 {
	proof, packed := c.startAttempt(c.ci), c.packRandomFile(size)
	return c.wan.countCopies(size, func() {
		b := c.storeFrom(site, proof, kind, packed)
		reader, find := c.worker, &pb.FindBundleRequest{By: &pb.FindBundleRequest_CacheName{CacheName: b.cacheName}, CacheScope: b.cacheScope, Proof: proof}
		if kind == artifactsKind {
			c.finishAttempt(proof)
			reader, find = c.ci, &pb.FindBundleRequest{By: &pb.FindBundleRequest_ArtifactsOf{ArtifactsOf: proof.Job}}
		} else {
			defer c.finishAttempt(proof)
		}
		files, _, err := c.clientIn(site, reader).OpenBundle(c.Context(), find)
		c.must(err)
		root, err := os.OpenRoot(c.t.TempDir())
		c.must(err)
		defer root.Close()
		c.must(errorOf(files.Unpack(c.Context(), root, bundle.UnpackOptions{})))
		c.awaitStored(b, c.Nodes...)
	})
}

func (c *siteCluster) sitesWith(b *testBundle, piece int) map[string]bool {
	sites := map[string]bool{}
	for _, n := range c.Nodes {
		if _, err := os.Stat(c.piecePath(n, b, piece)); err == nil {
			sites[siteOf(n.Name)] = true
		}
	}
	return sites
}

func TestSitesGetEachFileOnceAndSurviveALoss(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	c := startSiteCluster(t, 5, 5)
	c.staysInSite = true
	if copies := c.countCopiesBetweenSites("c", artifactsKind, 9<<20); copies > 2.5 {
		t.Errorf("%.2f copies have crossed between the sites, want 2", copies)
	}

	proof := c.startAttempt(c.ci)
	c.Net.Split([]string{"n2", "n5"}, []string{"n1", "n3", "n4", Outside})
	for _, kind := range []pb.BundleKind{cacheKind, artifactsKind} {
		b := c.storeFrom("a", proof, kind, c.packRandomFile(1<<20))
		if sites := c.sitesWith(b, 0); !sites["a"] || !sites["c"] {
			t.Errorf("without site b, %v was acknowledged when it was in the sites %v", kind, sites)
		}
	}
	c.finishAttempt(proof)
	c.Wait("the log to be complete without site b", func() bool { return jobAt(c.Cluster, proof.Job).Attempts[0].Log != nil })
}

// BenchmarkSites measures the traffic between three sites.
func BenchmarkSites(b *testing.B) {
	const size, slowLinkRate, sessions = 16_000_000, 10e6 / 8, 50
	for _, layout := range []struct{ nodes, voters int }{{3, 3}, {5, 3}, {5, 5}} {
		b.Run(fmt.Sprintf("nodes=%d,voters=%d", layout.nodes, layout.voters), func(b *testing.B) {
			c := startSiteCluster(b, layout.nodes, uint32(layout.voters))
			report := func(value, target float64, unit string) {
				b.ReportMetric(value, unit)
				if value > target {
					b.Errorf("%s: %.2f, want at most %g", unit, value, target)
				}
			}
			c.wan.uplinkOf("c").SetRate(slowLinkRate)
			proof, packed := c.startAttempt(c.ci), c.packRandomFile(size)
			begun := time.Now()
			stored := c.storeFrom("c", proof, artifactsKind, packed)
			report(time.Since(begun).Seconds()/(size/slowLinkRate), 1.4, "x-thin-line")
			c.awaitStored(stored, c.Nodes...)
			c.finishAttempt(proof)
			c.wan.uplinkOf("c").SetRate(0)

			var artifacts, caches float64
			for _, site := range []string{"a", "b", "c"} {
				artifacts = max(artifacts, c.countCopiesBetweenSites(site, artifactsKind, size))
				caches = max(caches, c.countCopiesBetweenSites(site, cacheKind, size))
			}
			report(artifacts, 2.2, "artifact-copies")
			report(caches, 2.2, "cache-copies")

			far := 0
			for range sessions {
				status, err := c.clientIn("a", c.Admin).Members().Status(c.Context(), &pb.StatusRequest{})
				c.must(err)
				if siteOf(status.Name) != "a" {
					far++
				}
			}
			report(float64(far), 0, "far-sessions")
			b.ReportMetric(0, "ns/op")
		})
	}
}
