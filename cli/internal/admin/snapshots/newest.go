package snapshots

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/s3"
	"github.com/weirbuild/weir/proto/pb"
)

// findNewest returns the location of the newest snapshot in a directory or under a prefix, and
// tells the user which that is.
func findNewest(ctx context.Context, e *cmdenv.Env, place string, access s3.Options) (string, error) {
	list, err := listSnapshots(ctx, place, access)
	if err != nil {
		return "", err
	}
	if doubt, candidates := findDoubt(list); doubt != "" {
		var lines strings.Builder
		for _, s := range candidates {
			fmt.Fprintf(&lines, "  %s\n    %s\n", ui.Clean(s.Location), describeListed(s))
		}
		return "", cmdenv.UsageError("nothing was restored: %s has %s:\n%sName the snapshot to restore. `weir snapshot inspect %[1]s` lists all.",
			place, doubt, lines.String())
	}
	newest := list[len(list)-1].Location
	e.PrintStatus("the newest snapshot is %s", ui.Clean(newest))
	return newest, nil
}

// findDoubt says why the last snapshot of a sorted list may not be the one to restore, and returns
// those among which the user must choose. It returns "" if there is no doubt.
func findDoubt(list []*pb.ListedSnapshot) (doubt string, candidates []*pb.ListedSnapshot) {
	var unreadable, newestOfClusters []*pb.ListedSnapshot
	for _, s := range slices.Backward(list) {
		isOfSameCluster := func(other *pb.ListedSnapshot) bool { return other.Header.ClusterId == s.Header.ClusterId }
		if s.Header == nil {
			unreadable = append(unreadable, s)
		} else if !slices.ContainsFunc(newestOfClusters, isOfSameCluster) {
			newestOfClusters = append(newestOfClusters, s)
		}
	}
	if len(unreadable) > 0 {
		return "files that cannot be read, " +
			"and may be the newest", append(newestOfClusters, unreadable[:min(len(unreadable), maxUnreadableNamed)]...)
	}
	if len(newestOfClusters) > 1 {
		return "snapshots of several clusters. The newest of each is", newestOfClusters
	}
	// A wrong clock, --stale or a recovery can give an older state a later time.
	latest := list[len(list)-1]
	furthest := latest
	for _, s := range slices.Backward(list) {
		if s.Header.Index > furthest.Header.Index {
			furthest = s
		}
	}
	if furthest != latest {
		return "a snapshot with a higher index than the one that was saved last", []*pb.ListedSnapshot{furthest, latest}
	}
	return "", nil
}

const maxUnreadableNamed = 5

func describeListed(s *pb.ListedSnapshot) string {
	if s.Header == nil {
		return ui.Clean(s.Error)
	}
	return fmt.Sprintf("cluster %s, saved %s, index %d", ShortClusterID(s.Header), FormatSavedTime(s.Header), s.Header.Index)
}

// ShortClusterID returns the start of the id of a snapshot's cluster, as in the names that the agent gives.
func ShortClusterID(h *pb.SnapshotFile) string {
	return ui.Clean(h.ClusterId[:min(len(h.ClusterId), 8)])
}

// FormatSavedTime returns when a snapshot was saved, in UTC.
func FormatSavedTime(h *pb.SnapshotFile) string {
	return time.UnixMilli(h.SavedMs).UTC().Format(time.RFC3339)
}
