// Package gcpace makes a quiet node collect its garbage sooner.
//
// Go lets the heap grow to twice its live size before it collects. That suits a process that allocates
// quickly, but a node with thousands of idle workers would keep hundreds of megabytes for garbage that takes
// minutes to appear. This package leaves only as much room as a few seconds need, and never more than Go would.
package gcpace

import (
	"context"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"time"
)

const (
	checkInterval = time.Second
	// targetCycle is how long the room for garbage should last.
	targetCycle = 10 * time.Second
	// minRoom spares a small heap frequent collections, in bytes.
	minRoom = 16 << 20

	// The room is a percentage of the live heap, as in GOGC. Each change stops the program briefly, so it
	// changes in steps.
	percentStep    = 20
	defaultPercent = 100
)

// Start paces this process's garbage collector until stop is called. It does nothing if GOGC is set.
func Start() (stop func()) {
	if os.Getenv("GOGC") != "" {
		return func() {}
	}
	ctx, cancel := context.WithCancel(context.Background())
	var pacer sync.WaitGroup
	pacer.Go(func() { paceCollector(ctx) })
	return func() {
		cancel()
		pacer.Wait()
	}
}

func paceCollector(ctx context.Context) {
	defer debug.SetGCPercent(defaultPercent)
	ticker := time.NewTicker(checkInterval)
	defer ticker.Stop()
	percent := defaultPercent
	before, _ := readHeap()
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		allocated, live := readHeap()
		next := choosePercent(allocated-before, live)
		if next != percent {
			debug.SetGCPercent(next)
		}
		percent, before = next, allocated
	}
}

// choosePercent returns the setting for a heap of live bytes that has grown by some in one interval.
func choosePercent(growth, live uint64) int {
	room := max(growth*uint64(targetCycle/checkInterval), minRoom)
	if room >= live {
		return defaultPercent
	}
	steps := 100*room/live/percentStep + 1
	return int(steps) * percentStep
}

// readHeap returns how many bytes the process has ever allocated, and how many the collector's percentage
// refers to.
func readHeap() (allocated, live uint64) {
	samples := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/stack:bytes"}}
	metrics.Read(samples)
	return samples[0].Value.Uint64(), samples[1].Value.Uint64() + samples[2].Value.Uint64()
}
