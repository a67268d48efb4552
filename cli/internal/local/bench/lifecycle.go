//go:build linux

package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/weirbuild/weir/raftnode"
)

const (
	simWorkers  = 4
	simSlots    = 512
	simLogBytes = 1024

	// The first warmUpJobs, plus warmUpPerInFlight for each job in flight, are not measured. They
	// let the nodes' heaps grow, which takes time. The two clusters alternate every warmUpBatch
	// jobs, because a node that is idle for a few seconds returns its memory.
	warmUpJobs        = 60_000
	warmUpPerInFlight = 32
	warmUpBatch       = 10_000
)

func (b *bench) logStores() []string {
	if len(b.Stores) > 0 {
		return b.Stores
	}
	return slices.Compact([]string{raftnode.DefaultLogStore, raftnode.WAL}) // on riscv64 the two are the same store
}

func (b *bench) inFlightCounts() []int {
	if len(b.Loads) > 0 {
		return b.Loads
	}
	return []int{64, 256, 1024}
}

// measureLifecycles measures whole jobs: submit, lease, result and a complete log of 1 KB.
func (b *bench) measureLifecycles(ctx context.Context) error {
	for _, store := range b.logStores() {
		for _, inFlight := range b.inFlightCounts() {
			err := b.withRetries(ctx, func() error { return b.measureLifecycleLoad(ctx, store, inFlight) })
			if err != nil {
				return fmt.Errorf("%s, %d in flight: %w", store, inFlight, err)
			}
		}
	}
	return nil
}

// measureLifecycleLoad runs the same load on the real cluster and then on the baseline cluster,
// several times, and prints the median pair of runs. The runs alternate because the speed of a
// shared machine changes from minute to minute.
func (b *bench) measureLifecycleLoad(ctx context.Context, store string, inFlight int) (err error) {
	name := fmt.Sprintf("%s-%d", store, inFlight)
	real, err := b.realTarget(ctx, "lifecycle-"+name, store)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, real.shutDown()) }()
	limit, err := b.bareTarget(ctx, "limit-"+name, store)
	if err != nil {
		return fmt.Errorf("the limit: %w", err)
	}
	defer func() { err = errors.Join(err, limit.shutDown()) }()
	for left := b.fullOrQuick(warmUpJobs+warmUpPerInFlight*inFlight, 1000); left > 0; left -= warmUpBatch {
		if _, _, err := runOnBoth(ctx, real, limit, inFlight, min(left, warmUpBatch)); err != nil {
			return err
		}
	}
	var turns []runPair
	for range b.fullOrQuick(7, 1) {
		got, ceiling, err := runOnBoth(ctx, real, limit, inFlight, b.fullOrQuick(4000+10*inFlight, 1000+4*inFlight))
		if err != nil {
			return err
		}
		if !got.perJob.isCloseTo(ceiling.perJob) {
			return fmt.Errorf("a job took %v, but %v for the limit: the two cannot be compared", got.perJob, ceiling.perJob)
		}
		turns = append(turns, runPair{got, ceiling})
	}
	slices.SortFunc(turns, func(a, b runPair) int { return cmp.Compare(a.ratioToLimit(), b.ratioToLimit()) })
	g, m := turns[len(turns)/2].got, turns[len(turns)/2].limit
	b.printFigure(atLeast(fmt.Sprintf("lifecycles, %s, %d in flight", store, inFlight), g.rate, 1000, m.rate, "/s",
		fmt.Sprintf("p50 %s, p99 %s; limit: %s and %s",
			formatDuration(g.p50), formatDuration(g.p99), formatDuration(m.p50), formatDuration(m.p99))))
	b.printNote("a job took %v; processor time: %v, limit: %v; single runs had ratios from %.2f to %.2f",
		g.perJob, g.cost, m.cost, turns[0].ratioToLimit(), turns[len(turns)-1].ratioToLimit())
	return nil
}

// runPair is a run on the real cluster and the run on the baseline cluster right after it.
type runPair struct{ got, limit throughput }

func (p runPair) ratioToLimit() float64 { return p.got.rate / p.limit.rate }

// runOnBoth runs jobs on the real cluster, and then on the baseline cluster (limit).
func runOnBoth(ctx context.Context, real, limit *target, inFlight, jobs int) (got, ceiling throughput, err error) {
	if got, err = real.run(ctx, inFlight, jobs); err != nil {
		return got, ceiling, err
	}
	if ceiling, err = limit.run(ctx, inFlight, jobs); err != nil {
		return got, ceiling, fmt.Errorf("the limit: %w", err)
	}
	return got, ceiling, nil
}
