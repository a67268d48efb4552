// Package spool keeps job logs on the worker's disk until the cluster has stored them completely.
//
// A log outlives the worker process: after a kill, every byte that Write accepted is
// still there. A crash of the whole machine may lose what was written in the last
// SyncInterval. Open finds a log that was damaged this way and ends it with a line that says
// so.
//
// The total size is limited. When the spool or the disk is full, no new log can begin, and growing
// ones are truncated with a notice, for which space is reserved. Package logship sends the logs.
//
// The design is described in docs/design/buildlog.md.
package spool
