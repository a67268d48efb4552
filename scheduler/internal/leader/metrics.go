package leader

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// metrics holds the leader's counters and histograms.
type metrics struct {
	registry prometheus.Registerer

	terms            prometheus.Counter
	granted          prometheus.Counter
	refused          prometheus.Counter
	waiting          prometheus.Histogram
	attempts         *prometheus.CounterVec
	durations        *prometheus.HistogramVec
	finished         *prometheus.CounterVec
	expired          prometheus.Counter
	suspected        prometheus.Counter
	sessions         *prometheus.CounterVec
	plan             prometheus.Histogram
	trimmed          prometheus.Counter
	cancelledWaiting prometheus.Counter
	outcomes         map[pb.OutcomeKind]outcomeMetrics // cached children of the vectors above
}

// outcomeMetrics holds the metrics for one kind of outcome.
type outcomeMetrics struct {
	attempts, finished prometheus.Counter
	durations          prometheus.Observer
}

// newMetrics makes the metrics, and registers them unless reg is nil.
func newMetrics(reg prometheus.Registerer) *metrics {
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Name: "weir_" + name, Help: help})
	}
	m := &metrics{
		registry: reg,
		terms:    counter("leader_terms_total", "Terms in which this node began its work as the leader."),
		granted:  counter("leases_granted_total", "Leases granted while this node was the leader."),
		refused:  counter("grants_refused_total", "Grants that the leader proposed and the state refused."),
		expired:  counter("leases_expired_total", "Leases that expired because the worker was silent or its capability was revoked."),
		suspected: counter("leader_suspicions_total",
			"Times this leader suspected that it was cut off itself, because many workers fell silent at once."),
		cancelledWaiting: counter("jobs_cancelled_waiting_total", "Jobs that were cancelled before a worker got them."),
		trimmed:          counter("jobs_trimmed_total", "Finished jobs that were removed because the pool keeps no more."),
		waiting: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "weir_job_wait_seconds", Help: "Time from submitting a job to its first lease.",
			Buckets: prometheus.ExponentialBuckets(0.001, 4, 12),
		}),
		plan: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "weir_plan_seconds", Help: "Time to plan for one batch of events.",
			Buckets: prometheus.ExponentialBuckets(0.00001, 4, 10),
		}),
		sessions: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "weir_worker_sessions_total", Help: "Attempts of workers to connect, by result.",
		}, []string{"result"}),
	}
	m.initOutcomeMetrics()
	if reg != nil {
		reg.MustRegister(m.terms, m.granted, m.refused, m.expired, m.suspected, m.trimmed, m.cancelledWaiting, m.waiting, m.plan,
			m.attempts, m.finished, m.durations, m.sessions)
	}
	return m
}

// initOutcomeMetrics creates the metrics that are labelled by outcome.
func (m *metrics) initOutcomeMetrics() {
	labels := []string{"outcome"}
	m.attempts = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "weir_attempts_total", Help: "Finished attempts, by outcome.",
	}, labels)
	m.finished = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "weir_jobs_settled_total", Help: "Finished jobs, by outcome.",
	}, labels)
	m.durations = prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: "weir_attempt_seconds", Help: "Duration of finished attempts, by outcome.",
		Buckets: prometheus.ExponentialBuckets(0.05, 4, 10),
	}, labels)
	m.outcomes = map[pb.OutcomeKind]outcomeMetrics{}
	for kind := range pb.OutcomeKind_name {
		k := pb.OutcomeKind(kind)
		name := fsm.OutcomeName(k)
		m.outcomes[k] = outcomeMetrics{
			attempts: m.attempts.WithLabelValues(name), finished: m.finished.WithLabelValues(name),
			durations: m.durations.WithLabelValues(name),
		}
	}
}

// observeAttempt counts an attempt that has ended.
func (m *metrics) observeAttempt(a *fsm.Attempt) {
	o := m.outcomes[a.Outcome.GetKind()]
	o.attempts.Inc()
	o.durations.Observe(float64(a.Ended-a.Started) / 1000)
}

// observeFinishedJob counts a finished job. worker is empty if no worker had the job.
func (m *metrics) observeFinishedJob(kind pb.OutcomeKind, worker string) {
	m.outcomes[kind].finished.Inc()
	if kind == pb.OutcomeKind_OUTCOME_CANCELLED && worker == "" {
		m.cancelledWaiting.Inc()
	}
}
