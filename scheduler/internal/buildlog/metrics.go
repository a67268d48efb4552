package buildlog

import "github.com/prometheus/client_golang/prometheus"

type metrics struct {
	in, out, copied, pulled               prometheus.Counter
	completed, refused, recopied, expired prometheus.Counter
	refilled                              prometheus.Counter
	streams                               prometheus.Gauge
	completionLatency                     prometheus.Histogram
}

// newMetrics registers the metrics with reg, which may be nil.
func newMetrics(reg prometheus.Registerer) *metrics {
	m := &metrics{
		in:        newCounter(reg, "received_bytes_total", "Log bytes received from workers while this node was the leader."),
		out:       newCounter(reg, "read_bytes_total", "Log bytes sent to readers."),
		copied:    newCounter(reg, "copied_bytes_total", "Log bytes copied to this node by leaders."),
		pulled:    newCounter(reg, "pulled_bytes_total", "Log bytes that this node fetched from other nodes when it became the leader."),
		completed: newCounter(reg, "sealed_total", "Logs that this node, as the leader, recorded as complete."),
		refused:   newCounter(reg, "refused_total", "Logs of workers that this node refused."),
		recopied: newCounter(reg, "recopied_total",
			"Complete logs that this node, as the leader, copied again because too few nodes held them."),
		expired: newCounter(reg, "expired_total", "Logs that this node, as the leader, marked as expired because no node had them any more."),
		refilled: newCounter(reg, "refilled_total",
			"Build logs that were missing when this node started and that it has copied from other nodes."),
		streams: prometheus.NewGauge(prometheus.GaugeOpts{
			Namespace: "weir", Subsystem: "logs", Name: "worker_streams", Help: "Workers that are connected to send logs to this node.",
		}),
		completionLatency: prometheus.NewHistogram(prometheus.HistogramOpts{
			Namespace: "weir", Subsystem: "logs", Name: "seal_seconds",
			Help:    "Time from a log's end marker until it is complete.",
			Buckets: prometheus.ExponentialBuckets(0.001, 2, 16),
		}),
	}
	if reg != nil {
		reg.MustRegister(m.streams, m.completionLatency)
	}
	return m
}

func newCounter(reg prometheus.Registerer, name, help string) prometheus.Counter {
	c := prometheus.NewCounter(prometheus.CounterOpts{Namespace: "weir", Subsystem: "logs", Name: name, Help: help})
	if reg != nil {
		reg.MustRegister(c)
	}
	return c
}

// registerGauges registers the gauges, which are read when they are scraped.
func (m *metrics) registerGauges(reg prometheus.Registerer, s *Service) {
	if reg == nil {
		return
	}
	gauge := func(name, help string, f func() float64) {
		reg.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Namespace: "weir", Subsystem: "logs", Name: name, Help: help,
		}, f))
	}
	gauge("readers", "Open reads of logs on this node.", func() float64 { return float64(s.hub.countReaders()) })
	gauge("missing", "Build logs that this node still has to copy from other nodes. "+
		"Do not replace another node until it is 0.", func() float64 {
		m := s.Missing()
		return float64(m.Logs + m.Away)
	})
	gauge("unsealed", "Logs that are not complete yet, on the leader.", func() float64 {
		logs, _ := s.replicationBacklog()
		return float64(logs)
	})
	gauge("replication_lag_bytes", "Log bytes that the leader has not sent yet to the node that is furthest behind.", func() float64 {
		_, lag := s.replicationBacklog()
		return float64(lag)
	})
}

// replicationBacklog counts the incomplete logs and the bytes that the slowest peer lacks.
func (s *Service) replicationBacklog() (logs int, lag int64) {
	t := s.currentTerm()
	if t == nil {
		return 0, 0
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, r := range t.peers {
		var behind int64
		for _, f := range t.flows {
			if c := f.replicaFor(r); c != nil && c.state != replicaStored {
				behind += f.end - c.sent
			}
		}
		lag = max(lag, behind)
	}
	return len(t.flows), lag
}
