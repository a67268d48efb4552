package jobfiles

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/pb"
)

// Where a cache came from, as a metrics label.
const (
	fromWorker    = "worker"
	fromCluster   = "cluster"
	fromReadScope = "other_client"
	fromNowhere   = "empty"
)

// How the saving of a cache ended, as a metrics label.
const (
	saveDone        = "saved"
	saveUnchanged   = "unchanged"
	saveInterrupted = "interrupted"
	saveFailed      = "failed"
)

var kindLabels = map[pb.BundleKind]string{
	pb.BundleKind_BUNDLE_ARTIFACTS: "artifacts", pb.BundleKind_BUNDLE_SOURCE: "source", pb.BundleKind_BUNDLE_CACHE: "cache",
}

type metrics struct{ uploaded, downloaded, cacheStarts, cacheSaves *prometheus.CounterVec }

func newMetrics(reg prometheus.Registerer) *metrics {
	newCounter := func(name, help, label string, values ...string) *prometheus.CounterVec {
		c := prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, []string{label})
		for _, v := range values {
			c.WithLabelValues(v)
		}
		if reg != nil {
			reg.MustRegister(c)
		}
		return c
	}
	return &metrics{
		uploaded: newCounter("weir_worker_files_uploaded_bytes_total",
			"Compressed bytes of the artifacts and caches that this worker has stored in the cluster.",
			"kind", "artifacts", "cache"),
		downloaded: newCounter("weir_worker_files_downloaded_bytes_total",
			"Compressed bytes of the sources, artifacts and caches that this worker has unpacked.",
			"kind", "artifacts", "cache", "source"),
		cacheStarts: newCounter("weir_worker_cache_starts_total", "Caches that jobs have started with, by where they came from.",
			"from", fromWorker, fromCluster, fromReadScope, fromNowhere),
		cacheSaves: newCounter("weir_worker_cache_saves_total", "Caches that were due to be saved in the cluster, by result.",
			"result", saveDone, saveUnchanged, saveInterrupted, saveFailed),
	}
}

func countBytes(counter *prometheus.CounterVec, b *pb.Bundle) {
	counter.WithLabelValues(kindLabels[b.GetKind()]).Add(float64(bundle.StoredBytes(b.GetManifest())))
}
