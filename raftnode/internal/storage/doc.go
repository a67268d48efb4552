// Package storage is a node's data directory: its ids, its Raft log, its term and vote, and its
// snapshots.
//
// Open refuses a directory that is damaged, has lost acknowledged entries, belongs to a later
// release or is in use, and its error says what to do. After Open, a write returns only once it is
// on disk. A failed write is retried, unless the node is stopping, or is the leader and should step
// down instead. The package deletes only files that it made, and knows nothing of the network. See
// docs/design/raftnode.md, and docs/design/raft-overrides.md for what it hides from Raft.
package storage
