package jobfiles

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/workerd/internal/dirs/dirstore"
	"github.com/weirbuild/weir/workerd/internal/diskspace"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/caches"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/filetimes"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/offers"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/transfer"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/transfer/pieces"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/workspaces"
	"github.com/weirbuild/weir/workerd/internal/trash"
)

// DirName is the name of the manager's directory in a worker's work directory.
const DirName = "weir-files"

// Config configures a Manager.
type Config struct {
	// Dir holds caches and scratch files. It is made when a job needs it, and must be on the file
	// system of the checkouts.
	Dir   string
	Limit int64 // maximum bytes of idle caches; 0: no limit
	// MakeBranchRoom gives up older spare data, and says why there is still no room for a branch's copy, or
	// returns "". nil: there is always room.
	MakeBranchRoom func() string
	// Connect returns a connection whose calls keep retrying for up to retryFor during an outage.
	Connect func(retryFor time.Duration) (transfer.Cluster, error)
	// IsConnected reports whether the worker has a session with a leader. nil: always.
	IsConnected func() bool
	Trash       *trash.Bin            // nil: jobs wait for deletions
	Log         hclog.Logger          // nil: nothing is logged
	Metrics     prometheus.Registerer // nil: none
}

// Manager handles the files of all attempts of a worker.
type Manager struct {
	store      *dirstore.Store
	pieces     *pieces.Store
	offers     *offers.Dir
	transfers  *transfer.Manager
	stalls     *transfer.StallWatch
	caches     *caches.Manager
	workspaces *workspaces.Manager
}

// Open loads the caches that an earlier process has left, and removes its scratch files.
func Open(c Config) (*Manager, error) {
	if c.Log == nil {
		c.Log = hclog.NewNullLogger()
	}
	if c.MakeBranchRoom == nil {
		c.MakeBranchRoom = func() string { return "" }
	}
	if c.IsConnected == nil {
		c.IsConnected = func() bool { return true }
	}
	store, err := dirstore.OpenStore(c.Dir, c.Limit, c.Trash, c.Log)
	if err != nil {
		return nil, fmt.Errorf("open the caches of jobs in %s: %w", c.Dir, err)
	}
	discardKeptContexts(store)
	kept := pieces.NewStore(filepath.Join(c.Dir, "uploads"))
	stalls := transfer.NewStallWatch(c.IsConnected, c.Log)
	return &Manager{
		offers: offers.NewDir(filepath.Join(c.Dir, "artifacts")),
		store:  store, pieces: kept, stalls: stalls, transfers: transfer.NewManager(c.Connect, kept, stalls, c.Metrics),
		caches: caches.NewManager(store, c.MakeBranchRoom, c.Log, c.Metrics), workspaces: workspaces.NewManager(store, c.Log),
	}, nil
}

// Stalls returns the watch over all uploads. The connections from Config.Connect must tell it of stored
// pieces, and heed its IsLinkSlow.
func (m *Manager) Stalls() *transfer.StallWatch { return m.stalls }

// Run saves and maintains caches until ctx ends.
func (m *Manager) Run(ctx context.Context) {
	var background sync.WaitGroup
	defer background.Wait()
	background.Go(func() { m.caches.Run(ctx) })
	background.Go(func() { m.pieces.Maintain(ctx) })
	m.store.Maintain(ctx)
}

// CountSaves returns how many caches are being saved, or wait for it.
func (m *Manager) CountSaves() int { return m.caches.CountSaves() }

// HasCache reports whether a name from Attempt.LeftCache still stands for a cache on this worker.
func (m *Manager) HasCache(name string) bool { return m.store.HasCache(name) }

// ListSpareData returns the data that is kept only while the disk has ample room: the copies of branches, and uploads.
func (m *Manager) ListSpareData() []diskspace.Spare {
	return []diskspace.Spare{
		{Dir: m.store.Dir(), MinFree: dirstore.BranchMinFree, Prune: m.store.PruneUnreadBranches},
		{Dir: m.store.Dir(), MinFree: pieces.MinFreeBytes, Prune: m.pieces.Prune},
		// A copy that a job is cloning goes last, or each clone near the limit would evict its own source.
		{Dir: m.store.Dir(), MinFree: pieces.MinFreeBytes, Prune: m.store.PruneBranches},
	}
}

// Prune removes the caches that were not used for some time, oldest first, until enough is free.
func (m *Manager) Prune(ctx context.Context, unused time.Duration, enough func() bool) error {
	return m.store.Prune(ctx, time.Now().Add(-unused), enough)
}

// Attempt handles the files of one attempt. A nil Attempt has no source, inputs or caches.
type Attempt struct {
	manager   *Manager
	grant     transfer.Grant
	transfers *transfer.Attempt
	caches    *caches.Attempt
	workspace *workspaces.Attempt

	kept        *dirstore.Copy // the failed job's directory that this attempt has reopened
	hasKeptCopy bool           // the attempt runs in a copy of another client's kept directory
	cacheDirs   []string       // the paths of its caches in the attempt's directory

	offer       *offers.Offer // what KeepOffer has kept; nil: nothing
	isOfferLate bool
}

// Begin begins an attempt. Finish of its caches ends it.
func (m *Manager) Begin(g transfer.Grant) (*Attempt, error) {
	if (g.Spec.GetUpload() != "") != (g.Files.GetSource() != "") || len(g.Spec.GetInputs()) != len(g.Files.GetInputs()) {
		return nil, errors.New("the cluster has not said where the job's files are: upgrade all of its nodes")
	}
	t := m.transfers.Begin(g)
	return &Attempt{manager: m, grant: g, transfers: t, caches: m.caches.Begin(g, t), workspace: m.workspaces.Begin(g, t)}, nil
}

// LeftCache names a cache that the attempt has left on this worker; "": none.
func (a *Attempt) LeftCache() string {
	if a == nil {
		return ""
	}
	if jobkind.IsWorkspaceStep(a.grant.Spec) { // its hint stands for the caches, which outlast the workspace
		return cmp.Or(a.caches.LeftCache(), a.workspace.LeftCache())
	}
	return cmp.Or(a.workspace.LeftCache(), a.caches.LeftCache())
}

// Transfers returns the part of the attempt that downloads and uploads.
func (a *Attempt) Transfers() *transfer.Attempt {
	if a == nil {
		return nil
	}
	return a.transfers
}

// Caches returns the part of the attempt that handles caches.
func (a *Attempt) Caches() *caches.Attempt {
	if a == nil {
		return nil
	}
	return a.caches
}

// Workspace returns the part of the attempt that handles a workspace, or a checkout from layers.
func (a *Attempt) Workspace() *workspaces.Attempt {
	if a == nil {
		return nil
	}
	return a.workspace
}

// UnpackSource unpacks the uploaded directory, if the job has one, into the empty directory dir, and adds
// its files to sources if their times matter.
func (a *Attempt) UnpackSource(ctx context.Context, dir string, sources *filetimes.Sources, log io.Writer) error {
	if !a.Transfers().HasUpload() {
		return nil
	}
	if a.grant.Spec.GetLayers() != nil {
		return a.workspace.UnpackLayers(ctx, dir, sources, log)
	}
	return a.transfers.UnpackSingleBundle(ctx, dir, sources, log)
}

// OpenCaches puts the job's caches in their places. The caller must close them.
func (a *Attempt) OpenCaches(ctx context.Context, place caches.Place, log io.Writer) (*caches.Caches, error) {
	if !a.Caches().HasCaches() && !a.Workspace().HasWorkspace() {
		return nil, nil
	}
	c, err := a.caches.Resolve(place)
	if err != nil {
		return nil, err
	}
	a.cacheDirs = append(a.cacheDirs, c.ListDirs()...)
	// A kept checkout still contains its own caches. In a copy of one, outputs built from other
	// sources would look up to date.
	if a.kept != nil || a.hasKeptCopy {
		c.SkipCheckout()
	}
	if a.workspace.HasWorkspace() {
		err = a.workspace.AdoptCaches(ctx, c, place, log)
	} else {
		err = c.Open(ctx, log)
	}
	if err != nil {
		return nil, fmt.Errorf("prepare the job's caches: %w", err)
	}
	return c, nil
}
