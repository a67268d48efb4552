package files

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

func TestWatchdogFailsCallsWhileOneIsStuck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, disk := newWatchdog(), make(chan struct{})
		wantCall := func(op func() error, want error, wantTime time.Duration) {
			t.Helper()
			begun := time.Now()
			if err := w.runCall(w.timeout, op); !errors.Is(err, want) || time.Since(begun) != wantTime {
				t.Errorf("got %v after %v, want %v after %v", err, time.Since(begun), want, wantTime)
			}
		}
		hang, work := func() error { <-disk; return nil }, func() error { return nil }
		wantCall(hang, errDiskHangs, hangTimeout)
		wantCall(work, errDiskHangs, 0)
		w.startProbe(func() {}) // the disk was replaced
		synctest.Wait()
		wantCall(work, nil, 0)
		wantCall(hang, errDiskHangs, hangTimeout)
		close(disk)
		synctest.Wait()
		wantCall(work, nil, 0)
	})
}

func TestWatchdogForgetsACallThatEndsAtItsTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWatchdog()
		for range 500 {
			<-w.startCall(w.timeout, func() { time.Sleep(w.timeout) })
			synctest.Wait()
			if w.isHanging() {
				t.Fatal("the disk counts as hanging, although the call has returned")
			}
		}
	})
}

func TestHangingDiskIsReportedAndLosesNothing(t *testing.T) {
	n := startNode(t, nil)
	p := n.storeSource("source")
	n.disk.watchdog.setHanging(true, 0)
	_, found := n.findGaps(t.Context())
	n.noteShortfall(found)
	if n.IsLost(p.bundle.Id) || n.Awaited()[p.bundle.Id] == "" || !n.hasWarning("the disk does not answer") {
		t.Errorf("the node has found %+v, and warns of %q", found, n.Warnings())
	}
	if _, err := n.MissingPieces(t.Context(), &pb.MissingPiecesRequest{}); !hasReason(err, reason.StoreBroken) {
		t.Errorf("a survey got %v", err)
	}
	if _, err := n.findUndurable(t.Context(), p.bundle, n.readLayout().ruleFor(p.bundle)); !hasReason(err, reason.StoreBroken) {
		t.Errorf("a commit got %v", err)
	}
	n.runInBackground(n.Run)
	testenv.WaitUntil(t, "the probe", func() bool { return len(n.Warnings()) == 0 })
}
