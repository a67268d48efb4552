package files

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

type metrics struct {
	received, sent, damaged prometheus.Counter
}

func newMetrics(reg prometheus.Registerer, s *Service) *metrics {
	factory := promauto.With(reg)
	counter := func(name, help string) prometheus.Counter {
		return factory.NewCounter(prometheus.CounterOpts{Namespace: "weir", Subsystem: "files", Name: name, Help: help})
	}
	gauge := func(name, help string, read func() int64) {
		factory.NewGaugeFunc(prometheus.GaugeOpts{Namespace: "weir", Subsystem: "files", Name: name, Help: help}, func() float64 { return float64(read()) })
	}
	gauge("stored_bytes", "Bytes of the artifacts, uploaded directories and caches that each node keeps.", func() int64 { return s.nodeStorage().Bytes })
	gauge("budget_bytes", "This node's --files-budget.", s.budgetBytes)
	gauge("missing", "Artifacts and uploaded directories that this node still has to copy from other nodes.", func() int64 {
		f, _, _ := s.currentHealth()
		return int64(f.lacking)
	})
	gauge("lost", "Artifacts and uploaded directories of which no node, or the bucket, has every piece.", func() int64 {
		f, bucket, _ := s.currentHealth()
		return int64(f.lost + bucket.lost)
	})
	return &metrics{
		received: counter("received_bytes_total", "Bytes of pieces that this node has received from clients, workers and other nodes."),
		sent:     counter("sent_bytes_total", "Bytes of pieces that this node has sent to clients, workers and other nodes."),
		damaged:  counter("damaged_total", "Stored pieces that did not match their digest."),
	}
}
