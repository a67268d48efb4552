//go:build linux

package clustertest

import (
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/backup"
)

func TestBackupsOnANodeDoNotHideThatOthersHaveStopped(t *testing.T) {
	t.Parallel()
	c := Start(t, Options{Nodes: 1})
	admin := c.Client(c.Admin)
	const onNode, inBucket, day = backup.NodeDir + "/a.snap", "s3://backups/a.snap", 24 * time.Hour
	start := time.Now().Add(-30 * day).UnixMilli()
	for _, step := range []struct {
		what, to    string
		saved, want time.Duration
	}{
		{"the first one", onNode, time.Second, time.Second},
		{"one in a bucket that took longer", inBucket, 0, time.Second + time.Millisecond},
		{"the next one on a node", onNode, time.Hour, time.Second + time.Millisecond},
		{"the next one in the bucket", inBucket, time.Hour, time.Hour},
		{"one on a node, days after the bucket has failed", onNode, 6 * day, time.Hour},
		{"one on a node, after the bucket was given up", onNode, 8 * day, 8 * day},
	} {
		_, err := admin.Backups().Note(c.Context(), &pb.Backup{To: step.to, SavedMs: start + step.saved.Milliseconds(), EveryMs: time.Hour.Milliseconds()})
		testenv.Must(t, err)
		status, err := admin.Members().Status(c.Context(), &pb.StatusRequest{})
		testenv.Must(t, err)
		if got := time.Duration(status.LastBackupMs-start) * time.Millisecond; got != step.want {
			t.Errorf("after %s, the last backup is at %v, want %v", step.what, got, step.want)
		}
	}
}
