package disk

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// metrics holds the store's Prometheus metrics. They are counted even without a registerer.
type metrics struct {
	reg        prometheus.Registerer
	bytes      prometheus.Counter
	syncs      prometheus.Histogram
	expiredLog prometheus.Counter
	copied     prometheus.Counter
	damage     prometheus.Counter
	gauges     []prometheus.Collector
}

func newMetrics(reg prometheus.Registerer, s *Store) *metrics {
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Name: "weir_logstore_" + name, Help: help})
	}
	gauge := func(name, help string, value func() float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "weir_logstore_" + name, Help: help}, value)
	}
	m := &metrics{
		reg:        reg,
		bytes:      counter("appended_bytes_total", "Bytes of build logs stored."),
		expiredLog: counter("expired_logs_total", "Logs removed to stay within the log budget."),
		copied:     counter("copied_bytes_total", "Bytes copied to reclaim disk space."),
		damage:     counter("damaged_logs_total", "Logs found damaged."),
		syncs: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "weir_logstore_sync_seconds", Help: "Time of one fsync, shared by all waiting logs.",
			Buckets: prometheus.ExponentialBuckets(0.0001, 3, 10),
		}),
		gauges: []prometheus.Collector{
			gauge("disk_bytes", "Disk space used by build logs.", func() float64 { return float64(s.Usage().DiskBytes) }),
			gauge("live_bytes", "Disk space used by logs that still exist.", func() float64 { return float64(s.Usage().LiveBytes) }),
			gauge("budget_bytes", "Limit for weir_logstore_disk_bytes (--log-budget).", func() float64 { return float64(s.opts.BudgetBytes) }),
			gauge("logs", "Stored logs.", func() float64 { return float64(s.Usage().Logs) }),
			gauge("unsealed_logs", "Stored logs that are not complete.", func() float64 { return float64(s.Usage().Incomplete) }),
		},
	}
	if reg != nil {
		reg.MustRegister(m.collectors()...)
	}
	return m
}

func (m *metrics) collectors() []prometheus.Collector {
	return append([]prometheus.Collector{m.bytes, m.syncs, m.expiredLog, m.copied, m.damage}, m.gauges...)
}

func (m *metrics) unregister() {
	if m.reg == nil {
		return
	}
	for _, c := range m.collectors() {
		m.reg.Unregister(c)
	}
}

func (m *metrics) countAppended(n int) { m.bytes.Add(float64(n)) }
func (m *metrics) countExpired(n int)  { m.expiredLog.Add(float64(n)) }
func (m *metrics) countCopied(n int64) { m.copied.Add(float64(n)) }
func (m *metrics) countDamaged()       { m.damage.Inc() }

// timeSync starts to measure a sync. The returned function ends the measurement.
func (m *metrics) timeSync() func() {
	begun := time.Now()
	return func() { m.syncs.Observe(time.Since(begun).Seconds()) }
}
