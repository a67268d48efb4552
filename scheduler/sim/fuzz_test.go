package sim

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// FuzzScript runs arbitrary text as a script. It must either succeed or fail with a line number, and
// leave a consistent state that the planner agrees with.
func FuzzScript(f *testing.F) {
	paths, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(paths) == 0 {
		f.Fatalf("no scripts: %v", err)
	}
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			f.Fatal(err)
		}
		for block := range strings.SplitSeq(string(text), "\n\n") {
			lines, _, _ := strings.Cut(block, "\n----")
			f.Add(lines)
		}
	}
	for _, last := range []string{"limits per-client=1", "worker w2 slots=1"} {
		// by the time of this last line, the passing of time alone would have moved j2
		f.Add("submit j1 client=c slots=3 hint=x takes=1s/90s\nsubmit j2 client=c hint=x takes=5s/20s\nsubmit j4 client=b hint=x urgent takes=5s/20s\n" +
			"worker w3\nsubmit j6 client=c slots=2 urgent takes=5s/20s\nworker w1 slots=4\nworker w2 slots=4\nfailover\n" + last)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if s := newSilentScript(t); isBriefScript(text) {
			runAny(t, s, text)
		}
	})
}

// FuzzHistory builds a script from a small vocabulary, choosing each word by one byte. Nearly all
// lines are valid, so the scripts reach deep into the planner.
func FuzzHistory(f *testing.F) {
	f.Add([]byte("\x00\x01\x02\x03\x10\x20\x30\x40\x50\x60\x70\x80\x90\xa0\xb0\xc0\xd0\xe0\xf0\xff"))
	for seed := range byte(testenv.Shrink(f, 50, 8)) {
		choices := make([]byte, 500)
		rand.NewChaCha8([32]byte{seed}).Read(choices)
		f.Add(choices)
	}
	f.Fuzz(func(t *testing.T, choices []byte) {
		at, jobs := 0, 0
		pick := func(from ...string) string {
			at++
			if at > len(choices) {
				return from[0]
			}
			return from[int(choices[at-1])%len(from)]
		}
		worker := func() string { return pick("w1", "w2", "w3") }
		job := func() string {
			return fmt.Sprintf("j%d", int(pick("\x00", "\x01", "\x02", "\x03", "\x05", "\x08")[0])*max(jobs, 1)/8+1)
		}
		var script strings.Builder
		for at < min(len(choices), 600) {
			switch verb := pick("submit", "submit", "submit", "submit", "finish", "finish", "advance", "advance", "worker", "worker",
				"leave", "pause", "unpause", "cancel", "policy", "limits", "failover", "forget", "rate"); verb {
			case "submit":
				jobs++
				fmt.Fprintf(&script, "submit j%d client=%s%s%s%s%s%s\n", jobs, pick("a", "b", "c"), pick("", "", " slots=2", " slots=3"),
					pick("", " hint=x", " hint=y"), pick("", "", "", " urgent"), pick("", " takes=5s/20s", " takes=1s/90s"),
					pick("", "", " concurrency=k=1", " concurrency=l=2", " priority=3", " priority=1"))
			case "finish":
				fmt.Fprintf(&script, "finish %s%s\n", job(), pick("", "", " failed"))
			case "cancel":
				fmt.Fprintf(&script, "cancel %s\n", job())
			case "advance":
				fmt.Fprintf(&script, "advance %s\n", pick("1s", "7s", "40s", "2m"))
			case "worker":
				fmt.Fprintf(&script, "worker %s slots=%s\n", worker(), pick("1", "2", "4"))
			case "policy":
				fmt.Fprintf(&script, "policy learn=%s steal=%s\n", pick("on", "off"), pick("on", "off"))
			case "limits":
				fmt.Fprintf(&script, "limits running=%s per-client=%s wide-after=%s\n", pick("0", "2", "3"), pick("0", "1", "2"), pick("1s", "30s"))
			case "failover":
				script.WriteString("failover\n")
			case "rate":
				fmt.Fprintf(&script, "rate %s %s\n", pick("a", "b"), pick("0.5", "2"))
			default:
				fmt.Fprintf(&script, "%s %s\n", verb, worker())
			}
		}
		s := newSilentScript(t)
		for line := range strings.Lines(script.String()) {
			runAny(t, s, line)
			if t.Failed() {
				t.Fatal(script.String())
			}
		}
	})
}

func newSilentScript(t *testing.T) *Script {
	s, err := NewScript()
	testenv.Must(t, err)
	s.Print = func(time.Duration, string) {}
	s.Show = func(time.Time, *pb.PoolView) error { return nil }
	return s
}

func runAny(t *testing.T, s *Script, text string) {
	t.Helper()
	err := s.Run(strings.NewReader(text))
	if err != nil && (!strings.HasPrefix(err.Error(), "line ") || strings.Contains(err.Error(), "differ")) {
		t.Errorf("%q: %v", text, err)
	}
	if err := s.cluster.state.Check(); err != nil {
		t.Errorf("after %q the state is not sound: %v", text, err)
	}
}

// isBriefScript reports whether a script advances so little time that a test can wait for it.
func isBriefScript(text string) bool {
	var all time.Duration
	for line := range strings.Lines(text) {
		if words := strings.Fields(line); len(words) > 1 && words[0] == "advance" {
			by, _ := time.ParseDuration(words[1])
			all += min(by, 24*time.Hour)
			if all > 24*time.Hour-1 {
				return false
			}
		}
	}
	return len(text) < 10_000
}

// FuzzWorkload reads arbitrary text as a workload. Any accepted workload must be runnable.
func FuzzWorkload(f *testing.F) {
	paths, err := filepath.Glob("../../examples/sim/*.json")
	if err != nil || len(paths) == 0 {
		f.Fatalf("no workloads: %v", err)
	}
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(string(text))
	}
	f.Add(`{"lasts": "1m", "seeds": [1], "workers": [{"count": 2, "slots": 3}], "populations": {"p": {"items": 9, "variants": 2, "moves": "20s"}},
 "clients": [{"name": "c", "rate": 1, "streams": [{"every": "7s", "random": true, "after": "1s", "min": 1, "max": 3, "population": "p", "skew": 1.5,
 "urgent": true, "slots": 2, "cached": "2s", "uncached": "9s", "spread": 0.5}, {"every": "11s", "uncached": "1s"}]}]}`)
	f.Fuzz(func(t *testing.T, text string) {
		w, err := ReadWorkload(strings.NewReader(text))
		if err != nil || !isSmallWorkload(w) {
			return
		}
		if _, err := RunWorkload(w, Default, w.Seeds[0]); err != nil && strings.Contains(err.Error(), "differ") {
			t.Error(err)
		}
	})
}

// isSmallWorkload reports whether a workload finishes quickly.
func isSmallWorkload(w *Workload) bool {
	workers, jobs, longest := 0, 0.0, Duration(0)
	for _, g := range w.Workers {
		workers += min(g.Count, 1000)
	}
	for _, c := range w.Clients {
		for _, s := range c.Streams {
			jobs += float64(w.Lasts) / float64(s.Every) * float64(max(s.Max, 1)) * float64(max(w.Populations[s.Population].Variants, 1))
			longest = max(longest, s.Cached, s.Uncached)
		}
	}
	return workers < 1000 && jobs < 1000 && jobs*time.Duration(longest).Hours() < 1000 && time.Duration(w.Lasts) < 24*time.Hour
}
