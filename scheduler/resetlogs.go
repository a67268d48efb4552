package scheduler

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/backup"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store/disk"
)

const (
	askLogsTimeout = time.Minute // for each node
	askLogsPage    = 4000
)

// OnlyCopies counts build logs that no other node is known to have.
type OnlyCopies struct {
	Logs  int
	Bytes int64
}

// CountOnlyCopies compares the complete build logs of a stopped node with those of the nodes that
// answer. Logs that the cluster no longer wants do not count.
func CountOnlyCopies(ctx context.Context, cfg Config) (OnlyCopies, error) {
	sizes, err := storedLogs(cfg)
	if err != nil || len(sizes) == 0 {
		return OnlyCopies{}, err
	}
	own := raftnode.StoredClusterID(cfg.DataDir)
	reports, _ := surveyOthers(ctx, cfg) // a node that cannot be asked counts as having no logs
	for _, r := range reports {
		if id := raftnode.ClusterID(r.Status.GetClusterId()); id != "" && (own == "" || id.Origin() == own.Origin()) {
			forgetCopied(ctx, cfg, r, sizes)
		}
	}
	only := OnlyCopies{Logs: len(sizes)}
	for _, size := range sizes {
		only.Bytes += size
	}
	return only, nil
}

// storedLogs returns the sizes of a stopped node's complete logs.
func storedLogs(cfg Config) (map[store.Key]int64, error) {
	dir := filepath.Join(cfg.DataDir, logsDir)
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	stored, err := disk.Open(disk.Options{Dir: dir})
	if err != nil {
		return nil, fmt.Errorf("count this node's build logs: %w", err)
	}
	sizes := map[store.Key]int64{}
	for k, info := range stored.Keys() {
		if info.Complete && info.Size > 0 {
			sizes[k] = info.Size
		}
	}
	return sizes, stored.Close()
}

// forgetCopied deletes from sizes the logs that a node has and, if it leads, the logs that its state
// no longer needs. If the node stops answering, the remaining entries stay.
func forgetCopied(ctx context.Context, cfg Config, r client.NodeReport, sizes map[store.Key]int64) {
	node, err := cfg.loadNode(hclog.NewNullLogger())
	if err != nil {
		return
	}
	cl, err := client.NewWithCredentials([]string{r.Address}, node.Dialing(), client.Options{Agent: "weir/" + cfg.Version})
	if err != nil {
		return
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(ctx, askLogsTimeout)
	defer cancel()
	for keys := range slices.Chunk(slices.Collect(maps.Keys(sizes)), askLogsPage) {
		req := &pb.LogStatusRequest{}
		for _, k := range keys {
			req.Logs = append(req.Logs, &pb.LogKey{Job: k.Job, Attempt: k.Attempt})
		}
		reply, err := pb.NewNodeServiceClient(cl).LogStatus(ctx, req)
		if err != nil {
			return
		}
		for _, log := range reply.Logs {
			if k := (store.Key{Job: log.Job, Attempt: log.Attempt}); log.Sealed && log.Stored == sizes[k] {
				delete(sizes, k)
			}
		}
	}
	if len(sizes) == 0 || r.Status.State != statename.NodeLeader {
		return
	}
	if state, err := fetchState(ctx, cl); err == nil {
		maps.DeleteFunc(sizes, func(k store.Key, _ int64) bool { return !wantsLog(state, k) })
	}
}

func fetchState(ctx context.Context, cl *client.Client) (*fsm.State, error) {
	stream, err := cl.Backups().Save(ctx, &pb.SaveSnapshotRequest{})
	if err != nil {
		return nil, err
	}
	_, state, err := backup.Load(backup.Receive(stream))
	return state, err
}

func wantsLog(s *fsm.State, k store.Key) bool {
	j, err := s.Job(fsm.JobID(k.Job))
	if err == nil {
		if a, ok := j.Attempt(fsm.AttemptNo(k.Attempt)); ok {
			return !a.Log.GetExpired()
		}
	}
	return s.KeepsDisplacedLogs() // undoing a restore may need the log
}
