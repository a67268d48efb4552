package state

import (
	"testing"
	"time"

	"github.com/weirbuild/weir/fsm"
)

func TestPresenceTellsHowLongWorkersAreAway(t *testing.T) {
	p := newPresence()
	if away := p.awayFor(workerName{"p", "unseen"}, 9000); away != 0 {
		t.Errorf("without any event, a worker is away for %v", away)
	}
	for i, e := range []fsm.Event{
		{Kind: fsm.LeaderChanged},
		{Kind: fsm.WorkerConnected, Worker: "alive"},
		{Kind: fsm.WorkerConnected, Worker: "stopped"},
		{Kind: fsm.WorkerConnected, Worker: "died with a leader"},
		{Kind: fsm.WorkerDisconnected, Worker: "stopped"},
		{Kind: fsm.LeaderChanged},
		{Kind: fsm.WorkerConnected, Worker: "alive"},
	} {
		e.Pool = "p"
		p.recordEvent(&e, int64(i+1)*1000)
	}
	for name, want := range map[string]time.Duration{"alive": 0, "stopped": 5 * time.Second, "died with a leader": 4 * time.Second, "unseen": 9 * time.Second} {
		if away := p.awayFor(workerName{"p", name}, 10_000); away != want {
			t.Errorf("worker %q is away for %v, want %v", name, away, want)
		}
	}
}
