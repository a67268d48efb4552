// Package report summarizes what a pool did, from the jobs that a state keeps. It reads no clock and
// stores nothing. Every figure comes only from the jobs that the caller may see.
package report

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/internal/work"
)

// Limits on the lists of a report, so that it fits into one message.
const (
	maxNames   = 50
	maxClients = 1000
	maxWorkers = 1000
)

// Request says what to report on. Times are in milliseconds.
type Request struct {
	Pool             *fsm.Pool
	Since, Now       int64
	UTCOffsetMinutes int32
	Sees             func(*fsm.Job) bool // reports whether the caller may see a job
	SeesAll          bool
	WithShares       bool
	Slots            int64 // slots of the workers that are connected now; 0: unknown
}

// Compute makes a report, without the field only_clients. It reads all jobs, so st should be a copy
// of the state, which does not block commands. It fails only if ctx ends.
func Compute(ctx context.Context, st *fsm.State, req Request) (*pb.PoolReport, error) {
	var jobs []*fsm.Job
	for j := range st.AllJobs() {
		if j.Pool == req.Pool.Name && req.Sees(j) {
			jobs = append(jobs, j)
		}
	}
	span, shortened := choosePeriod(st, req)
	t := newTally(span, req.UTCOffsetMinutes, findFullKeys(jobs, req.Now))
	for _, j := range jobs {
		if err := ctx.Err(); err != nil {
			return nil, fmt.Errorf("report on pool %s: %w", req.Pool.Name, err)
		}
		if j.State != pb.JobState_JOB_STATE_SETTLED || j.Settled >= span.from {
			t.addJob(j)
		}
	}
	r := &pb.PoolReport{
		Pool: req.Pool.Name, SinceMs: span.from, NowMs: span.to, Shortened: shortened, UtcOffsetMinutes: req.UTCOffsetMinutes, Jobs: t.jobs,
		Slots: req.Slots,
	}
	t.load.fillReport(r)
	t.clients.fillReport(r, func(client string) float64 {
		if c, ok := st.Client(client); ok && req.WithShares {
			return c.In(req.Pool.Name).Rate
		}
		return 0
	})
	t.workers.fillReport(r)
	t.names.findFlakyBuilds(t.workers.findWorkersFaults())
	t.names.fillReport(r)
	t.repeats.fillReport(r)
	if req.SeesAll {
		r.FullPoolWaits = t.load.measureFullPool(cmp.Or(req.Slots, r.Load.PeakSlots))
	}
	return r, nil
}

// tally collects the figures of all parts of a report.
type tally struct {
	period   interval
	fullKeys fullKeys
	jobs     int64
	load     *loadTally
	clients  clientTallies
	names    *nameTallies
	workers  *workerTallies
	repeats  repeatTallies
}

func newTally(period interval, utcOffsetMinutes int32, keys fullKeys) *tally {
	return &tally{
		period: period, fullKeys: keys, load: newLoadTally(period, utcOffsetMinutes),
		clients: clientTallies{}, names: newNameTallies(), workers: newWorkerTallies(), repeats: repeatTallies{},
	}
}

// addJob counts a job that has waited or run in the period.
func (t *tally) addJob(j *fsm.Job) {
	t.jobs++
	client := entryOf(t.clients, j.Client)
	client.jobs++
	if w, ok := firstWait(j, t.fullKeys, t.period.to); ok && w.ended >= t.period.from {
		client.waits.add(w)
		t.load.addWait(w)
	}
	if len(j.Attempts) == 0 {
		return
	}
	spec := parseSpec(j)
	attempts := attemptsIn(t.period, j, spec)
	if len(attempts) == 0 {
		return
	}
	for _, a := range attempts {
		client.slotTime += a.slotTime()
	}
	t.load.addAttempts(attempts)
	key := work.Identify(j, spec)
	t.names.addJob(j, key.Title, spec, attempts)
	t.workers.addAttempts(key, j.Hint, attempts)
	t.repeats.addJob(j, attempts)
}

// entryOf returns m[key], and first adds a zero value if the key is missing.
func entryOf[K comparable, V any](m map[K]*V, key K) *V {
	v := m[key]
	if v == nil {
		v = new(V)
		m[key] = v
	}
	return v
}

// percentile returns the given percentile of values by the nearest-rank method, or 0 if there are
// no values. It sorts values.
func percentile[T int64 | float64](values []T, percent int) T {
	if len(values) == 0 {
		return 0
	}
	slices.Sort(values)
	return values[(len(values)*percent+99)/100-1]
}

func median[T int64 | float64](values []T) T { return percentile(values, 50) }

// fraction returns part/whole, or 0 if whole is 0.
func fraction[T int64 | float64](part, whole T) float64 {
	if whole == 0 {
		return 0
	}
	return float64(part) / float64(whole)
}

// firstOf returns at most limit items from the start of a list.
func firstOf[T any](list []T, limit int) []T { return list[:min(len(list), limit)] }
