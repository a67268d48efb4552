package sim

import (
	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/proto/pb"
)

// maxShownJobs limits how many jobs Show lists for the queue and for each worker.
const maxShownJobs = 20

// Show describes the pool as operators see it.
func (c *Cluster) Show() *pb.PoolView {
	p, _ := c.state.Pool(Pool)
	pool := fsm.PoolPB(p)
	pool.Effective = proto.CloneOf(p.Limits())
	pool.Effective.LeaseTtlMs = c.leaseTTL().Milliseconds()
	explainer := c.plan.Explainer()
	view := &pb.PoolView{
		Pool:   pool,
		Queue:  explainer.ShowQueue(c.state, Pool, c.state.Now(), maxShownJobs),
		Shares: explainer.ShowShares(c.state, Pool),
	}
	explainer.AnnotateQueue(view.Queue)
	for registered := range c.state.Workers(Pool) {
		shown := fsm.WorkerPB(registered)
		shown.State = statename.WorkerDisconnected
		w := c.findWorker(registered.Name)
		if w != nil && w.connected {
			shown.Connected = true
			shown.State = statename.WorkerReady
			pool.WorkersConnected++
			pool.Slots += int64(registered.Slots)
		}
		switch {
		case registered.Pause != nil:
			shown.State = statename.WorkerPaused
		case shown.Connected:
			pool.FreeSlots += int64(registered.Free())
		}
		view.Workers = append(view.Workers, explainer.ShowWorker(c.state, shown, maxShownJobs))
	}
	return view
}
