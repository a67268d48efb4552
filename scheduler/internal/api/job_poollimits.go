package api

import (
	"cmp"
	"fmt"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/bytesize"
	"github.com/weirbuild/weir/proto/pb"
)

// checkPoolLimits refuses a job that asks for more than its pool allows. It accepts a repeated
// submit, which only finds the existing job. The pool's current limits still apply to that job.
func (s *jobService) checkPoolLimits(client string, req *pb.SubmitRequest) (err error) {
	spec := req.Spec
	if spec.TimeLimitMs == 0 && spec.WaitLimitMs == 0 && spec.LogLimitBytes == 0 {
		return nil
	}
	s.Store.View(func(st *fsm.State) {
		p, ok := st.Pool(req.Pool)
		if !ok {
			return
		}
		l := p.Config
		err = cmp.Or(
			checkAtMost(p.Name, "time-limit", "running time", durationFromMillis(spec.TimeLimitMs), durationFromMillis(l.GetTimeLimitMs())),
			checkAtMost(p.Name, "wait-limit", "waiting", durationFromMillis(spec.WaitLimitMs), durationFromMillis(l.GetWaitLimitMs())),
			checkAtMost(p.Name, "log-limit", "log", bytesize.Size(spec.LogLimitBytes), bytesize.Size(l.GetLogLimitBytes())))
		if err != nil && st.KnowsKey(client, req.Key.GetId()) {
			err = nil // a repeated submit gets the same answer as the first
		}
	})
	return err
}

// checkAtMost refuses a job if asked exceeds most, the pool's limit; 0 means no limit. flag is the
// option of "weir pool set" that changes the limit.
func checkAtMost[N time.Duration | bytesize.Size](pool, flag, what string, asked, limit N) error {
	if limit == 0 || asked <= limit {
		return nil
	}
	return &fsm.Refusal{Kind: fsm.Refused, Message: fmt.Sprintf(
		"the job asks for %v of %s, and pool %s allows at most %v: "+
			"ask for less, or let an operator raise the pool's limit (weir pool set %s --%s)",
		asked, what, pool, limit, pool, flag)}
}

func durationFromMillis(ms int64) time.Duration { return time.Duration(ms) * time.Millisecond }
