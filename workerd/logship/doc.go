// Package logship sends the logs in a worker's spool to the leader, all over one stream.
//
// Every log arrives whole and in order, even if streams break or the leader changes. Logs
// take turns, so a huge one does not delay small ones. Growing logs are sent as they
// grow. A log stays in the spool until the leader says that it is complete, or that it is
// not wanted.
//
// The caller's Dial finds the leader.
//
// The design is described in docs/design/buildlog.md.
package logship
