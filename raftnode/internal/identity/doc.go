// Package identity names nodes and clusters. It holds the values that raftnode shares with its storage,
// transport and gossip, and does no I/O. See docs/design/raftnode.md.
//
// Package raftnode exports these types, so their methods are public API. Operations that only weir
// needs are functions.
package identity
