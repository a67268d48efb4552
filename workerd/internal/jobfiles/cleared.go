package jobfiles

import (
	"slices"

	"github.com/weirbuild/weir/internal/protocol/cachename"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/dirs/dirstore"
)

// FreeCleared removes the idle copies that the clearings of a pool have made invalid, as the next job of each
// scope would. Run deletes them, so FreeCleared does not block.
func (m *Manager) FreeCleared(cluster, pool string, cleared []*pb.ClearedCache) {
	m.store.DiscardLater(func(idle *dirstore.Copy) bool {
		key := idle.Key.WithoutBranch()
		return key.Cluster == cluster && key.Pool == pool && slices.ContainsFunc(cleared, func(c *pb.ClearedCache) bool {
			return c.Scope == key.Scope && key.Cleared < c.Lease && cachename.Matches(key.Name, c.Name)
		})
	})
}
