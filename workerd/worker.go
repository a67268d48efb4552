package workerd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/internal/protocol/statustext"
	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/internal/sys/dataformat"
	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
	"github.com/weirbuild/weir/workerd/internal/consoles"
	"github.com/weirbuild/weir/workerd/internal/daemon/consoledial"
	"github.com/weirbuild/weir/workerd/internal/daemon/credentials"
	"github.com/weirbuild/weir/workerd/internal/daemon/joblog"
	"github.com/weirbuild/weir/workerd/internal/daemon/statedir"
	"github.com/weirbuild/weir/workerd/internal/diskspace"
	"github.com/weirbuild/weir/workerd/internal/health"
	"github.com/weirbuild/weir/workerd/internal/jobfiles"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/cachehints"
	"github.com/weirbuild/weir/workerd/internal/journal"
	"github.com/weirbuild/weir/workerd/internal/process/systemd"
	"github.com/weirbuild/weir/workerd/internal/trash"
	"github.com/weirbuild/weir/workerd/logship"
	"github.com/weirbuild/weir/workerd/session"
	"github.com/weirbuild/weir/workerd/spool"
	"github.com/weirbuild/weir/workerd/watchdog"
)

// RefusedError means that the cluster will never accept this worker: starting it again
// with the same capability would not help.
type RefusedError = session.RefusedError

// Env holds the resources from which executors are built. Only this worker uses these directories,
// since the state directory is locked.
type Env struct {
	StateDir   string // 0700; jobs must not reach it
	WorkDir    string
	Logger     hclog.Logger
	Registerer prometheus.Registerer
	// HasServed says that a cluster has admitted the worker before this start.
	HasServed bool
	// Trash deletes the directories of jobs in the background, so that their results need not wait.
	// It may be nil.
	Trash *trash.Bin
	// AddCache registers a cache to be pruned when its disk runs short. No new job starts during
	// the pruning.
	AddCache func(diskspace.Cache)
	// AddSpare registers data that is given up before any cache. It may be nil.
	AddSpare func(diskspace.Spare)
	// Feature adds the label NAME=yes, which tells jobs that they can use something on
	// this machine. A label that the operator set wins.
	Feature func(name string)
	// ReportIsolation tells the cluster the ways in which the worker fails to isolate clients from
	// each other. It also names the logins that no client may use.
	ReportIsolation func(*pb.ClientIsolation)
	// ReportResources tells the cluster what the worker can give to jobs.
	ReportResources func(*pb.WorkerResources)
	// AddPlatform tells the cluster that containers can run as one of jobkind.ContainerPlatforms.
	AddPlatform func(name string)
	// ReportGit tells the cluster why git does not run, or with nil that it runs again. Meanwhile the
	// worker gets only jobs without a repository. It may be called once Open has returned.
	ReportGit func(broken error)
	// SetHealthCommand tells the worker how to run Config.HealthCommand; see health.Config.
	SetHealthCommand func(run func(context.Context) error)
}

// Build makes the executors, keyed by the kind of job that each runs; see package jobkind.
type Build func(Env) (map[string]executor.Executor, error)

// Worker is one worker daemon. Its session gets jobs from the cluster's leader, and its executors run them, one
// executor for each kind of job. Results wait in the journal and logs in the spool, both on disk, until the
// cluster has them.
type Worker struct {
	cfg       Config
	log       hclog.Logger
	reg       *prometheus.Registry
	metrics   *metrics
	executors map[string]executor.Executor
	resources *pb.WorkerResources         // nil: unknown
	missing   map[string]executor.Missing // by kind of job
	platforms jobkind.Features            // those that its containers can run as

	state      *statedir.Dir
	journal    *journal.Journal
	spool      *spool.Spool
	session    *session.Session
	health     *health.Checker
	outside    []executor.Dependent // the executors that need a service outside the worker, such as a daemon
	paced      executor.Paced       // an executor that limits its own number of jobs; may be nil
	impaired   executor.Impaired    // an executor that can warn of a fault of the machine; may be nil
	pruner     *diskspace.Pruner
	trash      *trash.Bin
	files      *jobfiles.Manager
	cluster    atomic.Pointer[statedir.Cluster] // the cluster's id and addresses, from the latest session
	disk       atomic.Pointer[pb.Disk]          // the disk with the least free space, as last measured
	keys       credentials.Keyring
	cacheHints *cachehints.Record
	table      *attemptTable
	offers     *offerTable           // packed artifacts of ended attempts, which the cluster may still ask for
	awaited    outage.AwaitedServers // the servers for which jobs have waited lately
	consoles   *consoles.Hub
	watchdog   watchdog.Watchdog
	http       *httpServer // nil: no metrics are served
	attempts   sync.WaitGroup

	sentStatus  atomic.Pointer[pb.WorkerStatus] // the last one that the session has asked for
	wasAdmitted atomic.Bool                     // a leader has welcomed this process
	shutdown    *shutdown
}

// Open locks the state directory, loads what an earlier process left there, and builds
// the executors. cfg must be complete; see [Config.Complete].
func Open(cfg Config, build Build, log hclog.Logger) (*Worker, error) {
	w := &Worker{
		cfg:      cfg,
		log:      log.Named("worker"),
		reg:      newRegistry(),
		table:    newAttemptTable(cfg.Slots, cfg.ExtraSlots),
		shutdown: newShutdown(),
		offers:   newOfferTable(),
	}
	w.metrics = newMetrics(w.reg)
	dialer := &consoledial.Dialer{Pool: cfg.Pool, Worker: cfg.Name, Link: func() *session.Link { return w.session.Link() }}
	w.consoles = consoles.NewHub(dialer.AnswerTicket, w.log.Named("consoles"))
	err := w.openResources(build)
	if _, newer := errors.AsType[*dataformat.NewerError](err); newer {
		err = dataformat.Explain(cfg.StateDir, err)
	}
	if err == nil && cfg.Version != "" {
		// only a hint, so a full disk must not keep the worker from starting
		_ = dataformat.Note(cfg.StateDir, cfg.Version)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("start worker: %w", err), w.close())
	}
	w.registerGauges(w.reg)
	return w, nil
}

// failInterrupted stores a result for every attempt that a restart interrupted, and
// finishes its log. If the disk is full, the result is reported from memory.
func (w *Worker) failInterrupted() {
	for _, l := range w.journal.Unfinished() {
		o := restartedOutcome()
		w.log.Info("attempt was interrupted by a restart", "lease", l.Number, "job", l.Job)
		w.explainInLog(spool.ID{Lease: l.Number, Job: l.Job, Attempt: l.Attempt}, errors.New(o.Message))
		if err := w.journal.Finish(l.Number, o); err != nil {
			w.log.Error("could not store the result of an interrupted attempt", "lease", l.Number, "error", err)
		}
		w.metrics.observeAttempt(outcomeLabels[o.Kind], 0)
	}
	for _, l := range w.spool.Pending() {
		// A log is still open here if the restart came after the command's exit.
		o := w.journal.Result(l.ID().Lease)
		note := ""
		if offer := w.offers.findOffer(l.ID().Lease); offer != nil {
			o = offer.Result
			note = executor.LateArtifactsLine + "\n"
		}
		switch o.GetKind() {
		case pb.OutcomeKind_OUTCOME_SUCCEEDED, pb.OutcomeKind_OUTCOME_FAILED:
			if err := joblog.EnsureLastLine(l, w.cfg.Name, note+executor.LastLine(o)); err != nil {
				w.log.Warn("could not write the result to the job log", "lease", l.ID().Lease, "error", err)
			}
		case pb.OutcomeKind_OUTCOME_WORKER_RESTARTED:
			w.explainInLog(l.ID(), errors.New(o.Message))
		}
		if _, err := l.Finish(); err != nil {
			w.log.Error("could not finish job log", "lease", l.ID().Lease, "error", err)
		}
	}
}

// Run runs the worker until it is drained or stopped, and then returns nil. It returns a
// *[RefusedError] if the cluster will never accept this worker. When ctx ends, Run behaves
// as after Stop. No process of the worker is left when it returns; call Restart to learn
// whether to start it again.
func (w *Worker) Run(ctx context.Context) error {
	w.log.Info("worker starts", "name", w.cfg.Name, "pool", w.cfg.Pool, "slots", w.cfg.Slots, "metrics", w.http.listenAddress(),
		"unacknowledged_results", w.journal.Waiting(), "version", w.cfg.Version)
	if systemd.IsInPrivateTmp("/tmp") {
		w.log.Warn("the worker's unit has PrivateTmp, so no job can start once somebody has emptied /tmp: " +
			"remove that line from the unit, run systemctl daemon-reload, and restart the worker")
	}
	background, end := context.WithCancel(context.WithoutCancel(ctx))
	defer end()
	group, background := errgroup.WithContext(background)
	group.Go(func() error { return w.session.Run(background) })
	group.Go(func() error { return w.shipLogs(background) })
	group.Go(func() error { w.spool.Run(background, w.spoolFailed); return nil })
	group.Go(func() error { w.consoles.Run(background); return nil })
	group.Go(func() error { w.keepHealthy(background); return nil })
	group.Go(func() error { w.health.Run(background); return nil })
	group.Go(func() error { w.watchCacheHints(background); return nil })
	group.Go(func() error { w.pruner.Run(background, w.StatusChanged); return nil })
	group.Go(func() error { w.trash.Run(background); return nil })
	group.Go(func() error { w.files.Run(background); return nil })
	group.Go(func() error { w.runOffers(background); return nil })
	if w.http != nil {
		group.Go(func() error { return w.http.run(background) })
	}
	group.Go(func() error { w.retireWhenIdle(background); return nil })
	w.runUntilShutdown(ctx, background)
	w.leaveCluster(background.Done())
	w.trash.Stop()
	end()
	err := group.Wait()
	w.attempts.Wait()
	w.trash.Run(background) // delete what the last attempts have discarded
	w.storeCacheHints()
	if err == nil && w.Restart() {
		w.runUpdate(ctx)
	}
	w.log.Info("worker stopped", "unacknowledged_results", w.journal.Waiting())
	return errors.Join(err, w.close())
}

// close releases everything that openResources has acquired, in reverse order.
func (w *Worker) close() error {
	var errs []error
	if w.http != nil {
		errs = append(errs, w.http.close())
	}
	if w.spool != nil {
		errs = append(errs, w.spool.Close())
	}
	if w.journal != nil {
		errs = append(errs, w.journal.Close())
	}
	if w.state != nil {
		errs = append(errs, w.state.Close())
	}
	return errors.Join(errs...)
}

// shipLogs delivers logs over their own connection.
func (w *Worker) shipLogs(ctx context.Context) error {
	// logship.Run returns only when ctx ends, so its error is of no interest.
	_ = logship.Run(ctx, logship.Config{
		Dial: w.dialLogs, Moved: w.session.LinkChanged, Spool: w.spool, Logger: w.log.Named("logs"), Registerer: w.reg,
	})
	return nil
}

func (w *Worker) dialLogs(ctx context.Context) (logship.Stream, *pb.LogHello, error) {
	link, err := w.session.WaitLink(ctx)
	if err != nil {
		return nil, nil, err
	}
	ctx, conn, err := link.Dial(ctx)
	if err != nil {
		return nil, nil, err
	}
	stream, err := pb.NewWorkerServiceClient(conn).ShipLogs(ctx)
	if err != nil {
		return nil, nil, err
	}
	return stream, &pb.LogHello{Pool: w.cfg.Pool, Name: w.cfg.Name, InstanceKey: w.state.Key, Relay: link.Relay}, nil
}

func (w *Worker) spoolFailed(err error) {
	w.log.Error("could not sync job logs to disk: a machine crash may lose logs that the cluster has not sealed yet", "error", err)
}

// keepHealthy retries writes that the disk refused, and sends the worker's status whenever it differs from
// the last one sent. That message may have seen a shortage that began and ended between two ticks.
func (w *Worker) keepHealthy(ctx context.Context) {
	tick := time.Tick(healthInterval)
	logged := ""
	for {
		w.measureDisk()
		select {
		case <-ctx.Done():
			return
		case <-tick:
		}
		_ = w.journal.Sync() // noNewJobsReason reports the error
		w.finishLogs()
		why := w.noNewJobsReason()
		if why != logged {
			w.logReady(logged, why)
			logged = why
		}
		if !proto.Equal(w.buildStatus(why), w.sentStatus.Load()) {
			w.StatusChanged()
		}
	}
}

const healthInterval = 2 * time.Second

// logReady logs when the worker stops taking new jobs, and when it takes them again. It
// ignores a reason that differs only in numbers, such as free bytes.
func (w *Worker) logReady(told, why string) {
	switch {
	case why == "":
		w.log.Info("takes new jobs again")
	case !w.isLeaving() && numbers.ReplaceAllString(why, "") != numbers.ReplaceAllString(told, ""):
		w.log.Warn("takes no new jobs", "why", why)
	}
}

var numbers = lazyregexp.New(`[0-9]+`)

// finishLogs tries again to finish the logs of attempts that have ended. It ignores errors, because
// the first failure was already logged. Finish also marks a log as changed, so that logship tries
// again to send a log that it could not read.
func (w *Worker) finishLogs() {
	for _, l := range w.spool.Pending() {
		if _, runs := w.table.findAttempt(l.ID().Lease); !runs {
			_, _ = l.Finish()
		}
	}
}

// noNewJobsReason returns the reason why the worker takes no new jobs, or "" if it takes them.
func (w *Worker) noNewJobsReason() string {
	if w.isLeaving() {
		return statustext.Draining
	}
	if err := w.journal.Err(); err != nil {
		return oneLine(err.Error())
	}
	if _, used, limit := w.spool.Usage(); used >= limit {
		return fmt.Sprintf("the log spool is full: the cluster has not sealed %d bytes yet", used)
	}
	if why := w.pruner.Why(); why != "" {
		return why
	}
	for _, dir := range w.jobDirs() {
		if why := diskspace.Shortage(dir, w.cfg.MinFree); why != "" {
			return why
		}
	}
	return oneLine(cmp.Or(w.missingService(), w.health.Why()))
}

// jobDirs returns the directories that jobs fill.
func (w *Worker) jobDirs() []string {
	dirs := []string{w.cfg.StateDir, w.cfg.WorkDir}
	for _, c := range w.pruner.Caches {
		dirs = append(dirs, c.Dir)
	}
	return dirs
}

// measureDisk stores the size and free space of the disk with the least free space in w.disk.
// Heartbeats only read the stored value, so that a disk that hangs does not hold them up.
func (w *Worker) measureDisk() {
	var least *pb.Disk
	for _, dir := range w.jobDirs() {
		if free, size, err := diskspace.Usage(dir); err == nil && (least == nil || free < least.FreeBytes) {
			least = &pb.Disk{FreeBytes: free, SizeBytes: size}
		}
	}
	w.disk.Store(least)
}

func (w *Worker) isLeaving() bool { return syncs.IsClosed(w.shutdown.begun) }

// StatusChanged makes the worker report its status now, as when the MaxJobs of an executor has changed.
func (w *Worker) StatusChanged() { w.session.StatusChanged() }
