package workerd

import (
	"path/filepath"
	"time"

	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/dirs/dirstore"
	"github.com/weirbuild/weir/workerd/internal/diskspace"
	"github.com/weirbuild/weir/workerd/internal/jobfiles"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/transfer"
)

// openFiles opens w.files, which transfers the files of jobs and keeps their caches. The work
// directory must already be claimed.
func (w *Worker) openFiles() (err error) {
	w.cluster.Store(new(w.state.Cluster))
	dir := filepath.Join(w.cfg.WorkDir, jobfiles.DirName)
	w.files, err = jobfiles.Open(jobfiles.Config{
		Dir:     dir,
		Limit:   w.cfg.CacheLimit,
		Connect: w.connectForFiles,
		Trash:   w.trash,
		Log:     w.log.Named("files"),
		Metrics: w.reg,

		IsConnected:    func() bool { return w.session.Link() != nil },
		MakeBranchRoom: func() string { return w.pruner.MakeRoomForSpareData(dir, dirstore.BranchMinFree) },
	})
	if err == nil {
		w.pruner.Caches = append(w.pruner.Caches, diskspace.Cache{Name: "caches of jobs", Dir: dir, Prune: w.files.Prune})
		w.pruner.SpareData = append(w.pruner.SpareData, w.files.ListSpareData()...)
	}
	return err
}

// connectForFiles returns a cluster client for file transfers. It uses the worker's current
// capability, but not the session's connection.
func (w *Worker) connectForFiles(retryFor time.Duration) (transfer.Cluster, error) {
	known := w.cluster.Load()
	return client.New(w.session.Capability(), client.Options{
		RetryFor: retryFor, ClusterID: known.ID, Remembered: known.Addresses, Proxy: w.cfg.HTTPProxy, Agent: "weir-worker/" + w.cfg.Version,
		PieceStored: w.files.Stalls().NotePieceStored, OnePieceAtATime: w.files.Stalls().IsLinkSlow(),
	})
}

// beginFiles returns the files of a granted job.
func (w *Worker) beginFiles(g *pb.Grant, spec *pb.JobSpec) (*jobfiles.Attempt, error) {
	return w.files.Begin(transfer.Grant{
		Cluster: w.cluster.Load().ID, Spec: spec, Files: g.Files, CacheScope: g.CacheScope, Client: g.Client, DefaultPlatform: w.cfg.Platform,
		Proof: w.proveLease(g.Job, g.Lease), CacheKey: w.cfg.CacheKey(),
	})
}

func (w *Worker) proveLease(job, lease uint64) *pb.LeaseProof {
	return &pb.LeaseProof{Job: job, Lease: lease, Pool: w.cfg.Pool, Worker: w.cfg.Name, InstanceKey: w.state.Key}
}

func (w *Worker) freeClearedCaches(cleared []*pb.ClearedCache) {
	w.files.FreeCleared(w.cluster.Load().ID, w.cfg.Pool, cleared)
}
