//go:build linux

package bench

import (
	"fmt"
	"time"

	"github.com/weirbuild/weir/scheduler/sim"
)

// measureBursts simulates bursts of jobs that share a new cache hint, on idle pools. The baseline
// gives every job the first free slot. It prints the burst that is slowest relative to its
// baseline.
func (b *bench) measureBursts() error {
	const times = 1.2
	var worst, worstLimit time.Duration
	bursts := b.fullOrQuick(200, 50)
	for seed := range bursts {
		burst := sim.RandomBurst(uint64(seed))
		took, err := burst.Run()
		if err != nil {
			return err
		}
		took = max(took-sim.BurstAllowance, 0)
		if limit := burst.FirstFreeSlot(); seed == 0 || took.Seconds()/limit.Seconds() > worst.Seconds()/worstLimit.Seconds() {
			worst = took
			worstLimit = limit
		}
	}
	detail := fmt.Sprintf("the worst of %d simulated bursts, less %v; in the limit every job takes the first free slot",
		bursts, sim.BurstAllowance)
	b.printFigure(atMostOf("a burst with a new cache hint", worst, worstLimit, times, detail))
	return nil
}
