//go:build linux

package chaostest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/proto/pb"
)

// These checks find needless elections, blame, waits and leaks. They ask only the cluster, because a worker
// that believes itself ready gets no job while the leader disagrees.

const (
	watchInterval = time.Second
	listTimeout   = 10 * time.Second
	unreadyLimit  = 30 * time.Second
)

// leadership is the newest term that a node knows, and its leader.
type leadership struct {
	term   uint64
	leader string
}

func (l leadership) String() string { return fmt.Sprintf("term %d, led by %q", l.term, l.leader) }

func (s *soak) readLeadership() (newest leadership) {
	for _, n := range s.Nodes {
		if status := s.status(n); status.Term > newest.term {
			newest = leadership{status.Term, status.LeaderName}
		}
	}
	return newest
}

// forbidElections wraps a fault of a machine that is only a worker.
func (s *soak) forbidElections(inject func(injection)) func(injection) {
	return func(f injection) {
		begun := time.Now()
		before := s.readLeadership()
		inject(f)
		s.waitUntilHealthy()
		if after := s.readLeadership(); after.term != before.term {
			s.fail("%s the fault of a worker has caused an election: %v has followed %v; see that leader's log from %s on",
				formatNow(), after, before, begun.Format(time.TimeOnly))
		}
	}
}

// checkLeaks fails if a node has a goroutine that nothing can wake any more.
func (s *soak) checkLeaks() {
	for _, n := range s.Nodes {
		var profile string
		s.waitFor(func() (err error) {
			profile, err = s.readDiagnosticFile(n.Name, "leaked-goroutines.txt")
			return err
		})
		if !strings.HasPrefix(profile, "goroutineleak profile: total 0\n") {
			s.fail("%s %s has leaked goroutines:\n%s", formatNow(), n.Name, profile)
		}
	}
}

func (s *soak) readDiagnosticFile(node, name string) (string, error) {
	files, err := s.direct[node].Members().Diagnose(s.t.Context(), &pb.DiagnoseRequest{})
	if err != nil {
		return "", err
	}
	var text strings.Builder
	for {
		part, err := files.Recv()
		if errors.Is(err, io.EOF) {
			return text.String(), nil
		} else if err != nil {
			return "", err
		}
		if part.File == name {
			text.Write(part.Data)
		}
	}
}

func formatNow() string { return time.Now().Format(time.TimeOnly) }

// workerWatch follows what the cluster says of its workers.
type workerWatch struct {
	*soak
	isBlamed map[string]bool
	unready  map[string]*unreadyPeriod

	longestWait       time.Duration // the most of unreadyLimit that a worker has used
	longestWaitWorker *pb.Worker
}

// unreadyPeriod is a time between faults in which a worker is not ready.
type unreadyPeriod struct {
	begun      time.Time
	excusedAt  time.Time // when the worker last removed something, or had nothing to remove; at first, begun
	disk       *pb.Disk
	isReported bool
}

// watchWorkers checks the workers of all pools until ctx ends.
func (s *soak) watchWorkers(ctx context.Context) {
	w := &workerWatch{soak: s, isBlamed: map[string]bool{}, unready: map[string]*unreadyPeriod{}}
	repeatEvery(ctx, watchInterval, func(int) { w.checkAllWorkers(ctx) })
	if w.longestWaitWorker != nil {
		s.t.Logf("the longest that a worker was unready without an excuse: %v (%v)", w.longestWait.Round(time.Second), w.longestWaitWorker)
	}
}

func (w *workerWatch) checkAllWorkers(watching context.Context) {
	ctx, cancel := context.WithTimeout(watching, listTimeout)
	defer cancel()
	wasInjecting := w.isInjecting.Load()
	list, err := w.AdminClient.Admin().ListWorkers(ctx, &pb.ListWorkersRequest{})
	isBetweenFaults := !wasInjecting && !w.isInjecting.Load()
	if err != nil || !isBetweenFaults {
		clear(w.unready)
	}
	if err != nil {
		if isBetweenFaults && watching.Err() == nil {
			w.t.Logf("%s cannot list the workers: %v", formatNow(), err)
		}
		return
	}
	for _, worker := range list.Workers {
		w.checkBlame(worker)
		if isBetweenFaults {
			w.checkReadiness(worker)
		}
	}
}

func (w *workerWatch) checkBlame(worker *pb.Worker) {
	wasBlamed := w.isBlamed[worker.Name]
	w.isBlamed[worker.Name] = worker.Blame != nil
	switch {
	case worker.Blame == nil || wasBlamed:
	case worker.Name == newWorker:
		w.ledger.addCount("times that the worker without the host key was blamed", 1)
	default:
		w.fail("%s the sound worker %s is blamed: %v", formatNow(), worker.Name, worker)
	}
}

func (w *workerWatch) checkReadiness(worker *pb.Worker) {
	now := time.Now()
	period := w.unready[worker.Name]
	if worker.State == statename.WorkerReady {
		if period != nil && now.Sub(period.begun) >= unreadyLimit {
			w.t.Logf("%s %s is ready again after %v", formatNow(), worker.Name, now.Sub(period.begun).Round(time.Second))
		}
		delete(w.unready, worker.Name)
		return
	}
	if period == nil {
		period = &unreadyPeriod{begun: now, excusedAt: now}
		w.unready[worker.Name] = period
		w.ledger.addCount("times that a worker was seen unready between faults", 1)
	}
	hasRemovedSomething := period.disk != nil && worker.Disk.GetFreeBytes() > period.disk.FreeBytes
	period.disk = worker.Disk
	if hasRemovedSomething || hasNothingToRemove(worker) {
		period.excusedAt = now
	}
	wait := now.Sub(period.excusedAt)
	if wait > w.longestWait {
		w.longestWait = wait
		w.longestWaitWorker = worker
	}
	if wait >= unreadyLimit && !period.isReported {
		period.isReported = true
		w.fail("%s %s has been unready since %s, and has removed nothing since %s: %v",
			formatNow(), worker.Name, period.begun.Format(time.TimeOnly), period.excusedAt.Format(time.TimeOnly), worker)
	}
}

// hasNothingToRemove reports whether a worker has pruned all that it can. Only the text of its reason says so.
func hasNothingToRemove(worker *pb.Worker) bool {
	waitsForJobs := worker.Running > 0 && strings.Contains(worker.Why, "waiting for running jobs to end")
	return waitsForJobs || strings.Contains(worker.Why, "was not enough: remove other files")
}
