package health

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/proto/pb"
)

const (
	// logSilenceTimeout is how long a drain waits for a worker's logs while no byte of them is stored.
	logSilenceTimeout = 30 * time.Second
	// maxSilenceStep is the most that one poll adds to such a silence, so that an outage of the cluster does not count.
	maxSilenceStep = 3 * time.Second
)

var errDrainTimeout = errors.New("the drain has timed out")

// AwaitIdle waits until the machines of the named workers of the pool can be deleted: they run no jobs, and the
// cluster has their artifacts and logs. It reports its progress, and keeps waiting when the leader changes.
func (r *DrainReporter) AwaitIdle(ctx context.Context, names []string, timeout time.Duration) error {
	if timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, timeout, errDrainTimeout)
		defer cancel()
	}
	defer r.Env.EndProgress()
	d := &drainWait{
		DrainReporter: r,
		names:         names,
		wanted:        map[string]bool{},
		silences:      map[string]*logSilence{},
		artifacts:     map[string]uint32{},
	}
	for _, name := range names {
		d.wanted[name] = true
	}
	err := cmdenv.PollUntil(ctx, cmdenv.WorkerPollInterval, func() (bool, error) { return d.checkWorkers(ctx) })
	switch {
	case !errors.Is(err, errDrainTimeout):
		return err
	case d.delivery != "":
		return fmt.Errorf("the cluster still lacks %s after %v; the workers stay paused", d.delivery, timeout)
	}
	return fmt.Errorf("jobs are still running after %v; the workers stay paused (to stop the jobs, use weir worker evict)", timeout)
}

// drainWait is the state of AwaitIdle.
type drainWait struct {
	*DrainReporter
	names     []string
	wanted    map[string]bool
	delivery  string // what the drain waits for once no job runs; empty: it waits for jobs
	silences  map[string]*logSilence
	artifacts map[string]uint32 // how many jobs were waiting for each worker's artifacts at the last look
}

// logSilence measures for how long nothing of a worker's logs has been stored.
type logSilence struct {
	logs     uint32
	bytes    int64
	polledAt time.Time
	length   time.Duration
}

// checkWorkers reports whether the drain is over.
func (d *drainWait) checkWorkers(ctx context.Context) (isOver bool, err error) {
	workers, err := d.listWorkers(ctx, d.delivery != "")
	if err == nil && d.delivery == "" && !slices.ContainsFunc(workers, runsJobs) {
		workers, err = d.listWorkers(ctx, true) // only now, since that is much work for the leader
	}
	if err != nil {
		return false, err
	}
	if busy, jobs := sumOver(workers, (*pb.Worker).GetRunning); jobs > 0 {
		d.delivery = ""
		d.ReportProgress(ctx, fmt.Sprintf("%s on %s: %s", ui.Count(jobs, "job is still running", "jobs are still running"),
			ui.Count(len(busy), "worker", "workers"), ui.AbbreviateNames(busy)), busy...)
		d.Env.ShowProgress("waiting for %s", ui.Count(jobs, "job", "jobs"))
		return false, nil
	}
	d.warnOfLostArtifacts(workers)
	hasWaited := d.delivery != ""
	d.delivery = d.describeDelivery(workers)
	switch {
	case d.delivery == "" && len(d.names) == 1:
		d.ReportProgress(ctx, "no jobs are running on "+d.names[0])
	case d.delivery == "":
		d.ReportProgress(ctx, "no jobs are running on them")
	case hasWaited: // a log usually follows its result in a moment
		d.ReportProgress(ctx, "waiting for "+d.delivery)
		d.Env.ShowProgress("waiting for %s", d.delivery)
	}
	return d.delivery == "", nil
}

func runsJobs(w *pb.Worker) bool { return w.Running > 0 }

func (d *drainWait) listWorkers(ctx context.Context, withDeliveries bool) ([]*pb.Worker, error) {
	list, err := d.Cluster.Admin().ListWorkers(ctx, &pb.ListWorkersRequest{Pool: d.Pool, WithDeliveries: withDeliveries})
	return slices.DeleteFunc(list.GetWorkers(), func(w *pb.Worker) bool { return !d.wanted[w.Name] }), err
}

// warnOfLostArtifacts warns if jobs have stopped waiting for the artifacts of a worker that is out of contact.
func (d *drainWait) warnOfLostArtifacts(workers []*pb.Worker) {
	for _, w := range workers {
		before := d.artifacts[w.Name]
		now := w.Deliveries.GetArtifacts()
		if now < before && (!w.Connected || w.State == statename.WorkerSilent) {
			d.Env.PrintStatus("warning: worker %s is out of contact, so the artifacts of %s may be lost; see weir worker show %s %[1]s",
				ui.Clean(w.Name), ui.Count(int(before-now), "job", "jobs"), d.Pool)
		}
		d.artifacts[w.Name] = now
	}
}

// describeDelivery says what the drain still waits for from workers that run no jobs, or returns "".
func (d *drainWait) describeDelivery(workers []*pb.Worker) string {
	if senders, jobs := sumOver(workers, func(w *pb.Worker) uint32 { return w.Deliveries.GetArtifacts() }); jobs > 0 {
		return fmt.Sprintf("the artifacts of %s from %s", ui.Count(jobs, "job", "jobs"), ui.AbbreviateNames(senders))
	}
	if senders, logs := sumOver(workers, d.countAwaitedLogs); logs > 0 {
		return fmt.Sprintf("the rest of %s from %s", ui.Count(logs, "log", "logs"), ui.AbbreviateNames(senders))
	}
	return ""
}

// countAwaitedLogs returns for how many of a worker's logs the drain waits. It warns when it gives up on them.
func (d *drainWait) countAwaitedLogs(w *pb.Worker) uint32 {
	logs := w.Deliveries.GetLogs()
	bytes := w.Deliveries.GetStoredLogBytes()
	now := d.Env.Now()
	s := d.silences[w.Name]
	isUnchanged := s != nil && s.logs == logs && s.bytes == bytes
	switch {
	case logs == 0 || !isUnchanged:
		d.silences[w.Name] = &logSilence{logs: logs, bytes: bytes, polledAt: now}
		return logs
	case s.length >= logSilenceTimeout:
		return 0
	}
	s.length += min(now.Sub(s.polledAt), maxSilenceStep)
	s.polledAt = now
	if s.length < logSilenceTimeout {
		return logs
	}
	d.Env.PrintStatus("warning: the cluster lacks the rest of %s from worker %s, and has stored none of it for %v; "+
		"deleting its machine loses that",
		ui.Count(int(logs), "log", "logs"), ui.Clean(w.Name), logSilenceTimeout)
	return 0
}

// sumOver adds up a count, and returns the names of the workers for which it is not 0.
func sumOver(workers []*pb.Worker, count func(*pb.Worker) uint32) (names []string, sum int) {
	for _, w := range workers {
		if n := count(w); n > 0 {
			names = append(names, w.Name)
			sum += int(n)
		}
	}
	return names, sum
}
