package jobfiles

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/copies"
	"github.com/weirbuild/weir/workerd/internal/trash"
	"github.com/weirbuild/weir/workerd/internal/workspace"
)

// DirName is the name of the manager's directory in a worker's work directory.
const DirName = "weir-files"

// Cluster stores bundles, as a *client.Client does.
type Cluster interface {
	UploadBundle(ctx context.Context, req *pb.BeginUploadRequest, packed *bundle.Packed, progress func(sent, total int64)) (*pb.Bundle, error)
	OpenBundle(ctx context.Context, req *pb.FindBundleRequest) (*bundle.Reader, *pb.Bundle, error)
	Close() error
}

// Config configures a Manager.
type Config struct {
	// Dir holds caches and scratch files. It is made when a job needs it, and must be on the file
	// system of the checkouts.
	Dir   string
	Limit int64 // maximum bytes of idle caches; 0: no limit
	// Connect returns a connection whose calls keep retrying for up to retryFor during an outage.
	Connect func(retryFor time.Duration) (Cluster, error)
	Trash   *trash.Bin            // nil: jobs wait for deletions
	Log     hclog.Logger          // nil: nothing is logged
	Metrics prometheus.Registerer // nil: none
}

// Manager handles the files of all attempts of a worker.
type Manager struct {
	cfg     Config
	metrics *metrics
	store   *copies.Store
	saver   *saver

	workspaceJobs sync.Map // the first running job of each working tree, by the id of its workspace's key
}

// Open loads the caches that an earlier process has left, and removes its scratch files.
func Open(c Config) (*Manager, error) {
	if c.Log == nil {
		c.Log = hclog.NewNullLogger()
	}
	store, err := copies.OpenStore(c.Dir, c.Limit, c.Trash, c.Log)
	if err != nil {
		return nil, fmt.Errorf("open the caches of jobs in %s: %w", c.Dir, err)
	}
	discardKeptContexts(store)
	m := &Manager{cfg: c, metrics: newMetrics(c.Metrics), store: store}
	m.saver = newSaver(m)
	return m, nil
}

// Run saves and maintains caches until ctx ends.
func (m *Manager) Run(ctx context.Context) {
	var background sync.WaitGroup
	defer background.Wait()
	background.Go(func() { m.saver.run(ctx) })
	m.store.Maintain(ctx)
}

// CountSaves returns how many caches are being saved, or wait for it.
func (m *Manager) CountSaves() int { return m.saver.countPending() }

// HasCache reports whether a name from Attempt.LeftCache still stands for a cache on this worker.
func (m *Manager) HasCache(name string) bool { return m.store.HasCache(name) }

// Prune removes the caches that were not used for some time, oldest first, until enough is free.
func (m *Manager) Prune(ctx context.Context, unused time.Duration, enough func() bool) error {
	return m.store.Prune(ctx, time.Now().Add(-unused), enough)
}

// Grant is what the cluster has said about an attempt.
type Grant struct {
	Cluster    string // the cluster's id
	Proof      *pb.LeaseProof
	Spec       *pb.JobSpec
	Files      *pb.GrantFiles
	CacheScope string
	Client     string
}

// Attempt handles the files of one attempt. A nil Attempt has no source, inputs or caches.
type Attempt struct {
	manager     *Manager
	grant       Grant
	project     string            // after UnpackSource: see pb.UploadDetails
	inputFiles  map[string]bool   // the XML files among the inputs, by their names in the checkout
	update      *workspace.Update // set if the job's upload has layers
	workspace   *openWorkspace
	edits       atomic.Pointer[editSession] // nil if the job takes no edits, or not yet
	kept        *copies.Copy                // the failed job's directory that this attempt has reopened
	hasKeptCopy bool                        // the attempt runs in a copy of another client's kept directory
	cacheDirs   []string                    // the paths of its caches in the attempt's directory

	gitDirs            []string // see listGitDirs; empty in a workspace
	hasLackedGitObject bool

	mu            sync.Mutex
	editStream    io.Writer      // the stream to the client; see ServeEdits
	saves         []*saveRequest // the saves that Finish starts
	leftCache     string
	isUnreachable bool // looking up a saved cache has failed, so no others are looked up
	isSlow        bool // a lookup has failed for a cache that this worker has, so others that it has are not looked up
}

// Begin begins an attempt. Finish ends it.
func (m *Manager) Begin(g Grant) (*Attempt, error) {
	if (g.Spec.GetUpload() != "") != (g.Files.GetSource() != "") || len(g.Spec.GetInputs()) != len(g.Files.GetInputs()) {
		return nil, errors.New("the cluster has not said where the job's files are: upgrade all of its nodes")
	}
	return &Attempt{manager: m, grant: g}, nil
}

// Job returns the id of the attempt's job.
func (a *Attempt) Job() uint64 { return a.grant.Proof.GetJob() }

// Finish has the attempt's caches saved in the background, if it has succeeded.
func (a *Attempt) Finish(succeeded bool) {
	if a == nil || !succeeded {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, r := range a.saves {
		a.manager.saver.enqueueSave(r)
	}
}

// LeftCache names a cache that the attempt has left on this worker; "": none.
func (a *Attempt) LeftCache() string {
	if a == nil {
		return ""
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.leftCache
}

func (a *Attempt) limits() bundle.Limits {
	return bundle.Limits{Files: a.grant.Files.GetMaxUploadFiles(), Bytes: a.grant.Files.GetMaxUploadBytes()}
}

// withCluster calls use with a new connection, which has the worker's current capability and addresses.
func (m *Manager) withCluster(retryFor time.Duration, use func(Cluster) error) error {
	cluster, err := m.cfg.Connect(retryFor)
	if err != nil {
		return err
	}
	defer func() { _ = cluster.Close() }() // the transfer is over
	return use(cluster)
}

// writeLine adds a line to a job's log. It ignores errors, since a broken log fails the attempt
// when its last line is written.
func writeLine(log io.Writer, format string, args ...any) {
	_, _ = fmt.Fprintf(log, format+"\n", args...)
}
