package raftnode

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// metrics holds a node's Prometheus metrics. Gauges of the Raft state are read when they are
// scraped.
type metrics struct {
	commits  prometheus.Counter
	bytes    prometheus.Counter
	failed   prometheus.Counter
	latency  prometheus.Histogram
	batch    prometheus.Histogram
	terms    prometheus.Counter
	leaders  prometheus.Counter
	unheard  prometheus.Counter
	snapshot prometheus.Histogram
	restore  prometheus.Histogram
	refused  *prometheus.CounterVec

	factory promauto.Factory
}

func newMetrics(r prometheus.Registerer) *metrics {
	f := promauto.With(r)
	return &metrics{
		factory: f,
		commits: f.NewCounter(prometheus.CounterOpts{
			Name: "weir_raft_commands_committed_total",
			Help: "Commands that this node proposed and the cluster committed.",
		}),
		bytes: f.NewCounter(prometheus.CounterOpts{
			Name: "weir_raft_commands_committed_bytes_total",
			Help: "Log bytes of the commands that this node proposed and the cluster committed.",
		}),
		failed: f.NewCounter(prometheus.CounterOpts{
			Name: "weir_raft_commands_failed_total",
			Help: "Commands that this node proposed and that failed or have an unknown outcome.",
		}),
		latency: f.NewHistogram(prometheus.HistogramOpts{
			Name:    "weir_raft_commit_seconds",
			Help:    "Time to commit and apply a log entry.",
			Buckets: prometheus.ExponentialBuckets(0.0005, 2, 15),
		}),
		batch: f.NewHistogram(prometheus.HistogramOpts{
			Name:    "weir_raft_entry_commands",
			Help:    "Commands per log entry.",
			Buckets: prometheus.ExponentialBuckets(1, 2, 14),
		}),
		terms:   f.NewCounter(prometheus.CounterOpts{Name: "weir_raft_terms_led_total", Help: "Times this node became the leader."}),
		leaders: f.NewCounter(prometheus.CounterOpts{Name: "weir_raft_leader_changes_total", Help: "Changes of leader that this node has seen."}),
		unheard: f.NewCounter(prometheus.CounterOpts{
			Name: "weir_raft_store_probes_unanswered_total",
			Help: "Times this leader's store hung and no other voter had a working one, so that it kept waiting.",
		}),
		snapshot: f.NewHistogram(prometheus.HistogramOpts{
			Name:    "weir_raft_snapshot_seconds",
			Help:    "Time to write a snapshot, in the background.",
			Buckets: prometheus.ExponentialBuckets(0.01, 2, 14),
		}),
		restore: f.NewHistogram(prometheus.HistogramOpts{
			Name:    "weir_raft_restore_seconds",
			Help:    "Time to restore the state from a snapshot.",
			Buckets: prometheus.ExponentialBuckets(0.01, 2, 14),
		}),
		refused: f.NewCounterVec(prometheus.CounterOpts{
			Name: "weir_raft_connections_refused_total",
			Help: "Connections from other nodes that were refused, by reason.",
		}, []string{"why"}),
	}
}

// registerGauges adds the gauges that are read from the node.
func (m *metrics) registerGauges(n *Node) {
	gauge := func(name, help string, value func(Status) float64) {
		m.factory.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, func() float64 { return value(n.Status()) })
	}
	gauge("weir_raft_term", "The current term.", func(s Status) float64 { return float64(s.Term) })
	gauge("weir_raft_leader", "1 while this node is the leader.", func(s Status) float64 { return boolFloat(s.Leads) })
	gauge("weir_raft_ready", "1 while this node is ready.", func(s Status) float64 { return boolFloat(s.Ready) })
	gauge("weir_raft_other_profiles",
		"Members whose profile differs from this node's. The leader compares all members, other nodes only the leader.",
		func(s Status) float64 {
			return float64(len(n.profiles.mismatchedMembers(s)))
		})
	gauge("weir_raft_commit_index", "Index of the last entry known to be committed.", func(s Status) float64 { return float64(s.Commit) })
	gauge("weir_raft_applied_index", "Index of the last applied entry.", func(s Status) float64 { return float64(s.Applied) })
	gauge("weir_raft_last_contact_seconds", "Time since the last contact with the leader; "+
		"0 on the leader, -1 if there was none.", func(s Status) float64 {
		if s.LastContact < 0 {
			return -1
		}
		return s.LastContact.Seconds()
	})
}

func boolFloat(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
