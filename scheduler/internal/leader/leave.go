package leader

import (
	"io"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// proposeLeave removes a worker that will not return from its pool. While the worker holds a lease,
// nothing happens, and the worker asks again. The command has no actor, so workers that come and go
// do not fill the audit.
func (s *session) proposeLeave() {
	s.term.setStatus(s, &pb.WorkerStatus{Draining: true, Why: "draining"})
	isFree := false
	s.term.store.View(func(st *fsm.State) {
		w, ok := st.Worker(s.pool.name, s.name)
		isFree = ok && w.Key == s.key && w.Leases == 0
	})
	if !isFree || !s.leaving.CompareAndSwap(false, true) {
		return
	}
	forget := &pb.ForgetWorker{Pool: s.pool.name, Name: s.name}
	s.term.store.ProposeAsync(&pb.Command{Op: &pb.Command_ForgetWorker{ForgetWorker: forget}}, func(_ fsm.Result, err error) {
		if err != nil {
			s.leaving.Store(false)
		}
	})
}

// confirmLeave tells the worker that the cluster has removed it, and ends its session.
func (s *session) confirmLeave() {
	s.endOnError(s.out.updateAndWake(func() { s.out.forgotten = true }))
	s.end(io.EOF)
}
