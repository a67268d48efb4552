// Package plan decides which worker of a pool runs which queued job.
//
// The backlog's order is urgent jobs first, then by fair start time, then by id. A job goes to
// the worker that has its cache, unless waiting there costs more than building without the
// cache. Otherwise it goes to the worker that has been idle longest. A decision takes time logarithmic
// in the number of jobs and workers.
//
// If idle workers steal, a job stays reserved for the worker with its cache only while the wait
// is worth it. A job whose cache is still being made waits for it while its worker has other
// work. Urgent jobs do not wait for a cache, and go before reserved jobs. If the pool also measures
// its builds, a job waits beside an idle worker no longer than its cache was measured to save.
//
// The package is pure: it has no clock, lock, goroutine or I/O. The same calls always give the
// same decisions. Each decision is a proposal that the state checks again.
//
// The design is described in docs/design/leader.md.
package plan
