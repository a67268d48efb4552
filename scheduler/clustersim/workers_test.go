//go:build linux

package clustersim

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd"
	"github.com/weirbuild/weir/workerd/executor"
)

// workerUserTimeout is the TCP_USER_TIMEOUT that package session sets.
const workerUserTimeout = 20 * time.Second

// worker is a worker's computer.
type worker struct {
	*host
	level  *clusterLevel
	dir    string
	lives  int
	proc   *endpoint // nil: down
	daemon *workerd.Worker
}

func (l *clusterLevel) addWorker(name string) {
	k := &worker{host: l.addOutsider(name, workerUserTimeout), level: l, dir: filepath.Join(l.w.dir, name+"-0")}
	l.workers = append(l.workers, k)
	k.start()
}

func (k *worker) start() {
	l, w := k.level, k.level.w
	proc, dir := w.net.boot(k.host), k.dir
	l.endpoints.Store(k.name, proc)
	c := workerd.Default()
	c.Connect, c.Name, c.Pool, c.Slots = l.workerAccess.Reveal(), k.name, poolName, 3
	c.StateDir, c.MetricsListen, c.MinFree = dir, "", 0
	if os.Getuid() == 0 {
		c.JobUser = "nobody"
	}
	must(c.Complete())
	daemon, err := workerd.Open(c, func(workerd.Env) (map[string]executor.Executor, error) {
		return map[string]executor.Executor{"command": builder{l.builds, proc}}, nil
	}, newLogger(w.record, proc, func(string, []any) {}))
	if err != nil {
		w.abort("worker-exits", "%s: %v", k.name, err)
	}
	k.proc, k.daemon = proc, daemon
	go func() {
		if err := daemon.Run(context.Background()); !proc.isDead() {
			w.abort("worker-exits", "%s: %v", k.name, err)
		}
		must(os.RemoveAll(dir))
	}()
}

// kill works like that of a machine.
func (k *worker) kill() {
	k.lives++
	old := k.dir
	k.dir = filepath.Join(k.level.w.dir, fmt.Sprint(k.name, "-", k.lives))
	copyAtRest(old, k.dir)
	k.proc.die()
	k.daemon.Stop()
	k.proc = nil
}

// onWorker returns the begin of a fault that hits a running worker.
func onWorker(begin func(*world, *worker) (undo func())) func(*activeFault) func() {
	return func(f *activeFault) func() {
		k := pick(f.dice, f.w.level.(*clusterLevel).workers...)
		if k.proc == nil {
			return f.skip()
		}
		f.title = f.kind.name + " " + k.name
		return begin(f.w, k)
	}
}

func killWorker(_ *world, k *worker) func() {
	k.kill()
	return k.start
}

func cutWorkerPower(w *world, k *worker) func() {
	w.net.powerOff(k.host)
	return killWorker(w, k)
}

func freezeWorker(_ *world, k *worker) func() { return k.proc.freeze() }

func isolateWorker(w *world, k *worker) func() {
	return w.net.drop(bothWays([]*host{k.host}, w.hostsExcept(nil, false)))
}

func resetWorkerConnections(w *world, k *worker) func() {
	w.net.forgetConns(k.host, 1, true)
	return nil
}

// buildAccount is the account of all builds, kept outside the cluster.
type buildAccount struct {
	record *record

	mu      sync.Mutex
	byLease map[uint64]*build
}

// build is one run of a job.
type build struct {
	task     executor.Task
	on       *endpoint
	hasEnded bool
	exit     pb.OutcomeKind // how the build has ended by itself; unspecified: it has not
	// Its worker has recorded the exit, and was alive afterwards.
	isRecorded bool
}

func (a *buildAccount) recordStart(task executor.Task, on *endpoint) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.record.note("%s builds job %s, attempt %d, lease %d", on.host.name, task.Job, task.Attempt, task.Lease)
	if a.byLease[task.Lease] != nil {
		a.record.report("lease-twice", "lease %d of job %s", task.Lease, task.Job)
	}
	for _, other := range a.byLease {
		if task.Spec.AtMostOnce && other.task.Job == task.Job {
			a.record.report("started-twice", "job %s has leases %d and %d", task.Job, other.task.Lease, task.Lease)
		}
		isRunning := !other.hasEnded && !other.on.isDead()
		if isRunning && task.Spec.Concurrency != nil && other.task.Spec.Concurrency != nil {
			a.record.report("key-twice", "job %s on %s and job %s on %s", task.Job, on.host.name, other.task.Job, other.on.host.name)
		}
	}
	a.byLease[task.Lease] = &build{task: task, on: on}
}

// recordEnd notes the end of a build. exit is unspecified if the build was stopped.
func (a *buildAccount) recordEnd(lease uint64, exit pb.OutcomeKind) {
	a.mu.Lock()
	defer a.mu.Unlock()
	b := a.byLease[lease]
	b.hasEnded = true
	if !b.on.isDead() {
		b.exit = exit
	}
}

// noteRecorded notes that a build's worker has recorded its exit.
func (a *buildAccount) noteRecorded(lease uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	b := a.byLease[lease]
	b.isRecorded = !b.on.isDead()
}

// findBuild returns a copy of a lease's build, and whether it has started.
func (a *buildAccount) findBuild(lease fsm.LeaseID) (build, bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if b := a.byLease[uint64(lease)]; b != nil {
		return *b, true
	}
	return build{}, false
}

// builder runs builds that write a few lines. Their arguments say how long they take, and whether they
// fail. A tenth of that time passes before the start, as for a checkout, and a third after the exit, as
// for saving caches.
type builder struct {
	account *buildAccount
	on      *endpoint
}

// linesOfBuild returns what the build of a lease writes.
func linesOfBuild(lease uint64) (lines []string) {
	for i := range 4 {
		lines = append(lines, fmt.Sprintf("lease %d, line %d\n", lease, i))
	}
	return lines
}

func (b builder) Run(ctx context.Context, task executor.Task, out io.Writer) (*pb.Outcome, error) {
	argv := task.Spec.GetCommand().Argv
	takes, err := time.ParseDuration(argv[0])
	must(err)
	task.Progress.ReportPreparing()
	if retry.Sleep(ctx, takes/10) != nil {
		return executor.Ended(ctx)
	}
	if b.on.isDead() {
		return nil, context.Canceled
	}
	task.Progress.ReportStart()
	b.account.recordStart(task, b.on)
	if err := writeBuildLines(ctx, task.Lease, takes, out); err != nil {
		b.account.recordEnd(task.Lease, pb.OutcomeKind_OUTCOME_UNSPECIFIED)
		if ctx.Err() != nil {
			return executor.Ended(ctx)
		}
		return nil, err
	}
	outcome := &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_SUCCEEDED}
	if slices.Contains(argv, failArgument) {
		outcome = &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_FAILED, ExitCode: 1}
	}
	b.account.recordEnd(task.Lease, outcome.Kind)
	task.ReportExit(outcome)
	b.account.noteRecorded(task.Lease)
	_ = retry.Sleep(ctx, takes/3) // a stop only cuts this work short
	return outcome, nil
}

// failArgument makes a build fail.
const failArgument = "fail"

func writeBuildLines(ctx context.Context, lease uint64, takes time.Duration, out io.Writer) error {
	lines := linesOfBuild(lease)
	for _, line := range lines {
		if _, err := io.WriteString(out, line); err != nil {
			return err
		}
		if err := retry.Sleep(ctx, takes/time.Duration(len(lines))); err != nil {
			return err
		}
	}
	return nil
}
