package sim

import (
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
)

func readExample(t *testing.T, name string) *Workload {
	t.Helper()
	f, err := os.Open("../../examples/sim/" + name)
	testenv.Must(t, err)
	defer f.Close()
	w, err := ReadWorkload(f)
	testenv.Must(t, err)
	return w
}

// Over one day of the example workload, the default policy helps the health check, harms no client,
// and uses no more machine time. weir sim --workload shows the whole week.
func TestDefaultPolicyReducesWaits(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	w := readExample(t, "opam-ci.json")
	w.Lasts = Duration(24 * time.Hour)
	figures := map[Policy]*Measured{}
	for _, p := range []Policy{Fixed, Default} {
		m, err := RunWorkload(w, p, 3)
		testenv.Must(t, err)
		figures[p] = m
		t.Logf("%v: mean %v, ci p95 %v, health p95 %v, machine time %v", p, m.All.Mean, m.Clients["ci"].P95, m.Clients["health"].P95, m.MachineTime)
	}
	fixed, learned := figures[Fixed], figures[Default]
	if fixed.All.Jobs != learned.All.Jobs || fixed.All.Jobs < 10_000 {
		t.Errorf("%d jobs and %d: both policies should meet the same load", fixed.All.Jobs, learned.All.Jobs)
	}
	if learned.All.Mean > fixed.All.Mean*92/100 || learned.MachineTime > fixed.MachineTime {
		t.Errorf("jobs wait %v and take %v, with fixed costs %v and %v", learned.All.Mean, learned.MachineTime, fixed.All.Mean, fixed.MachineTime)
	}
	if learned.Clients["health"].P95*5 > fixed.Clients["health"].P95 {
		t.Errorf("the health check's p95 is %v, with fixed costs %v", learned.Clients["health"].P95, fixed.Clients["health"].P95)
	}
	if learned.Clients["ci"].P95 > fixed.Clients["ci"].P95*102/100 {
		t.Errorf("ci's p95 is %v, with fixed costs %v", learned.Clients["ci"].P95, fixed.Clients["ci"].P95)
	}
}

// The same seed gives the same figures, and a different seed gives different ones.
func TestWorkloadsAreDeterministic(t *testing.T) {
	w := readExample(t, "opam-ci.json")
	w.Lasts = Duration(testenv.Shrink(t, 3*time.Hour, time.Hour))
	measure := func(seed uint64) ClientFigures {
		m, err := RunWorkload(w, Default, seed)
		testenv.Must(t, err)
		m.All.waits = nil
		return m.All
	}
	first, again, other := measure(1), measure(1), measure(2)
	if first.Mean != again.Mean || first.Jobs != again.Jobs {
		t.Errorf("the same seed gives %+v and %+v", first, again)
	}
	if first.Mean == other.Mean && first.Jobs == other.Jobs {
		t.Errorf("two seeds give %+v", first)
	}
}

func TestWorkloadsAreChecked(t *testing.T) {
	const good = `"lasts": "1h", "seeds": [1], "workers": [{"count": 1, "slots": 1}]`
	for _, c := range []struct{ text, says string }{
		{`{`, "read the workload"},
		{`{"last": "1h"}`, `unknown field "last"`},
		{`{"lasts": "soon"}`, `"soon" is not a time`},
		{`{"seeds": [1]}`, "no duration"},
		{`{"lasts": "1h"}`, "no seeds"},
		{`{"lasts": "1h", "seeds": [1]}`, "no workers"},
		{`{` + good + `}`, "no clients"},
		{`{` + good + `, "clients": [{"name": "c", "rate": 1, "streams": [{"every": "1m"}]}]}`, `stream 1 of client "c": no build time`},
		{`{` + good + `, "clients": [{"name": "c", "rate": 1, "streams": [{"uncached": "1m"}]}]}`, "no arrival interval"},
		{`{` + good + `, "clients": [{"name": "c", "rate": 1, "streams": [{"every": "1m", "uncached": "1m", "population": "x"}]}]}`, `no population "x"`},
		{`{` + good + `, "clients": [{"name": "c", "rate": 1, "streams": [{"every": "1m", "uncached": "1m", "min": 2, "max": 1}]}]}`, "not a valid range"},
		{`{` + good +
			`, "clients": [{"name": "c", "rate": 1, "streams": [{"every": "1m", "uncached": "1m", "max": 9223372036854775807}]}]}`,
			"at most 1000000"},
		{`{` + good + `, "populations": {"p": {"items": 9223372036854775807, "variants": 1}}, "clients": [{"name": "c"}]}`, "at most 1000000"},
		{`{"lasts": "1h", "seeds": [1], "workers": [{"count": 9223372036854775807, "slots": 1}], "clients": [{"name": "c"}]}`, "at most 1000000"},
		{`{` + good + `, "clients": [{"name": "c", "rate": 1, "streams": [{"every": "2000000h", "random": true, "uncached": "1m"}]}]}`, "longer than a year"},
	} {
		if _, err := ReadWorkload(strings.NewReader(c.text)); err == nil || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: %v; want %q", c.text, err, c.says)
		}
	}
	lone := `{` + good + `, "clients": [{"name": "c", "rate": 1, "streams": [{"every": "1m", "uncached": "1m", "skew": 1.1}]}]}`
	if _, err := ReadWorkload(strings.NewReader(lone)); err == nil || !strings.Contains(err.Error(), "requires a population") {
		t.Errorf("a skew without a population: %v", err)
	}
	never := `{` + good + `, "clients": [{"name": "c", "rate": 1, "streams": [{"every": "1m", "uncached": "1m", "slots": 2}]}]}`
	w, err := ReadWorkload(strings.NewReader(never))
	testenv.Must(t, err)
	if _, err := RunWorkload(w, Fixed, 1); err == nil || !strings.Contains(err.Error(), "can never run") {
		t.Errorf("jobs that fit no worker: %v", err)
	}
}

// Some items are chosen more often. An arrival has as many items as the stream says, without
// duplicates.
func TestSkewedItems(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	g := &generator{stream: Stream{Min: 3, Max: 5, Skew: 3}, population: Population{Items: 5, Variants: 1}, random: random, zipf: rand.NewZipf(random, 3, 1, 4)}
	firsts, sizes := map[int]int{}, map[int]bool{}
	for range 1000 {
		items := g.chooseItems()
		firsts[items[0]]++
		sizes[len(items)] = true
		slices.Sort(items)
		if len(slices.Compact(items)) != len(items) || items[0] < 0 || items[len(items)-1] > 4 {
			t.Fatalf("chosen are %v", items)
		}
	}
	if !sizes[3] || !sizes[4] || !sizes[5] || len(sizes) != 3 {
		t.Errorf("so many came at once: %v", sizes)
	}
	if firsts[0] < 2*firsts[4] || firsts[0] < 500 {
		t.Errorf("so often each came first: %v", firsts)
	}
}

// When hints repeat, the default policy waits for a cache only as long as that pays off.
func TestStealingHelps(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	w := readExample(t, "warm.json")
	mean, p95 := map[Policy]time.Duration{}, map[Policy]time.Duration{}
	for _, p := range []Policy{Fixed, Default} {
		for _, seed := range w.Seeds[:2] {
			m, err := RunWorkload(w, p, seed)
			testenv.Must(t, err)
			mean[p] += m.All.Mean
			p95[p] += m.All.P95
		}
	}
	t.Logf("mean %v and p95 %v with fixed costs, %v and %v by default", mean[Fixed]/2, p95[Fixed]/2, mean[Default]/2, p95[Default]/2)
	if mean[Default] > mean[Fixed]*9/10 || p95[Default] > p95[Fixed]*9/10 {
		t.Errorf("the default policy gains less than a tenth")
	}
}
