package sim

import (
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"github.com/weirbuild/weir/fsm"
)

// BurstAllowance is how long a job may wait for a cache whose saving has not been measured.
const BurstAllowance = 10 * time.Second

// Burst is a number of jobs with one new cache hint that arrive together on an idle pool.
type Burst struct {
	Workers int
	Slots   uint32 // slots of each worker
	Jobs    int
	Takes   Takes
	Earlier Takes // build times of two earlier jobs of the client with another hint; zero: the client is new
}

// RandomBurst returns a mix of pool size, job time and cache gain that depends only on the seed.
func RandomBurst(seed uint64) Burst {
	random := rand.New(rand.NewPCG(seed, 0))
	randomTakes := func() Takes {
		uncached := time.Duration(500*math.Pow(3600, random.Float64())) * time.Millisecond // 0.5 s to 30 min
		percent := []time.Duration{2, 10, 30, 50, 70, 90, 100}[random.IntN(7)]
		return Takes{Cached: (uncached * percent / 100).Truncate(time.Millisecond), Uncached: uncached, Joins: true}
	}
	b := Burst{Workers: 2 + random.IntN(15), Slots: 1 << random.IntN(4), Takes: randomTakes()}
	b.Jobs = 2 + random.IntN(b.Workers*int(b.Slots)<<random.IntN(3))
	if random.IntN(2) == 0 {
		b.Earlier = randomTakes()
	}
	return b
}

// Run returns how long the burst takes with the default policy.
func (b Burst) Run() (took time.Duration, err error) {
	var c *Cluster
	var begun time.Duration
	if c, err = New(unlimitedQueueConfig(), Observer{Ended: func(*fsm.Job) { took = c.Now() - begun }}); err != nil {
		return 0, err
	}
	for i := range b.Workers {
		if err := c.Connect(fmt.Sprint("w", i), b.Slots, nil); err != nil {
			return 0, err
		}
	}
	for i := 0; i < 2 && b.Earlier != (Takes{}); i++ {
		if err := c.runJobs(1, Submission{Client: "ci", Hint: "earlier", Takes: b.Earlier}); err != nil {
			return 0, err
		}
	}
	begun = c.Now()
	err = c.runJobs(b.Jobs, Submission{Client: "ci", Hint: "new", Takes: b.Takes})
	return took, err
}

// runJobs submits a job n times, and advances until all have ended.
func (c *Cluster) runJobs(n int, s Submission) error {
	for range n {
		if _, err := c.Submit(s); err != nil {
			return err
		}
	}
	for !c.Idle() {
		if err := c.Advance(time.Hour); err != nil {
			return err
		}
	}
	return nil
}

// FirstFreeSlot returns how long the burst would take if every job simply took the first free slot.
// If several slots are free at once, jobs are spread over the workers in turn.
func (b Burst) FirstFreeSlot() (took time.Duration) {
	freeAt := make([]time.Duration, b.Workers*int(b.Slots)) // slot i is on worker i%b.Workers
	for job := range b.Jobs {
		slot := 0
		for i, at := range freeAt {
			if at < freeAt[slot] {
				slot = i
			}
		}
		switch {
		case job < b.Workers: // the worker's first build
			freeAt[slot] = b.Takes.Uncached
		case b.Takes.Joins:
			freeAt[slot] = max(freeAt[slot], b.Takes.Uncached) + b.Takes.Cached
		default:
			freeAt[slot] += b.Takes.Cached
		}
		took = max(took, freeAt[slot])
	}
	return took
}
