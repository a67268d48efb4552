package sim

import (
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/bytesize"
	"github.com/weirbuild/weir/proto/pb"
)

// Workload describes generated jobs.
type Workload struct {
	About       string                `json:"about"`
	Lasts       Duration              `json:"lasts"` // how long jobs keep arriving; jobs that are waiting then still run
	Seeds       []uint64              `json:"seeds"`
	CachedCost  Duration              `json:"cached_cost"` // the pool's fixed estimates
	Uncached    Duration              `json:"uncached_cost"`
	Workers     []WorkerGroup         `json:"workers"`
	Populations map[string]Population `json:"populations"`
	Clients     []LoadClient          `json:"clients"`
}

// WorkerGroup is a number of identical workers.
type WorkerGroup struct {
	Count  int    `json:"count"`
	Slots  uint32 `json:"slots"`
	Memory Size   `json:"memory"` // memory of each worker; 0: jobs reserve no memory on these workers
}

// Population is a set of items that are built again and again. Each item has a cache hint for
// each variant.
type Population struct {
	Items    int `json:"items"`
	Variants int `json:"variants"`
	// Moves is the interval at which all cache hints of the population change at once; 0: never.
	Moves Duration `json:"moves"`
}

// LoadClient submits the jobs of its streams.
type LoadClient struct {
	Name    string   `json:"name"`
	Rate    float64  `json:"rate"`
	Streams []Stream `json:"streams"`
}

// Stream is a series of similar arrivals.
type Stream struct {
	Every  Duration `json:"every"`  // time between two arrivals
	Random bool     `json:"random"` // random times with this mean (a Poisson process)
	After  Duration `json:"after"`  // time before the first arrival

	Min int `json:"min"` // number of items in an arrival: from Min to Max
	Max int `json:"max"` // both 0: one item

	Population string  `json:"population"` // name of the Population that the items come from; empty: jobs without a hint
	Skew       float64 `json:"skew"`       // above 1: some items are more frequent, by Zipf's law

	Urgent   bool     `json:"urgent"`
	Slots    uint32   `json:"slots"`
	Memory   Size     `json:"memory"`
	Cached   Duration `json:"cached"`
	Uncached Duration `json:"uncached"`
	// Spread varies an item's build time, by a factor from 1-Spread to 1+Spread.
	Spread float64 `json:"spread"`
}

// Size is a number of bytes, such as "6GiB".
type Size int64

// UnmarshalText implements encoding.TextUnmarshaler.
func (s *Size) UnmarshalText(text []byte) error {
	if err := (*bytesize.Size)(s).Set(string(text)); err != nil {
		return err
	}
	if *s > fsm.MaxMemory {
		return fmt.Errorf("%q is more than %v", text, bytesize.Size(fsm.MaxMemory))
	}
	return nil
}

// MarshalText implements encoding.TextMarshaler.
func (s Size) MarshalText() ([]byte, error) { return []byte(bytesize.Size(s).String()), nil }

// Duration is a time in Go's syntax, such as "1h30m".
type Duration time.Duration

// UnmarshalText implements encoding.TextUnmarshaler.
func (d *Duration) UnmarshalText(text []byte) error {
	parsed, err := parseDuration(string(text))
	if err == nil && parsed > 366*24*time.Hour { // so that sums cannot overflow
		err = fmt.Errorf("%q is longer than a year", text)
	}
	*d = Duration(parsed)
	return err
}

// ReadWorkload reads and checks a workload.
func ReadWorkload(r io.Reader) (*Workload, error) {
	w := &Workload{CachedCost: Duration(10 * time.Second), Uncached: Duration(10 * time.Minute)}
	dec := json.NewDecoder(r)
	dec.DisallowUnknownFields()
	if err := dec.Decode(w); err != nil {
		return nil, fmt.Errorf("read the workload: %w", err)
	}
	return w, w.validate()
}

// maxWorkloadSize limits the workers, items and jobs of a workload.
const maxWorkloadSize = 1_000_000

// validate returns the first thing in a workload that is missing or out of range.
func (w *Workload) validate() error {
	switch {
	case w.Lasts <= 0:
		return fmt.Errorf("the workload has no duration; add e.g. \"lasts\": \"24h\"")
	case len(w.Seeds) == 0:
		return fmt.Errorf("the workload has no seeds; add e.g. \"seeds\": [1, 2, 3]")
	case len(w.Workers) == 0:
		return fmt.Errorf("the workload has no workers")
	case len(w.Clients) == 0:
		return fmt.Errorf("the workload has no clients")
	}
	for _, g := range w.Workers {
		if g.Count < 1 || g.Slots < 1 {
			return fmt.Errorf("a group of workers has a count of %d and %d slots; both must be at least 1", g.Count, g.Slots)
		}
		if g.Count > maxWorkloadSize {
			return fmt.Errorf("a group has %d workers; at most %d are allowed", g.Count, maxWorkloadSize)
		}
	}
	for name, p := range w.Populations {
		if p.Items < 1 || p.Variants < 1 {
			return fmt.Errorf("population %q has %d items of %d variants; both must be at least 1", name, p.Items, p.Variants)
		}
		if p.Items > maxWorkloadSize || p.Variants > maxWorkloadSize {
			return fmt.Errorf("population %q has %d items of %d variants; both must be at most %d", name, p.Items, p.Variants, maxWorkloadSize)
		}
	}
	for _, c := range w.Clients {
		for i, s := range c.Streams {
			if err := w.validateStream(s); err != nil {
				return fmt.Errorf("stream %d of client %q: %w", i+1, c.Name, err)
			}
		}
	}
	return nil
}

func (w *Workload) validateStream(s Stream) error {
	p, ok := w.Populations[s.Population]
	switch {
	case s.Every <= 0:
		return fmt.Errorf("no arrival interval; add e.g. \"every\": \"1m\"")
	case s.Uncached <= 0:
		return fmt.Errorf("no build time; add e.g. \"uncached\": \"15m\"")
	case s.Population != "" && !ok:
		return fmt.Errorf("there is no population %q", s.Population)
	case s.Min < 0 || s.Max < s.Min:
		return fmt.Errorf("min %d and max %d are not a valid range", s.Min, s.Max)
	case s.Max > maxWorkloadSize:
		return fmt.Errorf("max is %d; at most %d items are allowed", s.Max, maxWorkloadSize)
	case ok && s.Max > p.Items:
		return fmt.Errorf("max is %d, but the population has only %d items", s.Max, p.Items)
	case s.Spread < 0 || s.Spread >= 1:
		return fmt.Errorf("spread %v must be at least 0 and less than 1", s.Spread)
	case s.Skew != 0 && s.Skew <= 1:
		return fmt.Errorf("skew %v must be greater than 1, or 0 for none", s.Skew)
	case s.Skew != 0 && s.Population == "":
		return fmt.Errorf("skew %v requires a population", s.Skew)
	}
	return nil
}

// generator creates the arrivals of one stream. It depends only on the seed, so every policy
// gets the same load.
type generator struct {
	cluster    *Cluster
	client     string
	stream     Stream
	population Population
	random     *rand.Rand
	zipf       *rand.Zipf
	until      time.Duration
}

// scheduleArrivals queues the first arrival of each stream.
func (w *Workload) scheduleArrivals(c *Cluster, seed uint64) error {
	no := uint64(0)
	for _, client := range w.Clients {
		if err := c.SetRate(client.Name, client.Rate); err != nil {
			return fmt.Errorf("client %q: %w", client.Name, err)
		}
		for _, s := range client.Streams {
			no++
			g := &generator{
				cluster: c, client: client.Name, stream: s, population: w.Populations[s.Population],
				random: rand.New(rand.NewPCG(seed, no)), until: time.Duration(w.Lasts),
			}
			if s.Skew > 1 {
				g.zipf = rand.NewZipf(g.random, s.Skew, 1, uint64(g.population.Items-1))
			}
			first := time.Duration(s.After)
			if s.Random {
				first += g.nextDelay()
			}
			c.At(first, g.submitArrival)
		}
	}
	return nil
}

func (g *generator) nextDelay() time.Duration {
	if !g.stream.Random {
		return time.Duration(g.stream.Every)
	}
	return time.Duration(g.random.ExpFloat64() * float64(g.stream.Every)).Truncate(time.Millisecond)
}

// submitArrival submits the jobs of one arrival, and queues the next arrival.
func (g *generator) submitArrival() error {
	now := g.cluster.Now()
	if now >= g.until {
		return nil
	}
	g.cluster.At(now+g.nextDelay(), g.submitArrival)
	for _, item := range g.chooseItems() {
		for variant := range max(g.population.Variants, 1) {
			if _, err := g.cluster.Submit(g.makeSubmission(now, item, variant)); err != nil {
				return err
			}
		}
	}
	return nil
}

// chooseItems chooses distinct items for an arrival.
func (g *generator) chooseItems() []int {
	n := 1
	if g.stream.Max > 0 {
		n = g.stream.Min + g.random.IntN(g.stream.Max-g.stream.Min+1)
	}
	if g.population.Items == 0 {
		return make([]int, n)
	}
	if g.zipf != nil {
		return g.chooseSkewedItems(n)
	}
	return g.random.Perm(g.population.Items)[:n]
}

// chooseSkewedItems chooses n distinct items, some more often than others. If it draws an item that
// was already chosen, it takes the next unchosen item.
func (g *generator) chooseSkewedItems(n int) (items []int) {
	chosen := map[int]bool{}
	for range n {
		item := int(g.zipf.Uint64())
		for chosen[item] {
			item = (item + 1) % g.population.Items
		}
		chosen[item] = true
		items = append(items, item)
	}
	return items
}

func (g *generator) makeSubmission(now time.Duration, item, variant int) Submission {
	s := g.stream
	job := Submission{
		Client: g.client, Urgent: s.Urgent, Slots: max(s.Slots, 1), Memory: int64(s.Memory),
		Takes: Takes{Cached: g.scaleBuildTime(s.Cached, item), Uncached: g.scaleBuildTime(s.Uncached, item), Joins: true},
	}
	if s.Population != "" {
		generation := 0
		if g.population.Moves > 0 {
			generation = int(now / time.Duration(g.population.Moves))
		}
		job.Hint = fmt.Sprintf("%s/%d/%d/%d", s.Population, generation, item, variant)
	}
	return job
}

// scaleBuildTime returns the build time of an item. The same item always gets the same time.
func (g *generator) scaleBuildTime(d Duration, item int) time.Duration {
	t := time.Duration(d)
	if g.stream.Spread > 0 {
		const steps = 1009 // a prime, so that neighbouring items get different times
		part := float64(item*613%steps)/steps*2 - 1
		t += time.Duration(float64(t) * g.stream.Spread * part)
	}
	return t.Truncate(time.Millisecond)
}

// RunWorkload simulates a workload with a policy and a seed.
func RunWorkload(w *Workload, p Policy, seed uint64) (*Measured, error) {
	m := newMeasured(w)
	config := unlimitedQueueConfig()
	config.CachedCostMs = time.Duration(w.CachedCost).Milliseconds()
	config.UncachedCostMs = time.Duration(w.Uncached).Milliseconds()
	p.applyTo(config)
	c, err := New(config, Observer{Started: m.recordStart, Ended: m.recordFinish})
	if err != nil {
		return nil, err
	}
	n := 0
	for _, g := range w.Workers {
		for range g.Count {
			n++
			offer := &pb.RegisterWorker{Name: fmt.Sprint("w", n), Slots: g.Slots, Resources: &pb.WorkerResources{MemoryBytes: int64(g.Memory)}}
			if err := c.connectWorker(offer); err != nil {
				return nil, err
			}
		}
	}
	if err := w.scheduleArrivals(c, seed); err != nil {
		return nil, err
	}
	for !c.Idle() {
		if err := c.Advance(sampleInterval); err != nil {
			return nil, err
		}
		m.takeSample(c)
	}
	if left := c.state.LastJob() - fsm.JobID(m.jobs); left > 0 {
		return nil, fmt.Errorf("%d jobs of the workload can never run: no worker has enough slots", left)
	}
	m.computeTotals()
	return m, nil
}
