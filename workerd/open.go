package workerd

import (
	"context"
	"maps"
	"path/filepath"
	"slices"

	"github.com/weirbuild/weir/internal/network/dial"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/daemon/credentials"
	"github.com/weirbuild/weir/workerd/internal/daemon/labels"
	"github.com/weirbuild/weir/workerd/internal/daemon/metricspages"
	"github.com/weirbuild/weir/workerd/internal/daemon/statedir"
	"github.com/weirbuild/weir/workerd/internal/diskspace"
	"github.com/weirbuild/weir/workerd/internal/journal"
	"github.com/weirbuild/weir/workerd/internal/trash"
	"github.com/weirbuild/weir/workerd/session"
	"github.com/weirbuild/weir/workerd/spool"
)

// A worker opens its stores first, since that locks the state directory. It then builds its
// executors, and configures its session last, since the session tells the cluster what they can do.

// openResources opens everything that Run needs. After an error, the caller must call close.
func (w *Worker) openResources(build Build) error {
	if err := w.openStores(); err != nil {
		return err
	}
	built, err := w.openExecutors(build)
	if err != nil {
		return err
	}
	if w.http, err = w.listenHTTP(); err != nil {
		return err
	}
	if err := w.configureSession(built); err != nil {
		return err
	}
	w.loadOffers()
	w.failInterrupted()
	return nil
}

// openStores opens the state directory, the journal and the spool, and sets up what frees disk space.
func (w *Worker) openStores() error {
	var err error
	if w.state, err = statedir.Open(w.cfg.StateDir, w.cfg.InstanceKey, w.log); err != nil {
		return err
	}
	w.journal, err = journal.Open(w.cfg.StateDir, journal.Options{
		Logger:     w.log.Named("journal"),
		Synced:     w.metrics.observeFsync,
		Sync:       w.cfg.syncJournal,
		MeasureLog: w.measureLog,
	})
	if err != nil {
		return err
	}
	if w.spool, err = spool.Open(filepath.Join(w.cfg.StateDir, statedir.SpoolDir), w.cfg.SpoolLimit); err != nil {
		return err
	}
	w.markShortenedLogs()
	// Allow two trees per slot, since a job in a container leaves its checkout and its root file
	// system.
	w.trash = trash.New(max(4, 2*w.cfg.Slots), 2*w.cfg.MinFree, w.log.Named("trash"))
	w.pruner = &diskspace.Pruner{
		AwaitDeletions: w.trash.Wait,
		MinFree:        w.cfg.MinFree,
		Log:            w.log.Named("disk-pruner"),
		Took:           w.metrics.observePrune,
		Running: func() int {
			n, _ := w.table.currentLoad()
			return n
		},
	}
	return nil
}

// builtExecutors is what the session must know about the executors and the machine.
type builtExecutors struct {
	executors map[string]executor.Executor // as Build has returned them, without executor.Standard
	labels    []*pb.Label                  // those that were detected, as opposed to the operator's
	isolation *pb.ClientIsolation          // nil: not reported
	hasServed bool                         // a cluster had admitted the worker before this start
}

// openExecutors builds the executors, and opens what depends on them: the jobs' files, the health
// checks and the cache hints.
func (w *Worker) openExecutors(build Build) (*builtExecutors, error) {
	built := &builtExecutors{labels: labels.Detect(), hasServed: w.state.Cluster.ID != ""}
	var healthCommand func(context.Context) error
	executors, err := build(Env{
		StateDir:         w.cfg.StateDir,
		WorkDir:          w.cfg.WorkDir,
		Logger:           w.log,
		Registerer:       w.reg,
		Trash:            w.trash,
		HasServed:        built.hasServed,
		AddCache:         func(c diskspace.Cache) { w.pruner.Caches = append(w.pruner.Caches, c) },
		AddSpare:         func(s diskspace.Spare) { w.pruner.SpareData = append(w.pruner.SpareData, s) },
		Feature:          func(name string) { built.labels = append(built.labels, &pb.Label{Name: name, Value: "yes"}) },
		ReportResources:  func(r *pb.WorkerResources) { w.resources = r },
		AddPlatform:      func(name string) { w.platforms |= jobkind.PlatformFeature(name) },
		ReportGit:        w.reportGit,
		SetHealthCommand: func(run func(context.Context) error) { healthCommand = run },
		ReportIsolation:  func(i *pb.ClientIsolation) { built.isolation = i },
	})
	if err != nil {
		return nil, err
	}
	built.executors = executors
	if err := w.openFiles(); err != nil {
		return nil, err
	}
	w.executors = map[string]executor.Executor{}
	for kind, e := range executors {
		w.executors[kind] = executor.Standard(e, w.cfg.Name)
	}
	w.health = w.newHealthChecker(executors, healthCommand)
	if err := w.openCacheHints(executors); err != nil {
		return nil, err
	}
	return built, nil
}

// configureSession makes the worker's session with the leader. Run connects it.
func (w *Worker) configureSession(built *builtExecutors) error {
	given, err := labels.Parse(w.cfg.Labels)
	if err != nil {
		return err
	}
	pages, err := metricspages.New(w.reg, w.cfg.MetricsPages)
	if err != nil {
		return err
	}
	pages.From = w.cfg.Page
	w.keys.Set(w.cfg.keys)
	updateError, err := w.state.UpdateError()
	if err != nil {
		return err
	}
	var update func()
	if w.cfg.UpdateCommand != "" || w.cfg.Update != nil {
		update = w.beginUpdate
	}
	proxy, err := dial.ParseProxy(w.cfg.HTTPProxy)
	if err != nil {
		return err
	}
	missing := w.findMissingFeatures(built.executors)
	w.session = session.New(session.Config{
		Update:      update,
		UpdateError: updateError,
		IsAlive:     w.cfg.IsAlive,
		Page:        pages.Gzipped,
		Disk:        w.disk.Load,
		Exited:      w.listExited,
		Sending:     w.offers.listDeliveries,
		HandsBack:   w.cfg.HandBack,
		LostJournal: func() bool { return built.hasServed && w.journal.MayLackLeases() },
		Console:     w.consoles.QueueTicket,
		Capability:  w.cfg.capability,
		FreeCleared: w.freeClearedCaches,
		Keys:        credentials.KeyIDs(w.cfg.keys),
		Pool:        w.cfg.Pool,
		Name:        w.cfg.Name,
		InstanceKey: w.state.Key,
		Slots:       uint32(w.cfg.Slots),
		ExtraSlots:  uint32(w.cfg.ExtraSlots),
		Labels:      labels.WithFound(given, built.labels),
		Kinds:       slices.Sorted(maps.Keys(built.executors)),
		Version:     w.cfg.Version,
		Revision:    w.cfg.Revision,
		Level:       w.cfg.FeatureLevel,
		Features:    (featuresOf(built.executors)&^missing.Set() | w.platforms).Names(),
		Missing:     missing.List(),
		Isolation:   built.isolation,
		Resources:   w.resources,
		Addresses:   w.state.Cluster.Addresses,
		ClusterID:   w.state.Cluster.ID,
		Proxy:       proxy,

		Move:           w.moveJobs,
		AwaitedServers: w.awaited.ListRecent,

		ShortestRenewalTimeout: w.findShortestRenewalTimeout,
	}, host{w}, w.log.Named("session"), w.reg)
	return nil
}
