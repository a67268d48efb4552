// Package usage measures the peak memory and the CPU time of an attempt. Whatever runs a command for the job
// adds to the meter of the attempt's context.
//
// The design is described in docs/design/executor.md.
package usage

import (
	"context"
	"sync"
	"time"

	"github.com/weirbuild/weir/proto/pb"
)

// Meter collects what the commands of one attempt have used. A nil Meter measures nothing.
type Meter struct {
	mu   sync.Mutex
	peak int64
	cpu  time.Duration
}

type meterKey struct{}

// WithMeter returns a context whose commands add to m.
func WithMeter(ctx context.Context, m *Meter) context.Context {
	return context.WithValue(ctx, meterKey{}, m)
}

// MeterOf returns the meter of a context; nil if it has none.
func MeterOf(ctx context.Context) *Meter {
	m, _ := ctx.Value(meterKey{}).(*Meter)
	return m
}

// AddCommand counts a command that has ended. CPU times are added up. For memory, only the
// largest peak counts, because a job's memory limit applies to each of its commands separately.
func (m *Meter) AddCommand(peakBytes int64, cpu time.Duration) {
	if m == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.peak = max(m.peak, peakBytes)
	m.cpu += cpu
}

// Total returns what has been measured; nil if nothing has.
func (m *Meter) Total() *pb.Usage {
	if m == nil {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.peak == 0 && m.cpu == 0 {
		return nil
	}
	roundedUp := m.cpu + time.Millisecond - 1 // round up, since 0 would mean unknown
	return &pb.Usage{PeakMemoryBytes: m.peak, CpuMs: roundedUp.Milliseconds()}
}
