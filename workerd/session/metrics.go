package session

import "github.com/prometheus/client_golang/prometheus"

type metrics struct {
	connected prometheus.Gauge
	relayed   prometheus.Gauge
	sessions  prometheus.Counter
	redirects prometheus.Counter
	lost      *prometheus.CounterVec
}

func newMetrics(reg prometheus.Registerer) *metrics {
	m := &metrics{
		connected: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "weir_worker_connected", Help: "1 while the worker has a session with the leader."}),
		relayed: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "weir_worker_relayed", Help: "1 while a follower relays the session because the worker cannot reach the leader."}),
		sessions: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "weir_worker_sessions_begun_total", Help: "Sessions started; all but the first are reconnects."}),
		redirects: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "weir_worker_redirects_total", Help: "Answers from nodes that are not the leader."}),
		lost: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "weir_worker_sessions_lost_total", Help: "Sessions that ended, by reason: " +
				"broken, silent, redirect, direct, renewed."}, []string{"why"}),
	}
	for _, why := range []string{"broken", "silent", "redirect", "direct", "renewed"} {
		// Create the series with the value 0, so that the first lost session shows as an increase.
		m.lost.WithLabelValues(why)
	}
	if reg != nil {
		reg.MustRegister(m.connected, m.relayed, m.sessions, m.redirects, m.lost)
	}
	return m
}
