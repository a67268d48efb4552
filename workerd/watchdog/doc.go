// Package watchdog kills this process if it misses its own deadlines. A process that is
// stopped (SIGSTOP) or gets no CPU time cannot end its jobs, which keep running.
//
// This process is dead within two seconds of its last deadline. The watchdog is a
// separate process that exists only while there is a deadline. If this process is process
// 1 of its namespace, it cannot be killed from inside, so the watchdog kills all others
// there. The program's main must call Main first.
//
// The design is described in docs/design/workerd.md.
package watchdog
