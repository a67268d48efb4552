//go:build linux

package docker

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Metrics are the metrics of building and pushing images.
type Metrics struct{ pushes *prometheus.HistogramVec }

// NewMetrics makes the metrics, and registers them unless the argument is nil.
func NewMetrics(r prometheus.Registerer) *Metrics {
	m := &Metrics{prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: "weir_worker_docker_push_seconds", Help: "Duration of image pushes, retries included, by result.",
		Buckets: prometheus.ExponentialBuckets(0.1, 3, 9)}, []string{"result"})}
	if r != nil {
		r.MustRegister(m.pushes)
	}
	return m
}

func (m *Metrics) observePush(begun time.Time, err error) {
	result := "ok"
	if err != nil {
		result = "error"
	}
	m.pushes.WithLabelValues(result).Observe(time.Since(begun).Seconds())
}
