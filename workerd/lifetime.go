package workerd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/pflag"
	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/proto/pb"
)

// Lifetime holds the settings of an ephemeral worker: when it exits, and what it does then.
type Lifetime struct {
	ExitWhenIdle time.Duration // 0: never
	OneJob       bool
	HandBack     bool // Terminate kills the jobs and hands them back, instead of draining
	ForgetOnExit bool
}

// LifetimeFlagNames are the flags of a Lifetime, for a section of the help.
const LifetimeFlagNames = "exit-when-idle one-job hand-back forget-on-exit"

func (l *Lifetime) addFlags(fs *pflag.FlagSet) {
	fs.DurationVar(&l.ExitWhenIdle, "exit-when-idle", l.ExitWhenIdle,
		"exit after this `time` without a job, counted from the first connection to the cluster; 0: never")
	fs.BoolVar(&l.OneJob, "one-job", l.OneJob, "run one job, deliver its result, log and artifacts, and exit")
	fs.BoolVar(&l.HandBack, "hand-back", l.HandBack,
		"at SIGTERM, kill running jobs and let them start elsewhere at once, without costing them an attempt; for spot machines")
	fs.BoolVar(&l.ForgetOnExit, "forget-on-exit", l.ForgetOnExit,
		"remove this worker from the cluster's list when it exits, except for an update or SIGUSR2")
}

var errShuttingDown = errors.New("the worker is shutting down")

// describeHandBack returns why a worker with --hand-back stops an attempt, for the job's log.
func describeHandBack(a *attempt) error {
	var spec pb.JobSpec
	_ = proto.Unmarshal(a.grant.Spec, &spec) // the attempt itself reports an unreadable spec
	if spec.AtMostOnce {
		return errShuttingDown
	}
	return fmt.Errorf("%w, and hands the job back to the cluster", errShuttingDown)
}

// grantRefusedError says why a worker does not start a granted job, which loses no attempt for that.
type grantRefusedError struct{ why string }

func (e *grantRefusedError) Error() string { return e.why }

// Terminate is called when the worker's machine is about to shut down. It acts as Drain or, with
// [Lifetime.HandBack], Stop. Jobs that are handed back lose no attempt.
func (w *Worker) Terminate() {
	phase := phaseDraining
	if w.cfg.HandBack {
		phase = phaseStopping
	}
	w.shutdown.enterPhase(phase, byOperator|byMachine)
}

// isHandingBack reports whether jobs that are killed now go back to the cluster.
func (w *Worker) isHandingBack() bool { return w.cfg.HandBack && w.shutdown.isCaused(byMachine) }

// retireWorker starts a drain that the worker has decided on itself, as for --one-job or
// --exit-when-idle.
func (w *Worker) retireWorker(why string) {
	if !w.shutdown.isCaused(byRetirement) {
		w.log.Info("takes no more jobs, and will exit", "why", why)
	}
	w.shutdown.enterPhase(phaseDraining, byRetirement)
	w.StatusChanged() // Report this before any result, so that the leader does not fill the freed slots.
}

// admitAttempt adds an attempt to the table. It returns an error if the attempt must not run.
func (w *Worker) admitAttempt(a *attempt) error {
	refusal := w.table.addAttempt(a)
	if w.cfg.OneJob {
		w.table.refuseNewGrants("the worker runs only one job")
		w.retireWorker("--one-job")
	}
	switch {
	case refusal == "":
		return nil
	case refusal == noFreeSlot:
		return errors.New(refusal)
	}
	return &grantRefusedError{refusal}
}

// retireWhenIdle drains the worker once it has had no job for ExitWhenIdle. A worker that has never
// been connected is not idle: jobs may be waiting for it.
func (w *Worker) retireWhenIdle(ctx context.Context) {
	limit := w.cfg.ExitWhenIdle
	if limit == 0 {
		return
	}
	tick := time.Tick(min(max(limit/10, 10*time.Millisecond), time.Second))
	idleSince := time.Now()
	lastLease := w.journal.Highest()
	wasBusy := true
	for {
		select {
		case <-ctx.Done():
			return
		case <-w.shutdown.begun: // The worker is draining already, perhaps for an update, after which it comes back.
			return
		case <-tick:
		}
		running, _ := w.table.currentLoad()
		lease := w.journal.Highest() // a higher lease reveals a job that began and ended between two ticks
		isBusy := running > 0 || lease != lastLease || !w.wasAdmitted.Load()
		if isBusy || wasBusy {
			idleSince = time.Now()
		} else if time.Since(idleSince) >= limit {
			w.retireWorker(fmt.Sprintf("it has had no job for %v", limit))
			return
		}
		lastLease = lease
		wasBusy = isBusy
	}
}

// isDelivered reports whether the cluster has every result and every log.
func (w *Worker) isDelivered() bool {
	logs, _, _ := w.spool.Usage()
	return logs == 0 && w.journal.Waiting() == 0
}

// awaitFullDelivery keeps a retiring worker from exiting until the cluster has all results and
// logs, however long that takes, because the worker's disk may disappear when it exits. A signal
// ends the wait.
func (w *Worker) awaitFullDelivery(refused <-chan struct{}) {
	tick := time.Tick(deliveryPollInterval)
	late := time.After(finalDeliveryTimeout)
	for w.shutdown.isCaused(byRetirement) && !w.shutdown.isCaused(byOperator) && !w.isDelivered() {
		select {
		case <-tick:
		case <-late:
			w.log.Warn("waiting for the cluster to take results and logs; the worker exits when it has, or after SIGTERM")
		case <-refused:
			return
		}
	}
}

const (
	// forgetTimeout is how long a worker waits to be removed from the list. It covers an election.
	forgetTimeout = 10 * time.Second
	// forgetInterval is how often a worker repeats its request to be removed from the list. The
	// leader ignores the request while a grant is on its way.
	forgetInterval = 200 * time.Millisecond
)

// leaveCluster asks the cluster to remove this worker from its list, if --forget-on-exit is set and
// the worker is exiting for good.
func (w *Worker) leaveCluster(refused <-chan struct{}) {
	isFinal := w.shutdown.isCaused(byMachine | byRetirement)
	if !w.cfg.ForgetOnExit || !isFinal {
		return
	}
	isMember := !syncs.IsClosed(refused) && w.wasAdmitted.Load()
	if !isMember {
		return
	}
	tick := time.Tick(forgetInterval)
	over := time.After(forgetTimeout)
	why := "the cluster did not answer in time"
	if !w.isDelivered() {
		why = "the cluster does not have all its results and logs"
	}
	for {
		if running, _ := w.table.currentLoad(); running == 0 && w.isDelivered() {
			w.session.AskToLeave()
		}
		select {
		case <-tick:
		case <-w.session.Forgotten():
			w.log.Info("the cluster has removed this worker from its list")
			return
		case <-refused:
			return
		case <-over:
			w.log.Warn("this worker stays in the cluster's list", "why", why, "remove_with", "weir worker forget "+w.cfg.Pool+" "+w.cfg.Name)
			return
		}
	}
}

// IsIdle reports whether the worker has no job, and the cluster has all its results and logs.
func (w *Worker) IsIdle() bool {
	running, _ := w.table.currentLoad()
	return running == 0 && w.isDelivered()
}
