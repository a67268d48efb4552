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

	// warmUp is the number of jobs that do not count, plus warmUpEach for each job in flight.
	// They let the nodes' heaps grow first, which takes time. Both clusters take turns, because
	// a node that is idle for some seconds returns its memory.
	warmUp     = 60_000
	warmUpEach = 32
	warmUpTurn = 10_000
)

func (b *bench) stores() []string {
	if len(b.Stores) > 0 {
		return b.Stores
	}
	return []string{raftnode.Bolt, raftnode.WAL}
}

func (b *bench) loads() []int {
	if len(b.Loads) > 0 {
		return b.Loads
	}
	return []int{64, 256, 1024}
}

// lifecycle measures whole jobs: submit, lease, result and a sealed log of 1 KB.
func (b *bench) lifecycle(ctx context.Context) error {
	for _, store := range b.stores() {
		for _, inFlight := range b.loads() {
			err := b.withRetries(ctx, func() error { return b.lifecycleOf(ctx, store, inFlight) })
			if err != nil {
				return fmt.Errorf("%s, %d in flight: %w", store, inFlight, err)
			}
		}
	}
	return nil
}

// lifecycleOf runs the same load on the real cluster and on the limit's, one after the other,
// several times, and shows the median pair. Alternating them matters because the speed of a
// shared machine changes from minute to minute.
func (b *bench) lifecycleOf(ctx context.Context, store string, inFlight int) (err error) {
	name := fmt.Sprintf("%s-%d", store, inFlight)
	real, err := b.realTarget(ctx, "lifecycle-"+name, store)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, real.end()) }()
	limit, err := b.bareTarget(ctx, "limit-"+name, store)
	if err != nil {
		return fmt.Errorf("the limit: %w", err)
	}
	defer func() { err = errors.Join(err, limit.end()) }()
	for left := b.size(warmUp+warmUpEach*inFlight, 1000); left > 0; left -= warmUpTurn {
		if _, _, err := lifecycles(ctx, real, limit, inFlight, min(left, warmUpTurn)); err != nil {
			return err
		}
	}
	var turns []turn
	for range b.size(7, 1) {
		got, most, err := lifecycles(ctx, real, limit, inFlight, b.size(4000+10*inFlight, 1000+4*inFlight))
		if err != nil {
			return err
		}
		if !got.perJob.like(most.perJob) {
			return fmt.Errorf("a job took %v, but %v for the limit: the two cannot be compared", got.perJob, most.perJob)
		}
		turns = append(turns, turn{got, most})
	}
	slices.SortFunc(turns, func(a, b turn) int { return cmp.Compare(a.share(), b.share()) })
	g, m := turns[len(turns)/2].got, turns[len(turns)/2].most
	b.show(atLeast(fmt.Sprintf("lifecycles, %s, %d in flight", store, inFlight), g.rate, 1000, m.rate, "/s",
		fmt.Sprintf("p50 %s, p99 %s; limit: %s and %s", short(g.p50), short(g.p99), short(m.p50), short(m.p99))))
	b.note("a job took %v; processor time: %v, limit: %v; single runs had ratios from %.2f to %.2f",
		g.perJob, g.cost, m.cost, turns[0].share(), turns[len(turns)-1].share())
	return nil
}

// turn is a run on the real cluster and the run for the limit right after it.
type turn struct{ got, most throughput }

func (t turn) share() float64 { return t.got.rate / t.most.rate }

// lifecycles runs jobs on the real cluster, then on the limit's.
func lifecycles(ctx context.Context, real, limit *target, inFlight, jobs int) (got, most throughput, err error) {
	if got, err = real.run(ctx, inFlight, jobs); err != nil {
		return got, most, err
	}
	if most, err = limit.run(ctx, inFlight, jobs); err != nil {
		return got, most, fmt.Errorf("the limit: %w", err)
	}
	return got, most, nil
}
