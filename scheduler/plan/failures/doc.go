// Package failures takes the outcomes of a pool's attempts, and says which workers a job avoids, and
// until when. It moves no job: package plan acts on the answers. Like plan, it has no clock, lock or
// I/O. All times are in ms.
//
// A broken worker fails each job at once, so it is always free and would use up the queue. But jobs
// also fail on a bad commit, so failures alone prove nothing about a worker. There are therefore two
// verdicts, one before the proof and one after it:
//
//	            suspect (suspect.go)              blamed (blame.go)
//	concerns    a worker and one client           a worker
//	begins      when the client's jobs keep       when work that failed there has succeeded
//	            failing there                     elsewhere, and fails there again
//	purpose     to get results from other         to keep a broken worker from failing
//	            workers for comparison            more jobs
//	ends        when a trial job succeeds, or     when that work succeeds there, or five jobs
//	            the jobs prove to be at fault     of the affected clients in a row
//	reported    only as a reason for waiting      in the status, in metrics and in alerts
//
// Both verdicts have the same effect. The worker gets no jobs for a pause, and then gets trial jobs.
// A failed trial begins another pause, up to twice as long. The planner has two words for this effect:
//
//   - A suspect is avoided by its client's jobs until the time that [Tracker.Suspects] returns.
//   - A blamed worker is held back from all jobs, with the pause in [Blame.PauseEnd]. The planner
//     holds back only a fifth of a pool, so some blamed workers may go on as before. The failures of
//     a worker that is held back start no pause as a suspect.
//
// A pool whose hold-back setting is off has no suspects and holds nobody back, but still reports blame.
//
// [Caches] is independent of both verdicts: it keeps a cache on which jobs fail from attracting more.
package failures
