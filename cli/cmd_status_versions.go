package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// workersFor is how long the status of nodes waits for the list of workers.
const workersFor = 3 * time.Second

// workersToTell are the workers that the caller may see: none where it may see none, or
// where nobody tells in time.
func workersToTell(ctx context.Context, cl *client.Client, ready bool) []*pb.Worker {
	ctx, cancel := context.WithTimeout(ctx, workersFor)
	defer cancel()
	list, err := cl.Admin().ListWorkers(ctx, &pb.ListWorkersRequest{Stale: !ready})
	if err != nil {
		return nil
	}
	return list.Workers
}

// running is one version, and who runs it.
type running struct {
	version, commit, day string
	nodes, workers       []string
}

// listVersions has a row for each version that runs, the one of most nodes first.
func listVersions(t *ui.Table, all *pb.StatusOfNodes) {
	var versions []*running
	of := func(version string, r *pb.Revision) *running {
		this := running{version: known(version), commit: dash(r.GetCommit()[:min(len(r.GetCommit()), 7)]), day: dash(commitDay(r))}
		for _, v := range versions {
			if v.version == this.version && v.commit == this.commit {
				return v
			}
		}
		versions = append(versions, &this)
		return &this
	}
	for _, n := range all.Nodes {
		if n.Status != nil {
			v := of(n.Status.Version, n.Status.Revision)
			v.nodes = append(v.nodes, n.Status.Name)
		}
	}
	for _, w := range all.Workers {
		v := of(w.Version, w.Revision)
		v.workers = append(v.workers, w.Pool+"/"+w.Name)
	}
	if len(versions) == 0 {
		return
	}
	slices.SortStableFunc(versions, func(a, b *running) int { return len(b.nodes) - len(a.nodes) })
	t.Line("")
	t.Row("VERSION", "COMMIT", "DATE", "NODES", "WORKERS")
	for _, v := range versions {
		slices.Sort(v.nodes)
		workers := "-"
		if len(v.workers) > 0 {
			workers = fmt.Sprintf("%d: %s", len(v.workers), strings.Join(v.workers, " "))
		}
		t.Row(t.Clip(v.version, 14), ui.Clean(v.commit), v.day, t.Clip(dash(strings.Join(v.nodes, " ")), 18), t.Clip(workers, 20))
	}
}
