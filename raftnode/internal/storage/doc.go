// Package storage is a node's data directory: its ids, its Raft log, its term and vote, and its snapshots.
//
// Open refuses a directory that is damaged, has lost acknowledged entries, belongs to a later release or
// is in use, and says what to do. After that, a write returns only once it is on disk: it is retried
// until then, unless the node stops or a leader had better step down. The package deletes only files
// that it made, and knows nothing of the network. See docs/design/raftnode.md, and
// docs/design/raft-overrides.md for what it hides from Raft.
package storage
