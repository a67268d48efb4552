package snapshotagent

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Metrics holds an agent's Prometheus metrics.
type Metrics struct {
	last     prometheus.Gauge
	working  prometheus.Gauge
	bytes    prometheus.Gauge
	failures prometheus.Counter
}

// NewMetrics registers an agent's metrics.
func NewMetrics(r prometheus.Registerer) *Metrics {
	m := &Metrics{
		last: prometheus.NewGauge(prometheus.GaugeOpts{Name: "weir_backup_newest_seconds",
			Help: "When the interval of the newest snapshot began, whichever agent stored it, in seconds since 1970."}),
		working: prometheus.NewGauge(prometheus.GaugeOpts{Name: "weir_backup_working",
			Help: "1 if this agent stored the newest snapshot, 0 if it stands by."}),
		bytes: prometheus.NewGauge(prometheus.GaugeOpts{Name: "weir_backup_bytes",
			Help: "Size of the last snapshot that this agent stored."}),
		failures: prometheus.NewCounter(prometheus.CounterOpts{Name: "weir_backup_failures_total",
			Help: "Failed attempts to store a snapshot or to remove old ones."}),
	}
	r.MustRegister(m.last, m.working, m.bytes, m.failures)
	return m
}

func (m *Metrics) recordStored(slot time.Time) {
	m.last.Set(float64(slot.Unix()))
	m.working.Set(1)
}

func (m *Metrics) recordStandby(slot time.Time) {
	m.last.Set(float64(slot.Unix()))
	m.working.Set(0)
}
