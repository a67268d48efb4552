package files

import (
	"context"
	"slices"

	"github.com/weirbuild/weir/fsm"
)

// CountMissing counts the artifacts and sources that a stopped node should have in dir, and those of
// them that it lacks. cluster is the original id of its cluster.
func CountMissing(ctx context.Context, dir, cluster string, st *fsm.State) (stored, missing uint64, _ error) {
	d := newDisk(dir, func() string { return cluster })
	clusters := append(slices.DeleteFunc(d.listClusters(ctx), func(name string) bool { return !st.FormerCluster(name) }), cluster)
	for b := range st.Bundles("") {
		if !isKeptOnNodes(b) || b.Kind == cacheKind {
			continue
		}
		stored++
		for i := range uint32(len(b.Manifest.Pieces)) {
			if !slices.ContainsFunc(clusters, func(name string) bool { has, _ := d.hasPiece(ctx, name, pieceID{b, i}); return has }) {
				missing++ // a piece on a hanging disk also counts as missing
				break
			}
		}
	}
	return stored, missing, context.Cause(ctx)
}
