package workerd

import (
	"maps"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/weirbuild/weir/internal/sys/logqueue"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/diskspace"
)

// newRegistry returns a worker's registry, with Go's own metrics.
func newRegistry() *prometheus.Registry {
	r := prometheus.NewRegistry()
	r.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}), logqueue.DroppedLines)
	return r
}

type metrics struct {
	outcomes *prometheus.CounterVec
	seconds  *prometheus.HistogramVec
	fsync    prometheus.Histogram
	refused  prometheus.Counter
	cut      prometheus.Counter
	waits    prometheus.Counter
	pruning  prometheus.Histogram
}

func newMetrics(reg prometheus.Registerer) *metrics {
	m := &metrics{
		outcomes: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "weir_worker_attempts_total", Help: "Finished attempts, by outcome; fenced if the lease ended first."}, []string{"outcome"}),
		seconds: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "weir_worker_attempt_seconds", Help: "Time from an attempt's grant to its stored result, by outcome.",
			Buckets: prometheus.ExponentialBuckets(0.01, 3, 14)}, []string{"outcome"}),
		fsync: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "weir_worker_journal_flush_seconds", Help: "Duration of a journal flush: one write and fsync for all waiting attempts.",
			Buckets: prometheus.ExponentialBuckets(0.0001, 3, 11)}),
		refused: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "weir_worker_results_refused_total", Help: "Results that the cluster did not record because their lease was over."}),
		cut: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "weir_worker_logs_cut_total", Help: "Job logs cut off because the spool was full, or its disk full or broken."}),
		waits: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "weir_worker_server_waits_total", Help: "Attempts that have waited for a git server or a registry."}),
		pruning: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "weir_worker_prune_seconds", Help: "Time during which no new job started because caches were being pruned.",
			Buckets: prometheus.ExponentialBuckets(0.1, 4, 8)}),
	}
	// Start each series at 0, because Prometheus does not count a series' first value as an
	// increase.
	for _, outcome := range slices.AppendSeq([]string{fencedLabel, unavailableLabel}, maps.Values(outcomeLabels)) {
		m.outcomes.WithLabelValues(outcome)
	}
	if reg != nil {
		reg.MustRegister(m.outcomes, m.seconds, m.fsync, m.refused, m.cut, m.waits, m.pruning)
	}
	return m
}

func (m *metrics) observeAttempt(kind string, took time.Duration) {
	m.outcomes.WithLabelValues(kind).Inc()
	m.seconds.WithLabelValues(kind).Observe(took.Seconds())
}

func (m *metrics) observePrune(took time.Duration) { m.pruning.Observe(took.Seconds()) }

func (m *metrics) observeFsync(took time.Duration) { m.fsync.Observe(took.Seconds()) }

// outcomeLabels maps outcomes to values of the metrics label. The set is fixed, so that no label
// value comes from outside.
var outcomeLabels = map[pb.OutcomeKind]string{
	pb.OutcomeKind_OUTCOME_SUCCEEDED:        "succeeded",
	pb.OutcomeKind_OUTCOME_FAILED:           "failed",
	pb.OutcomeKind_OUTCOME_CANCELLED:        "cancelled",
	pb.OutcomeKind_OUTCOME_TIMED_OUT:        "timed_out",
	pb.OutcomeKind_OUTCOME_WORKER_RESTARTED: "worker_restarted",
	pb.OutcomeKind_OUTCOME_WORKER_ERROR:     "worker_error",
	pb.OutcomeKind_OUTCOME_EVICTED:          "returned",
}

const (
	fencedLabel      = "fenced"
	unavailableLabel = "service_unavailable" // the cluster counts it as a worker error
)

// registerGauges registers the metrics that are read at each scrape.
func (w *Worker) registerGauges(reg prometheus.Registerer) {
	gauge := func(name, help string, read func() float64) {
		reg.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "weir_worker_" + name, Help: help}, read))
	}
	gauge("running", "Running attempts.", func() float64 { n, _ := w.table.currentLoad(); return float64(n) })
	gauge("slots_used", "Slots that running attempts take.", func() float64 { _, n := w.table.currentLoad(); return float64(n) })
	gauge("slots", "Slots of this worker.", func() float64 { return float64(w.cfg.Slots) })
	gauge("extra_slots", "Further slots, only for weir exec and weir shell.", func() float64 { return float64(w.cfg.ExtraSlots) })
	gauge("ready", "1 while the worker takes new jobs.", func() float64 {
		if w.noNewJobsReason() == "" {
			return 1
		}
		return 0
	})
	reg.MustRegister(disks{"state": w.cfg.StateDir, "work": w.cfg.WorkDir})
	gauge("results_waiting", "Stored results that the cluster has not acknowledged yet.", func() float64 {
		return float64(w.journal.Waiting())
	})
	gauge("spool_logs", "Logs that the cluster has not recorded as complete yet.", func() float64 {
		n, _, _ := w.spool.Usage()
		return float64(n)
	})
	gauge("spool_bytes", "Size of all logs that the cluster has not recorded as complete yet.",
		func() float64 { _, n, _ := w.spool.Usage(); return float64(n) })
}

// disks collects the free space of disks. It maps a purpose to a directory.
type disks map[string]string

var (
	diskFree = prometheus.NewDesc("weir_worker_disk_free_bytes",
		"Free space on the disk of the state or work directory.", []string{"dir"}, nil)
	diskSize = prometheus.NewDesc("weir_worker_disk_bytes", "Size of the disk of the state or work directory.", []string{"dir"}, nil)
)

func (disks) Describe(out chan<- *prometheus.Desc) {
	out <- diskFree
	out <- diskSize
}

func (d disks) Collect(out chan<- prometheus.Metric) {
	for name, dir := range d {
		free, size, err := diskspace.Usage(dir)
		if err != nil {
			continue // the worker's status reports the error
		}
		out <- prometheus.MustNewConstMetric(diskFree, prometheus.GaugeValue, float64(free), name)
		out <- prometheus.MustNewConstMetric(diskSize, prometheus.GaugeValue, float64(size), name)
	}
}
