package plan

import (
	"cmp"
	"container/heap"
	"slices"

	"github.com/tidwall/btree"
)

// maxOwnQueueScan is how many jobs of a worker's own queue compete for one of its slots.
const maxOwnQueueScan = 256

// loadRule gives a free slot to the waiting client with the lowest load: see usage. It needs no estimates,
// and ignores fair start times. A worker's own queue competes with the backlog.
type loadRule struct{ *Pool }

func (loadRule) newBacklog() backlog       { return &loadBacklog{} }
func (loadRule) placeOf(int64) int64       { return 0 }
func (loadRule) goesBefore(a, b *job) bool { return turnLess(a, b) }

// passedOverSince counts a wide (multi-slot) job's whole time in the queue towards WideAfter. If
// the wait began anew for each wide job, a client could start reserving slots for only one job per
// WideAfter, whatever its share. The result leaves at least 1 ms to wait, so that reserveSlotsForWideJobs
// chooses the worker.
func (r loadRule) passedOverSince(j *job) int64 {
	return min(max(j.queuedAt, r.now-r.policy.WideAfter+1, 1), r.now)
}

// overtakesWideJob reports whether j may start before the job that a worker reserves slots for. It
// ignores loads: they change all the time, so the wide job would never get its slots.
func (loadRule) overtakesWideJob(j, wide *job) bool {
	isMoreUrgent := j.urgent && !wide.urgent
	return isMoreUrgent || (j.class.interactive && j.outranks(wide))
}

func (r loadRule) nextCandidate(w *worker) *job {
	own := r.bestReserved(w)
	j := r.backlogHead(w)
	if own == nil || j == nil {
		return cmp.Or(own, j)
	}
	isSameTurn := own.usage == j.usage && own.urgent == j.urgent && own.rank == j.rank
	if isSameTurn || turnLess(own, j) {
		return own
	}
	return j
}

// bestReserved returns the job of a worker's own queue whose turn is next, or nil.
func (r loadRule) bestReserved(w *worker) (best *job) {
	for _, jobs := range []*btree.BTreeG[*job]{w.prioritized, w.reserved} {
		scanned := 0
		jobs.Scan(func(j *job) bool {
			isEarlier := best == nil || turnLess(j, best)
			isCandidate := isEarlier && !r.awaitsCacheBuild(w, j)
			if isCandidate && (j.slotsOn(w) <= w.freeSlots() || r.mayReserveSlots(j)) {
				best = j
			}
			scanned++
			return scanned < maxOwnQueueScan
		})
	}
	return best
}

// turnLess is the order of the load rule: urgent jobs first, then by their clients' loads.
func turnLess(a, b *job) bool {
	switch {
	case a.urgent != b.urgent || a.usage == b.usage:
		return rankLess(a, b)
	case a.usage.load != b.usage.load:
		return a.usage.load < b.usage.load
	}
	return startedEarlier(a.usage, b.usage)
}

// startedEarlier breaks ties between clients: the one whose last start is oldest goes first.
func startedEarlier(a, b *usage) bool {
	if a.lastStart != b.lastStart {
		return a.lastStart < b.lastStart
	}
	return a.no < b.no
}

// clientQueue holds one client's jobs in a loadBacklog. It is never empty.
type clientQueue struct {
	backlog *loadBacklog
	index   int // in backlog.queues
	jobs    *btree.BTreeG[*job]
	head    *job
}

// updateTurn moves the queue to its correct position in the heap, after its first job or its
// client's load has changed.
func (q *clientQueue) updateTurn() { heap.Fix(&q.backlog.queues, q.index) }

// loadBacklog is the backlog of one class under the load rule.
type loadBacklog struct {
	queues queueHeap
	jobs   int
}

func (b *loadBacklog) Len() int { return b.jobs }
func (b *loadBacklog) reorder() { heap.Init(&b.queues) }

// indexIn returns the index in u.queues of the client's queue in this backlog, or -1.
func (b *loadBacklog) indexIn(u *usage) int {
	return slices.IndexFunc(u.queues, func(q *clientQueue) bool { return q.backlog == b })
}

func (b *loadBacklog) add(j *job) {
	b.jobs++
	i := b.indexIn(j.usage)
	if i < 0 {
		q := &clientQueue{backlog: b, jobs: newTree(rankLess), head: j}
		q.jobs.Set(j)
		j.usage.queues = append(j.usage.queues, q)
		heap.Push(&b.queues, q)
		return
	}
	q := j.usage.queues[i]
	q.jobs.Load(j)
	if rankLess(j, q.head) {
		q.head = j
		q.updateTurn()
	}
}

func (b *loadBacklog) remove(j *job) {
	b.jobs--
	i := b.indexIn(j.usage)
	q := j.usage.queues[i]
	q.jobs.Delete(j)
	if q.jobs.Len() == 0 {
		heap.Remove(&b.queues, q.index)
		j.usage.queues = slices.Delete(j.usage.queues, i, i+1)
		return
	}
	q.head = minItem(q.jobs)
	q.updateTurn()
}

func (b *loadBacklog) first() *job {
	if len(b.queues) == 0 {
		return nil
	}
	return b.queues[0].head
}

// firstQueues returns the queues near the top of the heap.
func (b *loadBacklog) firstQueues() []*clientQueue {
	return b.queues[:min(len(b.queues), maxScanDepth)]
}

// firstMatching returns the wanted job whose turn is next. It considers only the first job of each
// queue in firstQueues.
func (b *loadBacklog) firstMatching(wanted func(*job) bool) (best *job) {
	for _, q := range b.firstQueues() {
		if (best == nil || turnLess(q.head, best)) && wanted(q.head) {
			best = q.head
		}
	}
	return best
}

// queueHeap implements heap.Interface. The queue whose turn is next comes first.
type queueHeap []*clientQueue

func (h queueHeap) Len() int           { return len(h) }
func (h queueHeap) Less(a, b int) bool { return turnLess(h[a].head, h[b].head) }

func (h queueHeap) Swap(a, b int) {
	h[a], h[b] = h[b], h[a]
	h[a].index, h[b].index = a, b
}

func (h *queueHeap) Push(item any) {
	q := item.(*clientQueue)
	q.index = len(*h)
	*h = append(*h, q)
}

func (h *queueHeap) Pop() any {
	last := len(*h) - 1
	q := (*h)[last]
	*h = slices.Delete(*h, last, last+1)
	return q
}
