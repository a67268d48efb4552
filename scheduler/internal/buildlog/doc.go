// Package buildlog moves build logs: from workers into the leader's log store, from
// there to other nodes while the log grows, and to readers from whichever node has
// them.
//
// A log is complete only once a majority of nodes has all of it on disk, with the
// worker's digest (the protobuf messages call this "sealed"). A complete log is never
// overwritten. A reader gets each byte once and in order, from any node, and is never
// told that an incomplete log is complete. A log that too few members hold is copied again.
//
// The package decides nothing about jobs and keeps no log bytes in the replicated
// state. A worker can only send logs of leases that it holds or has held.
//
// The design is described in docs/design/buildlog.md.
package buildlog
