// Package feed remembers the cluster's recent events, and how long jobs waited.
//
// It starts from the events that the nodes still have, so a new process also knows about the last few hours.
// Its memory use is bounded, and it writes nothing to disk.
package feed

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

const (
	// Span is how long wait times are kept.
	Span          = 3 * time.Hour
	bucketWidth   = 3 * time.Minute // the time that one Wait covers
	maxEvents     = 1000
	maxQueued     = 200_000
	retryInterval = 5 * time.Second
)

// Cluster is the part of the client that a feed needs.
type Cluster interface {
	Events(ctx context.Context, req *pb.WatchEventsRequest, each func(*pb.Events) error) error
}

var _ Cluster = (*client.Client)(nil)

// Wait summarizes the wait times of a pool's jobs that started within one interval of a few minutes.
type Wait struct {
	At      int64 // start of the interval, in milliseconds since the epoch
	Jobs    int64
	Sum     int64 // in milliseconds
	Longest int64
}

// Feed holds the events and wait times. It is safe for concurrent use, and its zero value is ready to use.
type Feed struct {
	mu     sync.Mutex
	events []*pb.Event       // oldest first
	waits  map[string][]Wait // by pool, oldest first
	queued map[uint64]int64  // when each job that has not started yet was queued
	since  int64             // time of the first event
	err    error
}

// Run watches the cluster until ctx ends.
func (f *Feed) Run(ctx context.Context, cluster Cluster) {
	for ctx.Err() == nil {
		err := f.watchEvents(ctx, cluster)
		f.mu.Lock()
		f.err = err
		f.mu.Unlock()
		_ = retry.Sleep(ctx, retryInterval)
	}
}

var errStop = errors.New("stop reading")

// watchEvents follows the events, starting as far back as a node still has them.
func (f *Feed) watchEvents(ctx context.Context, cluster Cluster) error {
	var end uint64
	err := cluster.Events(ctx, &pb.WatchEventsRequest{}, func(b *pb.Events) error {
		end = b.From
		return errStop
	})
	if !errors.Is(err, errStop) {
		return err
	}
	for back := uint64(1 << 16); ; back /= 4 {
		req := &pb.WatchEventsRequest{From: end}
		if end > back {
			req.From = end - back
		} else if back > 0 {
			req.From = 1
		}
		f.reset()
		err := cluster.Events(ctx, req, func(b *pb.Events) error {
			f.addEvents(b.Events)
			return nil
		})
		if back == 0 || client.Reason(err) != reason.Expired {
			return err
		}
	}
}

func (f *Feed) reset() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.events = nil
	f.waits = map[string][]Wait{}
	f.queued = map[uint64]int64{}
	f.since = 0
	f.err = nil
}

func (f *Feed) addEvents(events []*pb.Event) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, e := range events {
		if f.since == 0 {
			f.since = e.AtMs
		}
		switch e.Kind {
		case "job-queued":
			if len(f.queued) < maxQueued {
				f.queued[e.Job] = e.AtMs
			}
		case "job-started":
			if at, ok := f.queued[e.Job]; ok {
				f.recordWait(e.Pool, e.AtMs, e.AtMs-at)
			}
			delete(f.queued, e.Job)
		case "job-ended":
			delete(f.queued, e.Job)
		}
	}
	f.events = append(f.events, events...)
	if len(f.events) > 2*maxEvents {
		f.events = append([]*pb.Event(nil), f.events[len(f.events)-maxEvents:]...)
	}
}

func (f *Feed) recordWait(pool string, at, waited int64) {
	list := f.waits[pool]
	begin := at - at%bucketWidth.Milliseconds()
	if len(list) == 0 || list[len(list)-1].At < begin {
		for len(list) > 0 && list[0].At < at-Span.Milliseconds() {
			list = list[1:]
		}
		list = append(list, Wait{At: begin})
	}
	w := &list[len(list)-1]
	w.Jobs++
	w.Sum += max(waited, 0)
	w.Longest = max(w.Longest, waited)
	f.waits[pool] = list
}

// Waits returns a pool's wait times, oldest first, and the time at which the records begin.
func (f *Feed) Waits(pool string) (waits []Wait, since int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return append([]Wait(nil), f.waits[pool]...), f.since
}

// Events returns the newest events that match wants, newest first.
func (f *Feed) Events(limit int, wants func(*pb.Event) bool) ([]*pb.Event, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	var found []*pb.Event
	for i := len(f.events) - 1; i >= max(len(f.events)-maxEvents, 0) && len(found) < limit; i-- {
		if wants(f.events[i]) {
			found = append(found, f.events[i])
		}
	}
	return found, f.err
}
