package sim

import (
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestBurstWithNewHintDoesNotQueueOnOneWorker(t *testing.T) {
	worst := 0.0
	for seed := range uint64(testenv.Shrink(t, 200, 40)) {
		b := RandomBurst(seed)
		b.Takes.Joins = seed%4 > 0
		took, err := b.Run()
		testenv.Must(t, err)
		limit := b.FirstFreeSlot()
		worst = max(worst, float64(took-BurstAllowance)/float64(limit))
		if took > limit*12/10+BurstAllowance {
			t.Errorf("seed %d: %+v takes %v, but %v if every job takes the first free slot", seed, b, took, limit)
		}
	}
	t.Logf("the worst ratio is %.2f", worst)
}
