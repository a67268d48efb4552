package git

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

type metrics struct {
	hits    prometheus.Counter
	rebuilt prometheus.Counter
	pruned  prometheus.Counter
	bytes   prometheus.Gauge
	seconds *prometheus.HistogramVec
	pruning prometheus.Histogram
}

func newMetrics(reg prometheus.Registerer) *metrics {
	m := &metrics{
		hits: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "weir_worker_git_cache_hits_total", Help: "Checkouts that found every commit in the clone cache."}),
		rebuilt: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "weir_worker_git_cache_rebuilt_total", Help: "Damaged clones that were cloned again."}),
		pruned: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "weir_worker_git_cache_pruned_total", Help: "Clones removed to keep within the clone cache's limit, or to free disk space."}),
		bytes: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "weir_worker_git_cache_bytes", Help: "Disk space used by the clone cache, measured after each fetch and once an hour."}),
		seconds: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "weir_worker_git_fetch_seconds", Help: "Duration of fetches into the clone cache, by result.",
			Buckets: prometheus.ExponentialBuckets(0.05, 3, 9)}, []string{"result"}),
		pruning: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "weir_worker_git_cache_prune_seconds", Help: "Time taken to remove clones until the rest kept within the limit.",
			Buckets: prometheus.ExponentialBuckets(0.01, 4, 8)}),
	}
	if reg != nil {
		reg.MustRegister(m.hits, m.rebuilt, m.pruned, m.bytes, m.seconds, m.pruning)
	}
	return m
}

func (m *metrics) observeFetch(took time.Duration, err error) {
	result := "ok"
	if err != nil {
		result = "error"
	}
	m.seconds.WithLabelValues(result).Observe(took.Seconds())
}
