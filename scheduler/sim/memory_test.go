package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// Two clients with equal rates keep a pool full. One submits jobs of one slot. The other submits
// jobs whose memory takes half of a large worker, or all of a small worker.
func TestMemoryCountsForShares(t *testing.T) {
	config := unlimitedQueueConfig()
	Default.applyTo(config)
	slotTime := map[string]int64{}
	c, err := New(config, Observer{Ended: func(j *fsm.Job) {
		a := j.Last()
		slotTime[j.Client] += int64(j.SlotsOf(a)) * (a.Ended - a.Started)
	}})
	testenv.Must(t, err)
	for i := range 4 {
		resources := &pb.WorkerResources{MemoryBytes: 8 << (30 + i%2)}
		testenv.Must(t, c.connectWorker(&pb.RegisterWorker{Name: fmt.Sprint("w", i), Slots: 8, Resources: resources}))
	}
	for _, client := range []Submission{{Client: "small"}, {Client: "large", Memory: 8 << 30}} {
		for i := range 2000 {
			takes := time.Duration(90+i*37%60) * time.Second
			client.Takes = Takes{Cached: takes, Uncached: takes}
			if _, err := c.Submit(client); err != nil {
				t.Fatal(err)
			}
		}
	}
	testenv.Must(t, c.Advance(2*time.Hour))
	part := float64(slotTime["large"]) / float64(slotTime["large"]+slotTime["small"])
	t.Logf("the large jobs got %.1f %% of the slot time", 100*part)
	if part < 0.4 || part > 0.6 {
		t.Errorf("the large jobs got %.0f %% of the slot time, want about half", 100*part)
	}
}
