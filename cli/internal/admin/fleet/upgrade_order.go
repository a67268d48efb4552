package fleet

import (
	"cmp"
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/cli/internal/admin/health"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/internal/protocol/statename"
)

// This file decides when weir setup upgrade restarts each worker. A worker's upgrade is its turn: the worker
// drains (finishes its jobs), restarts, and must become healthy.
//
// Until one worker is healthy with the new weir, only one turn is active at a time, so that a bad release does
// little harm. After that, --parallel turns may be active, and at most half of a pool's workers may be away. A
// worker that drains slowly stops counting as active, so that one long build does not hold up all others.
// Workers that were already broken begin only after the release has proved itself.

const (
	// slowDrainAfter is how long a draining worker may wait for its jobs before the upgrade starts on
	// other workers in the meantime.
	slowDrainAfter = 30 * time.Second
	// turnPollInterval is how often the upgrade looks whether another worker may begin.
	turnPollInterval = time.Second
)

// workerLoad is what a worker runs, as far as the cluster tells. It only decides the order of the workers.
type workerLoad struct {
	jobs           int
	busyFor        time.Duration // age of the oldest running job
	hasInteractive bool          // it runs an interactive job, such as a shell, which its user may have left open
}

// workerTurn is the progress of one worker's upgrade. It is guarded by upgrader.mu.
type workerTurn struct {
	hasBegun, hasEnded bool
	isDrainingSlowly   bool // the worker has been draining for slowDrainAfter, and still has jobs
}

// workerQueue decides which workers are upgraded when. Only one goroutine uses it.
type workerQueue struct {
	*upgrader
	working []*memberService // the workers that are not in alreadyBroken
	// alreadyBroken holds the workers that were already broken or cannot be restarted. They say nothing
	// about the new weir, so their failures do not stop the upgrade.
	alreadyBroken []*memberService
}

// upgradeAll starts each worker's upgrade when the limits allow it, and waits for all of them. It
// stops at the first failure.
func (q *workerQueue) upgradeAll(ctx context.Context) error {
	running, ctx := errgroup.WithContext(ctx)
	running.Go(func() error {
		return cmdenv.PollUntil(ctx, turnPollInterval, func() (bool, error) { return q.beginTurns(ctx, running) })
	})
	return running.Wait()
}

// beginTurns starts upgrading as many workers as the limits allow. It reports whether every
// worker's upgrade has now been started.
func (q *workerQueue) beginTurns(ctx context.Context, running *errgroup.Group) (bool, error) {
	if q.hasRoom() {
		q.noteLoads(ctx)
		sortWorkers(q.working)
	}
	for v := q.chooseNext(); v != nil && ctx.Err() == nil; v = q.chooseNext() {
		if err := q.recheckUpgraded(); err != nil {
			return false, err
		}
		q.changeTurn(v, func(t *workerTurn) { t.hasBegun = true })
		isAlreadyBroken := slices.Contains(q.alreadyBroken, v)
		running.Go(func() error { return q.takeTurn(ctx, v, isAlreadyBroken) })
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	return !slices.ContainsFunc(slices.Concat(q.working, q.alreadyBroken), isWaiting), nil
}

// takeTurn upgrades one worker. If the worker's failure stops the whole upgrade, its turn is not
// marked as ended, so that no other worker starts in its place.
func (u *upgrader) takeTurn(ctx context.Context, v *memberService, isAlreadyBroken bool) error {
	upgrade := u.upgradeWorkingWorker
	if isAlreadyBroken {
		upgrade = u.upgradeWorker
	}
	if err := upgrade(ctx, v); err != nil {
		if !isAlreadyBroken || ctx.Err() != nil {
			return err
		}
		u.leaveOut(err)
	}
	u.changeTurn(v, func(t *workerTurn) { t.hasEnded = true })
	return nil
}

func (u *upgrader) changeTurn(v *memberService, change func(*workerTurn)) {
	u.mu.Lock()
	defer u.mu.Unlock()
	change(&v.turn)
}

func isWaiting(v *memberService) bool { return !v.turn.hasBegun }

func isUnderWay(v *memberService) bool { return v.turn.hasBegun && !v.turn.hasEnded }

func isActive(v *memberService) bool { return isUnderWay(v) && !v.turn.isDrainingSlowly }

func countWorkers(workers []*memberService, matches func(*memberService) bool) (n int) {
	for _, v := range workers {
		if matches(v) {
			n++
		}
	}
	return n
}

// hasRoom reports whether the limits would let any waiting worker start its upgrade. It does not
// consider the workers' jobs.
func (q *workerQueue) hasRoom() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return slices.ContainsFunc(q.working, q.hasRoomFor)
}

// chooseNext returns the next worker to upgrade, or nil if none may start now.
func (q *workerQueue) chooseNext() *memberService {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, v := range q.working {
		if q.hasRoomFor(v) && (q.isReleaseVerified() || q.mayGoFirst(v)) {
			return v
		}
	}
	i := slices.IndexFunc(q.alreadyBroken, isWaiting)
	if i < 0 || !q.isReleaseVerified() || countWorkers(q.workers, isActive) >= q.Parallel {
		return nil
	}
	return q.alreadyBroken[i]
}

// isReleaseVerified reports whether some worker has become healthy with the new weir in this run, or there
// is no working worker to try it on. The caller holds q.mu.
func (q *workerQueue) isReleaseVerified() bool {
	return len(q.working) == 0 || slices.ContainsFunc(q.working, func(v *memberService) bool { return v.turn.hasEnded })
}

// hasRoomFor reports whether the limits on parallel upgrades let v start. Workers that have been
// draining for longer than slowDrainAfter count only towards their own pool's limit. The caller holds
// q.mu.
func (q *workerQueue) hasRoomFor(v *memberService) bool {
	limit := 1
	if q.isReleaseVerified() {
		limit = q.Parallel
	}
	if !isWaiting(v) || countWorkers(q.workers, isActive) >= limit {
		return false
	}
	isAwayFromPool := func(other *memberService) bool { return isUnderWay(other) && other.worker.Pool == v.worker.Pool }
	return countWorkers(q.working, isAwayFromPool) < q.limitWorkersAtOnce(v.worker.Pool)
}

// mayGoFirst reports whether v may start its upgrade while no worker has tried the new weir yet.
// Workers that are already draining will also restart into the untried release, so v overtakes them
// only if it should finish sooner. The caller holds q.mu.
func (q *workerQueue) mayGoFirst(v *memberService) bool {
	if v.load.jobs == 0 || v.worker.State == statename.WorkerDraining || !slices.ContainsFunc(q.working, isUnderWay) {
		return true
	}
	waitsOnlyForBuilds := func(other *memberService) bool { return isUnderWay(other) && !other.load.hasInteractive }
	return !v.load.hasInteractive && !slices.ContainsFunc(q.working, waitsOnlyForBuilds)
}

// limitWorkersAtOnce returns how many of a pool's workers may be upgraded at once: at most
// --parallel and half of its connected workers, but at least one.
func (u *upgrader) limitWorkersAtOnce(pool string) int {
	connected := countWorkers(u.workers, func(v *memberService) bool { return v.worker.Pool == pool && v.worker.Connected })
	return max(1, min(u.Parallel, connected/2))
}

// noteLoads sets each worker's load from the cluster's running jobs. It ignores errors, because a
// later call reports a cluster that does not answer.
func (u *upgrader) noteLoads(ctx context.Context) {
	if !u.before.Quorum {
		return
	}
	jobs, err := health.ListRunningJobs(ctx, u.admin, "")
	if err != nil {
		return
	}
	type place struct{ pool, worker string }
	loads := map[place]workerLoad{}
	for _, job := range jobs {
		at := place{job.Pool, job.Worker}
		load := loads[at]
		load.jobs++
		load.busyFor = max(load.busyFor, u.Now().Sub(job.Started))
		load.hasInteractive = load.hasInteractive || job.Interactive
		loads[at] = load
	}
	for _, v := range u.workers {
		v.load = loads[place{v.worker.Pool, v.worker.Name}]
	}
}

// sortWorkers sorts workers into their upgrade order. Workers whose upgrade an earlier run has
// begun come first, then ordinary workers, by the age of their oldest build, youngest first. Paused
// workers follow, because they run no builds and so would hardly test the new weir. Then come
// workers with an interactive job, which could take hours to drain, and last the workers that were
// already broken.
func sortWorkers(workers []*memberService) {
	rank := func(v *memberService) int {
		switch {
		case v.hasOldTrouble():
			return 3
		case v.worker.State == statename.WorkerDraining, v.found.PID == 0:
			return -1
		case v.load.hasInteractive:
			return 2
		case v.worker.Pause != nil:
			return 1
		}
		return 0
	}
	slices.SortStableFunc(workers, func(a, b *memberService) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.load.busyFor, b.load.busyFor), cmp.Compare(a.load.jobs, b.load.jobs))
	})
}
