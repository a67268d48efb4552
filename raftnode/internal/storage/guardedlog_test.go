package storage

import (
	"errors"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// testLeadership is a fake Leadership in which the other voters' disks always work.
type testLeadership struct{ leads bool }

func (o *testLeadership) IsLeading() bool { return o.leads }

func (*testLeadership) ProbeOtherDisks() {}

func (*testLeadership) HasOtherWorkingDisk() bool { return true }

func (o *testLeadership) StepDown() { o.leads = false }

// newGuard returns a new guardedLog in a temporary directory, and the Faults that control its disk.
func newGuard(t *testing.T, store string, leading Leadership) (*guardedLog, *Faults) {
	faults, closing := &Faults{}, make(chan struct{})
	c := Config{DataDir: t.TempDir(), LogStore: store, Faults: faults, Logger: hclog.NewNullLogger()}
	g := &guardedLog{
		open: c.openLog, monotonic: store == WAL, deadline: 50 * time.Millisecond, leadership: leading, health: &diskHealth{},
		metrics: newMetrics(), log: c.Logger, closing: closing, hasLostTerm: func() bool { return false },
	}
	var err error
	g.store, err = c.openLog()
	must(t, err)
	t.Cleanup(func() { close(closing); faults.Resume(); must(t, g.closeStore()) })
	return g, faults
}

// withEachStore runs a test with each kind of log store.
func withEachStore(t *testing.T, test func(t *testing.T, store string)) {
	t.Parallel()
	for _, store := range []string{Bolt, WAL} {
		t.Run(store, func(t *testing.T) { test(t, store) })
	}
}

func makeEntries(term uint64, first, last uint64) (logs []*raft.Log) {
	for i := first; i <= last; i++ {
		logs = append(logs, &raft.Log{Index: i, Term: term, Data: []byte("x")})
	}
	return logs
}

func TestAbandonedAppendLeavesNothingBehind(t *testing.T) {
	withEachStore(t, func(t *testing.T, store string) {
		leading := &testLeadership{}
		g, faults := newGuard(t, store, leading)
		must(t, g.StoreLogs(makeEntries(1, 1, 3)))
		leading.leads = true
		faults.Stall()
		if err := g.StoreLogs(makeEntries(1, 4, 6)); !errors.Is(err, errStalled) {
			t.Fatal(err)
		}
		faults.Resume()
		leading.leads = false // the node now follows the next leader, whose log is shorter
		must(t, g.StoreLogs(makeEntries(2, 4, 4)))
		last, err := g.LastIndex()
		must(t, err)
		var l raft.Log
		must(t, g.GetLog(4, &l))
		if last != 4 || l.Term != 2 {
			t.Fatalf("the log ends at %d, entry 4 is of term %d", last, l.Term)
		}
	})
}

func TestFailedAppendIsTriedAgainOnAReopenedStore(t *testing.T) {
	withEachStore(t, func(t *testing.T, store string) {
		g, faults := newGuard(t, store, &testLeadership{})
		failures := 5
		faults.Fail(func() error {
			failures--
			if failures >= 0 {
				return syscall.EIO
			}
			return nil
		})
		must(t, g.StoreLogs(makeEntries(1, 1, 1)))
		must(t, g.StoreLogs(makeEntries(1, 2, 700)))
		must(t, g.DeleteRange(1, 300))
		must(t, g.DeleteRange(400, 700))
		first, err := g.FirstIndex()
		must(t, err)
		last, err := g.LastIndex()
		must(t, err)
		if first != 301 || last != 399 {
			t.Fatalf("entries %d to %d are left", first, last)
		}
	})
}
