package transfer

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/pb"
)

var kindLabels = map[pb.BundleKind]string{
	pb.BundleKind_BUNDLE_ARTIFACTS: "artifacts", pb.BundleKind_BUNDLE_SOURCE: "source", pb.BundleKind_BUNDLE_CACHE: "cache",
}

// NewCounter returns a counter with one label, whose values all start at zero. reg may be nil.
func NewCounter(reg prometheus.Registerer, name, help, label string, values ...string) *prometheus.CounterVec {
	c := prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, []string{label})
	for _, v := range values {
		c.WithLabelValues(v)
	}
	if reg != nil {
		reg.MustRegister(c)
	}
	return c
}

// CountDownload adds a bundle that was unpacked to the metrics.
func (a *Attempt) CountDownload(b *pb.Bundle) { countBytes(a.manager.downloaded, b) }

func countBytes(counter *prometheus.CounterVec, b *pb.Bundle) {
	counter.WithLabelValues(kindLabels[b.GetKind()]).Add(float64(bundle.StoredBytes(b.GetManifest())))
}
