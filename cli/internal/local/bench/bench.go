//go:build linux

package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/owndir"
)

// Options are the flags of weir bench.
type Options struct {
	Binary string
	Dir    string   // directory for all data; if empty, a temporary one is used and removed
	Only   []string // sections to run; nil means all except optInSections
	Quick  bool     // measure less, for a first impression
	Smoke  bool     // measure so little that the figures only show that a section works
	Stores []string // Raft log stores to measure; nil: all, but only the default for "queue"
	Loads  []int    // numbers of concurrent jobs for "lifecycle"; nil means 64, 256 and 1024
	JSON   bool     // print one JSON document instead of a table
	Out    io.Writer
	Err    io.Writer // progress messages

	Profiles     []string        // timing profiles for the section "distance"
	RoundTrips   []time.Duration // round-trip times between nodes, for "distance"
	LoadDuration time.Duration   // duration of the full load in "distance"; 0 means a few seconds
	Workers      []int           // numbers of workers for the section "sizing"
}

// section is one part of the benchmark.
type section struct {
	name        string
	description string
	run         func(*bench, context.Context) error
}

var sections = []section{
	{"lifecycle", "end-to-end throughput, with many jobs at a time", (*bench).measureLifecycles},
	{"latency", "time from submit to start, one job at a time", (*bench).measureLatency},
	{"failover", "time to recover when the leader is killed or hands over", (*bench).measureFailover},
	{"worker", "real workers that run /bin/true", (*bench).measureWorkers},
	{"checkout", "jobs in a large git repository", (*bench).measureCheckouts},
	{"files", "caches, uploads and artifacts", (*bench).measureFiles},
	{"idle", "memory and CPU time of an idle node", (*bench).measureIdle},
	{"logs", "throughput of build logs", (*bench).measureLogs},
	{"queue", "a queue of a million jobs", (*bench).measureQueue},
	{"planner", "the scheduler's decisions, without a cluster", (*bench).measurePlanner},
	{"obuilder", "cached OBuilder jobs on a large repository; needs root", (*bench).measureOBuilder},
	{"dockerfile", "warm Dockerfile builds; needs root and BuildKit", (*bench).measureDockerfile},
	{"isolation", "the cost of --isolate for containers; needs root and Go", (*bench).measureIsolation},
	{"distance", "nodes that are far apart", (*bench).measureDistance},
	{"sizing", "thousands of workers and a long queue", (*bench).measureSizing},
}

// optInSections are the sections that take so long that they run only if they are named.
var optInSections = []string{"distance", "sizing"}

// Sections returns the names of the sections, and a help text that describes them.
func Sections() (names []string, help string) {
	var b strings.Builder
	for _, s := range sections {
		names = append(names, s.name)
		fmt.Fprintf(&b, "  %-10s %s\n", s.name, s.description)
	}
	return names, b.String()
}

// bench is one run of weir bench.
type bench struct {
	Options
	out     printer
	current string // name of the section that is running
	missed  []string
}

// Run measures and prints the results. It fails if a measurement fails, but not if a figure misses
// its target.
func Run(ctx context.Context, o Options) (err error) {
	names, _ := Sections()
	for _, name := range o.Only {
		if !slices.Contains(names, name) {
			return fmt.Errorf("there is no section %q (--only): choose from %s", name, strings.Join(names, ", "))
		}
	}
	b := &bench{Options: o, out: textPrinter{o.Out}}
	if o.JSON {
		b.out = &jsonPrinter{w: o.Out}
	}
	if b.Dir == "" {
		var remove func() error
		if b.Dir, remove, err = local.MakeLargeDir(ctx, "weir-bench-"); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, remove()) }()
	}
	for _, s := range sections {
		if !slices.Contains(o.Only, s.name) && (len(o.Only) > 0 || slices.Contains(optInSections, s.name)) {
			continue
		}
		b.current = s.name
		b.out.printSection(s.name, s.description)
		started := time.Now()
		err := s.run(b, ctx)
		if errors.Is(err, errMissingPrerequisite) && len(o.Only) == 0 {
			b.printNote("%s was skipped: %v", s.name, err)
			continue
		}
		if err != nil {
			return fmt.Errorf("measure %s: %w", s.name, err)
		}
		b.printNote("%s took %v", s.name, time.Since(started).Round(time.Second))
	}
	return b.out.printSummary(b.missed)
}

// printFigure prints a result under the current section, and records whether it missed its target.
func (b *bench) printFigure(f Figure) {
	f.Section = b.current
	if !f.Met {
		b.missed = append(b.missed, f.Name)
	}
	b.out.printFigure(f)
}

// printFullSizeFigure prints a result whose target applies only to a full run. In a quick or smoke
// run the inputs are so small that fixed costs dominate, so the target is left out.
func (b *bench) printFullSizeFigure(f Figure) {
	if b.Quick || b.Smoke {
		before, _, _ := strings.Cut(f.comparison, "want ")
		f.Want = ""
		f.Met = true
		f.comparison = before + "not judged"
	}
	b.printFigure(f)
}

// printNote prints a progress message in parentheses to b.Err.
func (b *bench) printNote(format string, args ...any) {
	fmt.Fprintf(b.Err, "("+format+")\n", args...)
}

// maxTries is how often a measurement is tried. It can fail on a busy machine, where a leader loses
// its leadership after half a second without CPU time.
const maxTries = 3

// withRetries runs a measurement and repeats it if it fails.
func (b *bench) withRetries(ctx context.Context, measure func() error) (err error) {
	for range maxTries {
		if err = measure(); err == nil || ctx.Err() != nil {
			return err
		}
		b.printNote("measuring again: %v", err)
	}
	return err
}

// makeDir creates a new directory under b.Dir for one measurement.
func (b *bench) makeDir(name string) (string, error) {
	if err := owndir.Make(b.Dir, 0o755); err != nil {
		return "", fmt.Errorf("make a directory: %w", err)
	}
	dir, err := os.MkdirTemp(b.Dir, name+"-")
	if err != nil {
		return "", fmt.Errorf("make a directory: %w", err)
	}
	return dir, os.Chmod(dir, 0o755) // jobs may run as another user
}

// fullOrQuick returns full in a full run, and quick in a quick run. In a smoke run it returns a
// tenth of quick, rounded up.
func (b *bench) fullOrQuick(full, quick int) int {
	switch {
	case b.Smoke:
		return (quick + 9) / 10
	case b.Quick:
		return quick
	}
	return full
}
