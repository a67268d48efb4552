package leader

import (
	"fmt"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/internal/state/statetest"
)

// The metrics show one finished job and one waiting job.
func TestMetrics(t *testing.T) {
	t.Parallel()
	c, reg := newClusterWithMetrics(t, noExpiry)
	w := c.connect(workerHello("w", 2))
	c.submit(&pb.JobSpec{})
	w.finish(w.awaitGrant().Lease, pb.OutcomeKind_OUTCOME_FAILED)
	c.submit(&pb.JobSpec{Slots: 3})
	unwanted := c.submit(&pb.JobSpec{Slots: 3, Urgent: true})
	c.submit(&pb.JobSpec{Slots: 3, Urgent: true})
	c.mustPropose(&pb.Command{Op: &pb.Command_CancelJob{CancelJob: &pb.CancelJob{Job: uint64(unwanted)}}})
	c.mustPropose(&pb.Command{Op: &pb.Command_PauseWorkers{PauseWorkers: &pb.PauseWorkers{Pool: "p", Names: []string{"later"}, Create: true}}})
	w.sync()
	got := gatherMetrics(t, reg)
	for name, want := range map[string]float64{
		"weir_leader_terms_total": 1, "weir_leases_granted_total": 1, "weir_grants_refused_total": 0,
		"weir_attempts_total failed": 1, "weir_attempts_total succeeded": 0, "weir_jobs_settled_total failed": 1,
		"weir_job_wait_seconds": 1, "weir_attempt_seconds failed": 1, "weir_worker_sessions_total new": 1,
		"weir_jobs_queued p": 2, "weir_jobs_queued_urgent p": 1, "weir_client_jobs_waiting ci p": 2, "weir_jobs_submitted_total": 4,
		"weir_jobs_cancelled_waiting_total": 1, "weir_leases p": 0, "weir_jobs_finished p": 2, "weir_workers_connected p": 1,
		"weir_workers p ready": 1, "weir_workers p paused": 0, "weir_workers p disconnected": 1, "weir_slots p": 2, "weir_slots_free p": 2,
	} {
		if value, ok := got[name]; !ok || value != want {
			t.Errorf("%s is %v (there: %v), want %v", name, value, ok, want)
		}
	}
}

// newClusterWithMetrics returns a cluster whose leader registers its metrics.
func newClusterWithMetrics(t *testing.T, cfg Config) (*cluster, *prometheus.Registry) {
	t.Helper()
	reg := prometheus.NewRegistry()
	c := &cluster{t: t, store: statetest.Start(t, nil)}
	c.leader = New(cfg, c.store, hclog.NewNullLogger(), reg)
	c.becomeLeader()
	t.Cleanup(c.stepDown)
	c.makePool()
	return c, reg
}

// A worker that disappears counts as lost, and its leases count as expired. A paused worker that
// leaves is not counted, and neither is an evicted job.
func TestMetricsCountLostWorkersAndLeases(t *testing.T) {
	t.Parallel()
	c, reg := newClusterWithMetrics(t, shortTTL)
	w := c.connect(workerHello("w", 1))
	c.submit(&pb.JobSpec{})
	lease := fsm.LeaseID(w.awaitGrant().Lease)
	c.pauseWorker("w", "new disk")
	c.mustPropose(expireLeaseCommand(lease, pb.OutcomeKind_OUTCOME_EVICTED, "new disk"))
	w.awaitStop()
	expect := func(what string, want map[string]float64) {
		t.Helper()
		c.eventually(what, func() bool {
			got := gatherMetrics(t, reg)
			for name, value := range want {
				if got[name] != value {
					return false
				}
			}
			return true
		})
	}
	expect("an evicted job that is not lost", map[string]float64{"weir_attempts_total evicted": 1, "weir_leases_expired_total": 0})
	w.hangUp()
	expect("a paused worker that is not lost", map[string]float64{"weir_workers_connected p": 0, "weir_workers p disconnected": 1, "weir_workers_lost p": 0})
	other := c.connect(workerHello("other", 1))
	other.awaitGrant()
	other.hangUp()
	expect("a lost worker", map[string]float64{"weir_workers_connected p": 0, "weir_workers_lost p": 1})
	expect("a lost job", map[string]float64{"weir_attempts_total worker lost": 1, "weir_leases_expired_total": 1})
}

func TestMetricsReportShares(t *testing.T) {
	t.Parallel()
	c, reg := newClusterWithMetrics(t, shortTTL)
	w := c.connect(workerHello("w", 4))
	c.submit(&pb.JobSpec{})
	w.awaitGrant()
	c.eventually("the client's share and its slot", func() bool {
		got := gatherMetrics(t, reg)
		return got["weir_client_slots_share ci p"] == 4 && got["weir_client_slots_held ci p"] == 1
	})
}

// Only the leader reports pools, so sums over all nodes are correct.
func TestMetricsReportPoolsOnLeaderOnly(t *testing.T) {
	t.Parallel()
	reg := prometheus.NewRegistry()
	c := &cluster{t: t, store: statetest.Start(t, nil)}
	c.leader = New(shortTTL, c.store, hclog.NewNullLogger(), reg)
	c.makePool()
	c.submit(&pb.JobSpec{})
	if n, ok := gatherMetrics(t, reg)["weir_jobs_queued p"]; ok {
		t.Errorf("a node that does not lead reports %v jobs queued", n)
	}
}

func TestMetricsLimitNamedClients(t *testing.T) {
	t.Parallel()
	var all []clientJobs
	for n := range 50 {
		all = append(all, clientJobs{fmt.Sprint("c", n), n + 1})
	}
	shown := topWaitingClients(all)
	if len(shown) != maxShownClients+1 || shown[0].client != "c49" || shown[maxShownClients] != (clientJobs{otherClients, 30 * 31 / 2}) {
		t.Errorf("shown are %v", shown)
	}
}

// gatherMetrics returns the values of counters and gauges and the counts of histograms,
// by name and label values.
func gatherMetrics(t *testing.T, reg *prometheus.Registry) map[string]float64 {
	t.Helper()
	families, err := reg.Gather()
	testenv.Must(t, err)
	values := map[string]float64{}
	for _, f := range families {
		for _, m := range f.Metric {
			name := f.GetName()
			for _, l := range m.Label {
				name += " " + l.GetValue()
			}
			values[name] = m.GetCounter().GetValue() + m.GetGauge().GetValue() + float64(m.GetHistogram().GetSampleCount())
		}
	}
	return values
}
