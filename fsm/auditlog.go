package fsm

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/proto/pb"
)

// auditLog holds the newest MaxChanges administrative changes. It has no index.
type auditLog struct {
	records dict[uint64, *pb.Change] // by entry number
	last    uint64                   // the highest number that was assigned
}

func newAuditLog() auditLog { return auditLog{records: newDict[uint64, *pb.Change]()} }

func (l *auditLog) clone() auditLog { return auditLog{records: l.records.clone(), last: l.last} }

// add gives an entry the next number and appends it. If the log is full, add removes the oldest entry.
func (l *auditLog) add(c *pb.Change) {
	l.last++
	c.Number = l.last
	l.records.set(c.Number, c)
	if c.Number > MaxChanges {
		l.records.del(c.Number - MaxChanges)
	}
}

// load appends an entry that already has its number.
func (l *auditLog) load(c *pb.Change) { l.records.load(c.GetNumber(), c) }

// keepContinuation replaces a restored log with old, the log from before the restore, if old continues it.
func (l *auditLog) keepContinuation(old *auditLog) {
	last, _ := l.records.get(l.last)
	same, known := old.records.get(l.last)
	if l.last == 0 || (known && proto.Equal(last, same)) {
		*l = *old
	}
}

// rewind adjusts the entries when the cluster's time is set back.
func (l *auditLog) rewind(change timeChange) {
	for _, old := range slices.Collect(l.records.values()) {
		if old.GetAtMs() > change.to {
			c := proto.CloneOf(old)
			c.AtMs = change.to
			l.records.set(c.Number, c)
		}
	}
}
