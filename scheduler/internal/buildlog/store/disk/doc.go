// Package disk stores a node's build logs on its disk.
//
// Logs share append-only segment files: thousands of small logs a second cost one write each and a few
// fsyncs in all. A small log takes about 100 bytes of memory. The store opens quickly, however much it
// holds, and removes the oldest complete logs to stay within its byte budget. It never removes an
// incomplete log.
//
// The store locks its directory, so only one process can use it at a time.
//
// The design is described in docs/design/buildlog.md.
package disk
