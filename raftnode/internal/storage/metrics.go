package storage

import "github.com/prometheus/client_golang/prometheus"

type metrics struct {
	store    *prometheus.HistogramVec
	stalls   prometheus.Counter
	givenUp  prometheus.Counter
	reopened prometheus.Counter
}

func newMetrics() *metrics {
	return &metrics{
		store: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "weir_raft_store_seconds",
			Help:    "Time of writes to the log and stable stores, by operation.",
			Buckets: prometheus.ExponentialBuckets(0.0001, 2, 17),
		}, []string{"op"}),
		stalls: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "weir_raft_store_stalls_total",
			Help: "Log writes that missed their deadline.",
		}),
		givenUp: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "weir_raft_store_given_up_total",
			Help: "Late log writes that made this leader step down.",
		}),
		reopened: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "weir_raft_store_reopened_total",
			Help: "Times a store was reopened after an error.",
		}),
	}
}

// RegisterMetrics adds the metrics of the stores to r.
func (s *Store) RegisterMetrics(r prometheus.Registerer) {
	m := s.log.metrics
	r.MustRegister(m.store, m.stalls, m.givenUp, m.reopened)
}
