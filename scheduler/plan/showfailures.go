package plan

import (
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
		shown.HeldBack = true
		shown.NextTryMsFromNow = max(b.PauseEnd()-p.now, 0)
	}
	return shown
}
