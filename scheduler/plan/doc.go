// Package plan decides which worker of a pool runs which queued job.
//
// Urgent jobs go first. Among the others, a shareRule picks the next job: either a job of the
// client with the lowest load, or the job with the earliest fair start time. A job goes to the
// worker that has its cache, unless waiting there costs more than building without the cache.
// Otherwise it goes to the worker that has been idle longest. A decision takes time logarithmic in
// the number of jobs and workers.
//
// If idle workers steal, a job stays reserved for the worker with its cache only while the wait is
// worthwhile. If that cache is still being built, the job waits for it as long as the worker has
// other work. Urgent jobs go before reserved jobs. For the limits on waits for a cache, see
// cachewait.go.
//
// Workers and caches on which jobs keep failing are avoided: see package failures.
//
// To read the code, begin with Pool, whose fields are grouped by topic, and then match.go. The methods
// of Pool move jobs between queues and workers. The types of its fields, such as limitTable and
// usageTable, keep the records for one topic each, and move no job. Explainer only describes the pool:
// skip it to learn how jobs are scheduled.
//
// The package is pure: it is told the time, and has no lock, goroutine or I/O. The same calls always
// give the same decisions. Each decision is a proposal that the state checks again.
//
// The design is described in docs/design/leader.md.
package plan
