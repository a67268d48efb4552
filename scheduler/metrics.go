package scheduler

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/sys/logqueue"
	"github.com/weirbuild/weir/scheduler/internal/state"
)

// newRegistry returns a node's metrics registry, with the standard metrics of Go and the
// process.
func newRegistry() *prometheus.Registry {
	r := prometheus.NewRegistry()
	r.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}), logqueue.DroppedLines)
	return r
}

// watchBackup registers a gauge with the time of the last backup.
func watchBackup(r prometheus.Registerer, store *state.Store) {
	r.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "weir_last_backup_seconds", Help: "When `weir snapshot agent` last stored a snapshot, in seconds since 1970; 0 if it never did.",
	}, func() (at float64) {
		store.View(func(s *fsm.State) { at = float64(s.LastBackup().GetSavedMs()) / 1000 })
		return at
	}))
}
