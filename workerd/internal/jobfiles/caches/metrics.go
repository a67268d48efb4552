package caches

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/weirbuild/weir/workerd/internal/jobfiles/transfer"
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

type metrics struct{ cacheStarts, cacheSaves *prometheus.CounterVec }

func newMetrics(reg prometheus.Registerer) *metrics {
	return &metrics{
		cacheStarts: transfer.NewCounter(reg, "weir_worker_cache_starts_total", "Caches that jobs have started with, by where they came from.",
			"from", fromWorker, fromCluster, fromReadScope, fromNowhere),
		cacheSaves: transfer.NewCounter(reg, "weir_worker_cache_saves_total", "Caches that were due to be saved in the cluster, by result.",
			"result", saveDone, saveUnchanged, saveInterrupted, saveFailed),
	}
}
