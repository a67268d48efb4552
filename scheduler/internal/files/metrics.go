package files

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

type metrics struct {
	received, sent, damaged, bucketFailures prometheus.Counter
}

// newMetrics registers the service's metrics. The gauges read their values from s at each scrape.
func newMetrics(reg prometheus.Registerer, s *Service) *metrics {
	factory := promauto.With(reg)
	counter := func(name, help string) prometheus.Counter {
		return factory.NewCounter(prometheus.CounterOpts{Namespace: "weir", Subsystem: "files", Name: name, Help: help})
	}
	gauge := func(name, help string, read func() int64) {
		factory.NewGaugeFunc(prometheus.GaugeOpts{
			Namespace: "weir",
			Subsystem: "files",
			Name:      name,
			Help:      help,
		}, func() float64 { return float64(read()) })
	}
	gauge("stored_bytes", "Bytes of the artifacts, uploaded directories and caches that each node keeps.", func() int64 {
		return s.nodeStorage().Bytes
	})
	gauge("unevictable_bytes", "Bytes of the stored files that cannot be evicted to make room: artifacts, and uploads that jobs need.", func() int64 {
		return s.health.currentShortfall().unevictable.Bytes
	})
	gauge("budget_bytes", "This node's --files-budget.", s.ownBudgetBytes)
	gauge("cluster_budget_bytes", "The budget that decides which files all nodes keep; 0 while it is unknown.", s.clusterBudgetBytes)
	gauge("missing", "Artifacts and uploaded directories that this node still has to copy from other nodes.", func() int64 {
		return int64(s.health.currentShortfall().lacking)
	})
	gauge("lost", "Artifacts and uploaded directories of which no node, or the bucket, has every piece.", func() int64 {
		return int64(len(s.lostBundles()))
	})
	flag := func(name, help string, isSet func() bool) {
		gauge(name, help, func() int64 {
			if isSet() {
				return 1
			}
			return 0
		})
	}
	flag("bucket_failing", "1 while this node cannot use the bucket for files.", func() bool { return s.BucketError() != "" })
	flag("disk_failing", "1 while this node cannot store files on its disk.", func() bool { return s.disk.recentFailure() != nil })
	return &metrics{
		received: counter("received_bytes_total", "Bytes of pieces that this node has received from clients, workers and other nodes."),
		sent:     counter("sent_bytes_total", "Bytes of pieces that this node has sent to clients, workers and other nodes."),
		damaged:  counter("damaged_total", "Stored pieces that did not match their digest."),

		bucketFailures: counter("bucket_failures_total", "Transfers and probes that failed because of the bucket for files."),
	}
}
