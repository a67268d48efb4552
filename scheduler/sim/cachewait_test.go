package sim

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// runLines runs a script whose lines are separated by semicolons.
func runLines(t *testing.T, s *Script, lines string) {
	t.Helper()
	if err := s.Run(strings.NewReader(strings.ReplaceAll(lines, ";", "\n"))); err != nil {
		t.Fatal(err)
	}
	testenv.Must(t, s.cluster.state.Check())
}

const (
	// Scripts after which w1 has the cache for hint x. After builtOnce, one build has taken 5 s
	// without the cache. After builtTwice, builds have taken 60 s without it and 10 s with it.
	builtOnce  = "worker w1; submit x1 client=c hint=x takes=5s/5s; advance 1m;"
	builtTwice = "worker w1; submit x1 client=c hint=x takes=10s/60s; advance 1m; submit x2 client=c hint=x takes=10s/60s; advance 1m;"
	// Job b finds w1 busy with a build that never ends, and w2 idle.
	besideIdleWorker = "submit a client=c hint=x; worker w2; submit b client=c hint=x;"
)

func TestWaitForCacheBesideIdleWorkerIsLimited(t *testing.T) {
	const s = time.Second
	for _, c := range []struct {
		name, script, worker string
		least, limit         time.Duration
	}{
		{"the first build still runs", "worker w1;" + besideIdleWorker, "w2", 0, 0},
		{"only a cold build was measured", builtOnce + besideIdleWorker, "w2", s, 10 * s},
		{"only another hint was measured",
			strings.ReplaceAll(builtTwice, "=x",
				"=y") + "submit x3 client=c hint=x; advance 1m; finish x3;" + besideIdleWorker, "w2", 0, 10 * s},
		{"leaders change", "worker w1; submit x1 client=c hint=x takes=9m/9m; advance 9m; submit a client=c hint=x; advance 5s;" +
			"worker w2; submit b client=c hint=x;" + strings.Repeat("advance 700ms; failover;", 40), "w2", s, 10 * s},
		{"the holder is paused", builtTwice + besideIdleWorker + "advance 2s; pause w1", "w2", 2 * s, 2 * s},
		{"the holder disconnects", builtTwice + besideIdleWorker + "advance 2s; leave w1", "w2", 2 * s, 2 * s},
		{"the wait pays", builtTwice + besideIdleWorker + "advance 20s; finish a", "w1", 20 * s, 20 * s},
		{"the holder takes longer than expected", builtTwice + besideIdleWorker, "w2", 20 * s, 50 * s},
		{"the cache saves nothing", strings.ReplaceAll(builtTwice, "10s/", "60s/") + besideIdleWorker, "w2", 0, 0},
		{"learning is turned on", "policy learn=off; worker w1;" + besideIdleWorker + "policy learn=on", "w2", 0, 10 * s},
		{"a cached build failed early",
			"worker w1; submit x1 client=c hint=x; advance 9m; finish x1; submit x2 client=c hint=x; " +
				"advance 1s; finish x2 failed;" + besideIdleWorker, "w2", 0, 10 * s},
	} {
		t.Run(c.name, func(t *testing.T) {
			script := newScript(t, new([]string))
			runLines(t, script, c.script+"; advance 1h")
			j, _ := script.cluster.state.Job(script.ids["b"])
			if len(j.Attempts) == 0 {
				t.Fatal("the job has not started")
			}
			a := j.Attempts[0]
			if wait := time.Duration(a.Started-j.Submitted) * time.Millisecond; a.Worker != c.worker || wait < c.least || wait > c.limit {
				t.Errorf("the job started on %s after %v, want %s after %v to %v", a.Worker, wait, c.worker, c.least, c.limit)
			}
		})
	}
}

func TestBuildThatWasCutShortMakesNoCache(t *testing.T) {
	const first = "worker w1 slots=2; submit a client=c hint=x; advance 1m;"
	const both = first + "submit b client=c hint=x; advance 1m;"
	for script, want := range map[string]bool{
		first + "cancel a":              false,
		first + "leave w1; advance 16s": false,
		first + "finish a failed":       true,
		both + "cancel a; cancel b":     false,
		both + "cancel b; cancel a":     false,
		both + "cancel a; finish b":     true,
		both + "finish b; cancel a":     true,
		both + "finish a; cancel b":     true,
	} {
		s := newScript(t, new([]string))
		runLines(t, s, script)
		if got := s.cluster.state.HasHint(Pool, "x", "w1"); got != want {
			t.Errorf("%s: the worker has the cache: %v, want %v", script, got, want)
		}
	}
}

func TestFirstBuildThatTimedOutDoesNotMeasureItsCache(t *testing.T) {
	s := newScript(t, new([]string))
	runLines(t, s, "worker w1; submit a client=c hint=x; advance 1h")
	testenv.Must(t, s.cluster.Finish(s.ids["a"], pb.OutcomeKind_OUTCOME_TIMED_OUT))
	runLines(t, s, "submit b client=c hint=x takes=1s/3s; submit c client=c hint=x takes=1s/3s; advance 1m")
	if got := (stateHistory{s.cluster}).Costs("c", "x"); got.Cached != 1000 || got.Uncached != 3000 || !got.Measured {
		t.Errorf("the costs are %+v, want those of the two later builds", got)
	}
}

func TestExplainSaysHowLongAndWhyAJobWaitsForItsCache(t *testing.T) {
	for history, want := range map[string][]string{
		builtOnce: {
			"it waits at most 7s more for that worker; then any worker with room takes it",
			"what the cache saves has not been measured yet, so it is worth a wait of 10s at most",
		},
		builtTwice: {
			"it waits at most 47s more for that worker; then any worker with room takes it",
			"the cache saves 50s: builds with this hint took 10s with it and 1m0s without",
		},
	} {
		s := newScript(t, new([]string))
		runLines(t, s, history+besideIdleWorker+"advance 3s")
		if got := s.cluster.plan.Explainer().Explain(s.ids["b"], 0).Details; len(got) < 2 || !slices.Equal(got[2:], want) {
			t.Errorf("the details are %q, want them to end with %q", got, want)
		}
	}
}
