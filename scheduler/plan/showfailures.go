package plan

import (
	"fmt"
	"time"

	"github.com/weirbuild/weir/proto/pb"
)

// This file describes failing workers to operators.

// ShowStreak describes a worker whose last FailingAfter or more attempts have all failed, whether
// or not the worker is at fault. It returns nil for any other worker.
func (p *Pool) ShowStreak(worker string) *pb.FailureStreak {
	inARow := p.failures.FailuresInARow(worker)
	if inARow < FailingAfter {
		return nil
	}
	blamed := p.ShowBlame(worker)
	return &pb.FailureStreak{Failures: uint32(inARow), HeldBack: blamed.GetHeldBack(), NextTryMsFromNow: blamed.GetNextTryMsFromNow()}
}

// ShowBlame describes a worker that is blamed for failures, for the API. It returns nil for any
// other worker.
func (p *Pool) ShowBlame(worker string) *pb.WorkerBlame {
	b := p.failures.BlameOf(worker)
	if b == nil {
		return nil
	}
	shown := &pb.WorkerBlame{Failures: uint32(b.Failures())}
	if w, ok := p.workers[worker]; ok && w.isHeldBack {
		shown.HeldBack, shown.NextTryMsFromNow = true, max(b.PauseEnd()-p.now, 0)
	}
	return shown
}

// ExplainBlame returns one line that describes a worker that is blamed for failures. It returns nil
// for any other worker.
func (p *Pool) ExplainBlame(worker string) []string {
	b := p.ShowBlame(worker)
	if b == nil {
		return nil
	}
	line := fmt.Sprintf("worker %q has failed %d attempts at work that succeeds elsewhere", worker, b.Failures)
	switch {
	case b.NextTryMsFromNow > 0:
		left := time.Duration(b.NextTryMsFromNow) * time.Millisecond
		line += fmt.Sprintf(", and is held back for another %v", max(left.Round(time.Second), time.Second))
	case b.HeldBack:
		line += ", and gets one job at a time"
	}
	return []string{line}
}
