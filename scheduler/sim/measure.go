package sim

import (
	"slices"
	"time"

	"github.com/weirbuild/weir/fsm"
)

// sampleInterval is the time between two samples of the queue and the busy slots.
const sampleInterval = 10 * time.Minute

// Measured holds the figures measured in one run of a workload.
type Measured struct {
	Clients map[string]*ClientFigures
	All     ClientFigures
	Hits    int // builds that had their hint's cache
	Hinted  int // builds with a hint

	MachineTime time.Duration // slot time used by all builds
	Makespan    time.Duration
	Utilisation float64 // average share of busy slots until arrivals end
	Fairness    float64 // Jain's index of the clients' slowdowns: 1 means that all are equal
	Samples     []Sample

	jobs               int
	slots              float64
	until              int64
	busyDuringArrivals time.Duration // machine time until arrivals end
}

// Sample describes the pool at one moment.
type Sample struct {
	At     time.Duration
	Queued int
	Busy   float64 // share of all slots
}

// ClientFigures are the waits of one client's jobs.
type ClientFigures struct {
	Jobs                int
	Mean, P50, P95, P99 time.Duration

	waits []int64
	speed float64 // sum over its jobs of running time divided by total time
}

func newMeasured(w *Workload) *Measured {
	m := &Measured{Clients: map[string]*ClientFigures{}, until: originMs + time.Duration(w.Lasts).Milliseconds()}
	for _, c := range w.Clients {
		m.Clients[c.Name] = &ClientFigures{}
	}
	for _, g := range w.Workers {
		m.slots += float64(g.Count) * float64(g.Slots)
	}
	return m
}

func (m *Measured) recordStart(j *fsm.Job, a *fsm.Attempt) {
	if j.Hint != "" {
		m.Hinted++
		if a.Cached {
			m.Hits++
		}
	}
}

func (m *Measured) recordFinish(j *fsm.Job) {
	a := j.Last()
	wait := a.Started - j.Submitted
	ran := max(a.Ended-a.Started, 1)
	m.jobs++
	for _, f := range []*ClientFigures{m.Clients[j.Client], &m.All} {
		f.waits = append(f.waits, wait)
		f.speed += float64(ran) / float64(wait+ran)
	}
	m.MachineTime += time.Duration(int64(j.SlotsOf(a))*ran) * time.Millisecond
	m.busyDuringArrivals += time.Duration(int64(j.SlotsOf(a))*max(min(a.Ended, m.until)-a.Started, 0)) * time.Millisecond
	m.Makespan = time.Duration(a.Ended-originMs) * time.Millisecond
}

func (m *Measured) takeSample(c *Cluster) {
	pool, _ := c.state.Pool(Pool)
	busy := 0
	for w := range c.state.Workers(Pool) {
		busy += int(w.Used)
	}
	m.Samples = append(m.Samples, Sample{c.Now(), pool.Queued, float64(busy) / m.slots})
}

// computeTotals computes the figures that depend on all jobs.
func (m *Measured) computeTotals() {
	m.Utilisation = float64(m.busyDuringArrivals.Milliseconds()) / (m.slots * float64(m.until-originMs))
	sum := 0.0
	squares := 0.0
	n := 0.0
	for _, f := range m.Clients {
		f.summariseWaits()
		if f.Jobs > 0 {
			speed := f.speed / float64(f.Jobs)
			sum += speed
			squares += speed * speed
			n++
		}
	}
	m.All.summariseWaits()
	if n > 0 {
		m.Fairness = sum * sum / (n * squares)
	}
}

func (f *ClientFigures) summariseWaits() {
	f.Jobs = len(f.waits)
	if f.Jobs == 0 {
		return
	}
	slices.Sort(f.waits)
	total := int64(0)
	for _, w := range f.waits {
		total += w
	}
	at := func(p float64) time.Duration {
		return time.Duration(f.waits[int(p*float64(f.Jobs-1))]) * time.Millisecond
	}
	f.Mean = time.Duration(total/int64(f.Jobs)) * time.Millisecond
	f.P50 = at(0.5)
	f.P95 = at(0.95)
	f.P99 = at(0.99)
	f.waits = nil
}
