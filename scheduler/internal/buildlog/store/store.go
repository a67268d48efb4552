// Package store defines how a node stores build logs.
//
// A log only grows. It is marked complete once it has all its bytes, and dropped when its job is
// removed. A [Store] keeps synced bytes through any crash. It returns bytes as they were written, or
// an error. A complete log has the length and digest that it was completed with.
//
// A store does not replicate logs and knows only the numbers of jobs. Its one decision
// is which logs to remove when they exceed the node's budget.
//
// The design is described in docs/design/buildlog.md.
package store

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"iter"

	"github.com/weirbuild/weir/proto/logpack"
)

// Key names the log of one attempt of a job.
type Key struct {
	Job     uint64
	Attempt uint32
}

func (k Key) String() string { return fmt.Sprintf("%d/%d", k.Job, k.Attempt) }

// Digest is the SHA-256 of a whole log.
type Digest [sha256.Size]byte

func (d Digest) String() string { return fmt.Sprintf("sha256:%x", d[:]) }

// Errors that callers distinguish. All others come from the disk.
var (
	// ErrNotFound means that this node has no part of the log.
	ErrNotFound = errors.New("no such log on this node")
	// ErrGap means that bytes before the offset are missing. Continue at the end that Append
	// returned.
	ErrGap = errors.New("bytes before this offset are missing")
	// ErrComplete means that the log is complete and cannot grow.
	ErrComplete = errors.New("the log is already complete")
	// ErrMismatch means that the log does not have the announced length or digest.
	ErrMismatch = errors.New("the log does not have the announced length or digest")
	// ErrExpired means that the log was removed to stay within the budget.
	ErrExpired = errors.New("the log has expired: this node removed it to stay within its log budget")
	// ErrDamaged means that some stored bytes differ from what was written. The other bytes can be
	// read.
	ErrDamaged = errors.New("the stored log is damaged: drop it and copy it again from another node")
	// ErrFull means that the disk is full. Synced bytes are safe; try again when there is space.
	ErrFull = errors.New("the log store's disk is full: free disk space or lower --log-budget")
	// ErrClosed means that the store was closed.
	ErrClosed = errors.New("the log store is closed")
)

// Info describes a stored log.
type Info struct {
	Size     int64 // bytes that can be read
	Durable  int64 // bytes that survive a crash
	Complete bool  // the log has all its bytes; the flag is durable after the next Sync
	Expired  bool  // removed to stay within the budget; Size is 0
	Damaged  bool  // some bytes are lost: drop the log and copy it again
}

// Piece is a part of one log.
type Piece struct {
	Key    Key
	Offset int64
	Data   []byte // may be nil if Packed is set
	Packed []byte // nil, or Data packed by package logpack, which the store may keep instead
	End    *End   // if set, the log is complete after this piece
	// Voucher identifies a sender that checks the digest before it sends End. If one
	// voucher sent the whole log, the store trusts its digest. Otherwise, and for 0, the
	// store computes the digest itself.
	Voucher uint64
}

// Len returns how many bytes of the log the piece holds.
func (p *Piece) Len() (int64, error) {
	if p.Data != nil || len(p.Packed) == 0 {
		return int64(len(p.Data)), nil
	}
	n, err := logpack.Len(p.Packed)
	return int64(n), err
}

// End is the length and digest of a complete log.
type End struct {
	Bytes  int64
	Digest Digest
}

// Written is the result of storing a Piece.
type Written struct {
	End int64 // the log's end, as Append returns it
	Err error // the error of Append or, if that succeeded, of Complete
}

// Usage says how full a store is.
type Usage struct {
	DiskBytes   int64 // size of all files, with space that is not reclaimed yet
	LiveBytes   int64 // the part of DiskBytes that is still in use
	BudgetBytes int64 // limit for DiskBytes; only incomplete logs may exceed it
	Logs        int   // stored logs, complete or not
	Incomplete  int
	Expired     int // logs that are remembered as expired until they are dropped
}

// Store stores logs. Its methods may be called concurrently, even for the same log.
type Store interface {
	// Append writes bytes at an offset and returns the log's new end. The bytes can be
	// read at once and survive a crash after Sync. Append skips bytes before the current
	// end. If the offset is after the end, it returns ErrGap and the end. If it fails
	// halfway, the returned end shows how far it got.
	Append(k Key, offset int64, data []byte) (end int64, err error)

	// Put calls Append for each piece, and Complete for each piece with an End, batching them into few
	// writes. An error affects only its own piece.
	Put(pieces []Piece) []Written

	// Sync returns when all earlier calls of Append, Complete and Drop are on disk. Concurrent callers
	// share the work. If the disk fails, all changes that are not durable are undone, no matter who made
	// them. So acknowledge only what Stat returns after Sync.
	Sync(ctx context.Context) error

	// ReadAt reads into p from an offset. At the current end it returns fewer bytes and
	// io.EOF, even if the log may still grow.
	ReadAt(k Key, p []byte, off int64) (int, error)

	// PackedAt returns the packed piece that begins at an offset, and its unpacked length.
	// It returns nil if no packed piece begins there.
	PackedAt(k Key, off int64) (packed []byte, n int64, err error)

	// Stat describes a log, or returns false if the log is unknown.
	Stat(k Key) (Info, bool)

	// Complete marks a log as complete if it has this length and digest. Otherwise it returns
	// ErrMismatch and changes nothing. An unknown log can be completed as empty. Completing a log
	// again with the same values succeeds.
	Complete(k Key, bytes int64, digest Digest) error

	// Digest returns the current length and digest of a log.
	Digest(k Key) (int64, Digest, error)

	// Watch returns a channel that receives a value after the log has grown, or was
	// completed, dropped or expired. One value may stand for several changes, so call Stat
	// after each. The log need not exist yet. Call cancel when done.
	Watch(k Key) (wake <-chan struct{}, cancel func())

	// Drop removes logs, and forgets expired logs. Unknown keys are ignored.
	Drop(keys ...Key) error

	// Keys returns the logs that exist at the time of the call, including expired ones, in any order. It
	// skips logs that are removed during the iteration.
	Keys() iter.Seq2[Key, Info]

	Usage() Usage

	// Close syncs and closes the store. Later calls return ErrClosed.
	Close() error
}
