//go:build linux

package buildlog

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
)

// A leader whose disk is full tries once to transfer its leadership, and the next leader completes
// the logs. The old leader's warning disappears when it has room again.
func TestFullLeaderYields(t *testing.T) {
	t.Parallel()
	c, w := startCluster(t, "n1", "n2", "n3")
	n1 := c.node("n1")
	n1.full.Store(true)
	l, id := w.beginLog()
	want := numberedLines(1000)
	writeLog(t, l, want)
	endLog(t, l)
	testenv.WaitUntil(t, "the leader wants to transfer its leadership", func() bool { return n1.yielded.Load() > 0 })
	if why := n1.Trouble(); !strings.Contains(why, "the log store's disk is full") {
		t.Errorf("it says %q", why)
	}
	if c.logInfo(id) != nil {
		t.Error("a log was completed although its leader could not store it")
	}
	heard, stop := context.WithTimeout(t.Context(), 20*time.Second)
	told := ""
	_ = n1.Read(heard, &pb.ReadLogRequest{Job: uint64(id.Job), Follow: true}, func(d *pb.LogData) error {
		told += d.Note + d.IncompleteWhy
		if told != "" {
			stop()
		}
		return nil
	})
	stop()
	if !strings.Contains(told, "node n1 cannot store it") || !strings.Contains(told, "is full") {
		t.Errorf("who follows the log hears %q", told)
	}
	c.makeLeader("n2")
	c.awaitCompleteLog(id)
	if n := n1.yielded.Load(); n != 1 {
		t.Errorf("it wanted to transfer its leadership %d times", n)
	}
	c.node("n3").readComplete(fsm.JobID(id.Job), 1, want)

	n1.full.Store(false)
	l, id = w.beginLog()
	writeLog(t, l, want) // a log that is still growing is copied to all nodes
	testenv.WaitUntil(t, "the node takes logs again", func() bool { return n1.Trouble() == "" })
	endLog(t, l)
	c.awaitCompleteLog(id)
}

// Leadership does not rotate endlessly if all disks are full, and an old failure does not cause a
// transfer.
func TestTroubleYieldsOnceInAWhile(t *testing.T) {
	t.Parallel()
	var tr trouble
	now := time.Now()
	full := errors.New("full")
	at := func(d time.Duration) bool { return tr.shouldYield(now.Add(d), 2*time.Second) }
	fail := func(d time.Duration) { tr.recordResult(full, now.Add(d)) }
	if at(0) {
		t.Error("a store in order yields")
	}
	fail(0)
	if at(time.Second) {
		t.Error("yields at once")
	}
	if at(3 * time.Second) {
		t.Error("yields for a failure that did not come again")
	}
	fail(3 * time.Second)
	if !at(3 * time.Second) {
		t.Error("does not yield")
	}
	for d := 4 * time.Second; d < time.Minute; d += time.Second {
		fail(d)
		if at(d) {
			t.Fatalf("yields again after %v", d)
		}
	}
	fail(64 * time.Second)
	if !at(64 * time.Second) {
		t.Error("does not yield a minute later")
	}
	if _, after := tr.recordResult(nil, now.Add(65*time.Second)); after != 65*time.Second || at(2*time.Minute) {
		t.Errorf("the end of %v of trouble", after)
	}
}

// choosy wraps a store so that a test can make it full or slow.
type choosy struct {
	store.Store
	n *node
}

func (s *choosy) Put(pieces []store.Piece) []store.Written {
	if !s.n.full.Load() {
		all := s.Store.Put(pieces)
		if then := s.n.put.Swap(nil); then != nil {
			(*then)()
		}
		return all
	}
	all := make([]store.Written, len(pieces))
	for i := range all {
		all[i].Err = store.ErrFull
	}
	return all
}

func TestRoomEndsOnlyTheTroubleOfAFullDisk(t *testing.T) {
	t.Parallel()
	for err, lasts := range map[error]bool{store.ErrFull: false, errors.New("input/output error"): true} {
		var s Service
		s.trouble.recordResult(err, time.Now())
		s.NoteRoom()
		if got := s.Trouble(); (got != "") != lasts {
			t.Errorf("after %v, it says %q", err, got)
		}
	}
}
