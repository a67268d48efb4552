package health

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

// listWorkersTimeout is how long weir status waits for the list of workers.
const listWorkersTimeout = 3 * time.Second

// VisibleWorkers returns the workers that the caller may see, or nil if the request is denied or times out.
func VisibleWorkers(ctx context.Context, cl *client.Client, ready bool) []*pb.Worker {
	ctx, cancel := context.WithTimeout(ctx, listWorkersTimeout)
	defer cancel()
	list, err := cl.Admin().ListWorkers(ctx, &pb.ListWorkersRequest{Stale: !ready})
	if err != nil {
		return nil
	}
	return list.Workers
}

// maxWorkersNamed is the most workers that are listed for one version, even if the output is not a
// terminal.
const maxWorkersNamed = 5

// versionGroup is a version with the nodes and workers that run it.
type versionGroup struct {
	version, commit, day string
	nodes, workers       []string
}

// PrintVersions prints a row for each version in use, starting with the one that most nodes run.
func PrintVersions(t *ui.Table, all *pb.StatusOfNodes) {
	var versions []*versionGroup
	of := func(version string, r *pb.Revision) *versionGroup {
		this := versionGroup{
			version: ui.OrUnknown(version),
			commit:  ui.OrDash(r.GetCommit()[:min(len(r.GetCommit()), 7)]),
			day:     ui.OrDash(ui.CommitDay(r)),
		}
		for _, v := range versions {
			// Without a quorum, match on the version alone: only a leader knows the workers'
			// commits.
			ignoresCommit := r == nil && !all.Quorum
			if v.version == this.version && (v.commit == this.commit || ignoresCommit) {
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
	slices.SortStableFunc(versions, func(a, b *versionGroup) int { return len(b.nodes) - len(a.nodes) })
	t.Line("")
	t.Row("VERSION", "COMMIT", "DATE", "NODES", "WORKERS")
	for _, v := range versions {
		slices.Sort(v.nodes)
		workers := "-"
		if len(v.workers) > 0 {
			workers = fmt.Sprintf("%d: %s", len(v.workers), strings.Join(v.workers[:min(len(v.workers), maxWorkersNamed)], " "))
		}
		if len(v.workers) > maxWorkersNamed {
			workers += " …"
		}
		t.Row(t.Clip(v.version, 14), ui.Clean(v.commit), v.day, t.Clip(ui.OrDash(strings.Join(v.nodes, " ")), 18), t.Clip(workers, 20))
	}
}
