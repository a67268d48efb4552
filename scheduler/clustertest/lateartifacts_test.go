//go:build linux

package clustertest

import (
	"bytes"
	"crypto/rand"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/fsm/fsmtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler"
	"github.com/weirbuild/weir/workerd"
)

// lateCluster has one job, which leaves the file "receipt" on the worker w1. The test controls that worker's uplink.
type lateCluster struct {
	*Cluster
	pool    capability.Capability
	ci      *client.Client
	builds  *Builds
	uplink  *uplink
	worker  *Worker
	receipt []byte
	job     uint64
}

type lateOptions struct {
	Options
	pool  *pb.PoolConfig
	verb  string // default: pack
	bytes int    // default: 1 MB
	spec  func(*pb.JobSpec)
}

func asDeployment(spec *pb.JobSpec) { spec.AtMostOnce = true }

// startLateCluster returns once the job runs. The worker's uploads are blocked.
func startLateCluster(t *testing.T, o lateOptions) *lateCluster {
	t.Parallel()
	o.Nodes = max(o.Nodes, 1)
	c := &lateCluster{Cluster: Start(t, o.Options), builds: NewBuilds(), uplink: startUplink(t), receipt: make([]byte, max(o.bytes, 1_000_000))}
	rand.Read(c.receipt)
	c.builds.ArtifactsDir = t.TempDir()
	c.must(os.WriteFile(filepath.Join(c.builds.ArtifactsDir, "receipt"), c.receipt, 0o600))
	c.pool, c.ci = c.NewPool("p", o.pool), c.Client(c.NewClient("ci"))
	c.uplink.limitUploads(0)
	c.startFirstWorker()
	req := submit("p", "k", "pack", "exit")
	if o.verb != "" {
		req.Spec.GetCommand().Argv[0] = o.verb
	}
	req.Spec.Artifacts = []string{"receipt"}
	if o.spec != nil {
		o.spec(req.Spec)
	}
	reply, err := c.ci.Jobs().Submit(c.Context(), req)
	c.must(err)
	c.job = reply.Job
	c.Wait("the job to start", func() bool { return len(c.builds.Started()) == 1 })
	return c
}

func (c *lateCluster) startFirstWorker() {
	c.worker = c.StartWorker(c.pool, "p", "w1", 1, c.builds, func(cfg *workerd.Config) {
		cfg.HTTPProxy, cfg.DrainWait = "http://"+c.uplink.listener.Addr().String(), time.Millisecond
		cfg.StateDir, cfg.WorkDir = filepath.Join(c.dir, "worker-w1", "state"), filepath.Join(c.dir, "worker-w1", "work")
	})
}

func (c *lateCluster) listPackedFiles() []string {
	files, err := filepath.Glob(filepath.Join(c.dir, "worker-w1", "work", "weir-files", "artifacts", "*"))
	c.must(err)
	return files
}

func (c *lateCluster) hasBundle(isWanted func(*fsm.Bundle) bool) (has bool) {
	c.Leader().Server.Store().View(func(s *fsm.State) { has = slices.ContainsFunc(slices.Collect(s.Bundles("")), isWanted) })
	return has
}

// beginUpload lets the command exit, and returns once its upload has begun.
func (c *lateCluster) beginUpload() {
	c.builds.Release("exit")
	c.awaitUpload()
}

func (c *lateCluster) awaitUpload() {
	c.Wait("the upload to begin", func() bool { return c.hasBundle(func(*fsm.Bundle) bool { return true }) })
}

// loseLease cuts the worker off, and ends its lease as the leader would after a time to live.
func (c *lateCluster) loseLease() {
	c.uplink.setCut(true)
	c.Wait("the session to end", func() bool { return !c.describeWorker().Connected })
	if lease := jobAt(c.Cluster, c.job).Lease; lease != 0 {
		_, _ = c.Leader().Server.Store().Propose(c.Context(), fsmtest.Expire(lease, pb.OutcomeKind_OUTCOME_WORKER_LOST, "it is silent"))
	}
	c.Wait("the lease to end", func() bool { return jobAt(c.Cluster, c.job).Lease == 0 })
}

// beginWait returns once the job waits for the artifacts of a lost lease.
func (c *lateCluster) beginWait() {
	c.beginUpload()
	c.loseLease()
	c.uplink.setCut(false)
	c.Wait("the job to wait for its artifacts", func() bool { return jobAt(c.Cluster, c.job).AwaitsArtifacts() })
}

// crashWorker leaves the worker's directories as they are at this moment, and the cluster without news.
func (c *lateCluster) crashWorker() {
	dir := filepath.Join(c.dir, "worker-w1")
	c.uplink.setCut(true)
	c.must(exec.Command("cp", "-a", dir, dir+"-at-crash").Run())
	c.must(c.worker.Stop())
	c.must(os.RemoveAll(dir))
	c.must(os.Rename(dir+"-at-crash", dir))
}

func (c *lateCluster) reconnectAtFullSpeed() {
	c.uplink.limitUploads(unlimited)
	c.uplink.setCut(false)
}

func (c *lateCluster) describeWorker() *pb.Worker {
	list, err := c.Client(c.Admin).Admin().ListWorkers(c.Context(), &pb.ListWorkersRequest{Pool: "p", WithDeliveries: true})
	c.must(err)
	return list.Workers[0]
}

// checkEnd checks how the job ends, and that the worker then frees its disk.
func (c *lateCluster) checkEnd(kind pb.OutcomeKind, message string, runs int, hasReceipt bool) {
	c.t.Helper()
	job, err := watchUntilFinished(c.Context(), c.ci, c.job)
	c.must(err)
	if o := job.Outcome; o.Kind != kind || !strings.Contains(o.Message, message) || len(c.builds.Started()) != runs {
		c.t.Errorf("after %d runs, the job has ended as %v; its attempts: %v", len(c.builds.Started()), o, job.Attempts)
	}
	dir := c.t.TempDir()
	_, err = c.ci.DownloadArtifacts(c.Context(), c.job, dir)
	if got, _ := os.ReadFile(filepath.Join(dir, "receipt")); bytes.Equal(got, c.receipt) != hasReceipt || (err == nil) != hasReceipt {
		c.t.Errorf("the download has %d bytes: %v", len(got), err)
	}
	if hasReceipt && strings.Contains(job.Outcome.Message, "artifacts") {
		c.t.Errorf("the artifacts are there, but the outcome is %v", job.Outcome)
	}
	c.Wait("the packed files to leave the worker", func() bool { return len(c.listPackedFiles()) == 0 })
	c.Leader().Server.Store().View(func(s *fsm.State) { c.must(s.Check()) })
}

const undeliveredMessage = "the command succeeded, but its artifacts or output were not stored"

func TestLateArtifactsAfterLostLease(t *testing.T) {
	for name, test := range map[string]struct {
		lateOptions
		want pb.OutcomeKind
	}{
		"deployment": {lateOptions{spec: asDeployment}, pb.OutcomeKind_OUTCOME_SUCCEEDED},
		"repeatable": {lateOptions{}, pb.OutcomeKind_OUTCOME_SUCCEEDED},
		"failure":    {lateOptions{verb: "pack-and-fail"}, pb.OutcomeKind_OUTCOME_FAILED},
	} {
		t.Run(name, func(t *testing.T) {
			c := startLateCluster(t, test.lateOptions)
			c.beginWait()
			explained, err := c.ci.Jobs().Explain(c.Context(), &pb.ExplainRequest{Id: c.job})
			if err != nil || !strings.Contains(explained.Why, "worker w1 is still storing its artifacts") {
				t.Errorf("the wait is explained as %v: %v", explained, err)
			}
			if !explained.GetJob().GetAwaitsArtifacts() || explained.Job.State != pb.JobState_JOB_STATE_BACKOFF {
				t.Errorf("the job is shown as %v", explained.GetJob())
			}
			shown, err := c.Client(c.Admin).Admin().ShowWorker(c.Context(), &pb.ShowWorkerRequest{Pool: "p", Name: "w1"})
			if err != nil || len(shown.Running) != 0 || len(shown.AwaitingArtifacts) != 1 {
				t.Errorf("the worker is shown as %v: %v", shown, err)
			}
			if w := c.describeWorker(); w.Running != 0 || w.Deliveries.Artifacts != 1 {
				t.Errorf("a drain would see %v", w)
			}
			c.uplink.limitUploads(unlimited)
			c.checkEnd(test.want, "", 1, true)
			c.Wait("a drain to have nothing to wait for", func() bool {
				d := c.describeWorker().Deliveries
				return d.Artifacts+d.Logs == 0
			})
		})
	}
}

func TestLateArtifactsThatWereStoredBeforeTheLeaseEnded(t *testing.T) {
	c := startLateCluster(t, lateOptions{spec: asDeployment})
	c.uplink.limitUploads(unlimited)
	c.uplink.freezeConnections()
	c.builds.Release("exit")
	c.Wait("the upload to end", func() bool {
		return c.hasBundle(func(b *fsm.Bundle) bool { return b.Committed }) // the session is frozen, so the result does not arrive
	})
	c.loseLease()
	c.reconnectAtFullSpeed()
	c.checkEnd(pb.OutcomeKind_OUTCOME_SUCCEEDED, "", 1, true)
}

func TestLateArtifactsThatMatchNothing(t *testing.T) {
	c := startLateCluster(t, lateOptions{spec: func(s *pb.JobSpec) { s.AtMostOnce, s.Artifacts = true, []string{"optional"} }})
	c.loseLease()
	c.builds.Release("exit")
	c.Wait("the packing to end", func() bool { return len(c.listPackedFiles()) == 1 })
	c.reconnectAtFullSpeed()
	c.checkEnd(pb.OutcomeKind_OUTCOME_SUCCEEDED, "matched nothing", 1, false)
}

func TestLateArtifactsAfterRestart(t *testing.T) {
	t.Run("crash within the lease", func(t *testing.T) {
		c := startLateCluster(t, lateOptions{verb: "pack-and-fail"})
		c.beginUpload()
		c.crashWorker()
		if d := c.describeWorker().Deliveries; d.Logs != 0 {
			t.Errorf("the log of a running job is counted: %v", d)
		}
		c.reconnectAtFullSpeed()
		c.startFirstWorker()
		c.checkEnd(pb.OutcomeKind_OUTCOME_FAILED, "exit status 1", 1, true)
	})
	t.Run("stop without the cluster", func(t *testing.T) {
		c := startLateCluster(t, lateOptions{spec: asDeployment})
		c.beginUpload()
		c.loseLease()
		c.must(c.worker.Stop())
		if d := c.describeWorker().Deliveries; d.Logs != 1 {
			t.Errorf("a drain would not wait for the log: %v", d)
		}
		c.reconnectAtFullSpeed()
		c.startFirstWorker()
		c.checkEnd(pb.OutcomeKind_OUTCOME_SUCCEEDED, "", 1, true)
	})
	t.Run("crash during the wait", func(t *testing.T) {
		c := startLateCluster(t, lateOptions{})
		c.beginWait()
		c.crashWorker()
		c.reconnectAtFullSpeed()
		c.startFirstWorker()
		c.checkEnd(pb.OutcomeKind_OUTCOME_SUCCEEDED, "", 1, true)
	})
	t.Run("power cut that damages them", func(t *testing.T) {
		c := startLateCluster(t, lateOptions{spec: asDeployment})
		c.beginUpload()
		c.crashWorker()
		file, err := os.OpenFile(c.listPackedFiles()[0], os.O_WRONLY, 0)
		c.must(err)
		c.must(errorOf(file.WriteAt(make([]byte, 4096), 8192)))
		c.must(file.Close())
		c.reconnectAtFullSpeed()
		c.startFirstWorker()
		c.checkEnd(pb.OutcomeKind_OUTCOME_WORKER_ERROR, undeliveredMessage, 1, false)
	})
}

func TestLateArtifactsThroughFailover(t *testing.T) {
	testenv.Slow(t, "waits for an election")
	c := startLateCluster(t, lateOptions{Options: Options{Nodes: 3}})
	c.beginWait()
	c.StartWorker(c.pool, "p", "w2", 1, c.builds)
	c.awaitUpload()
	c.Leader().Crash()
	c.Wait("the worker to find the next leader", func() bool { return c.describeWorker().Connected })
	if j := jobAt(c.Cluster, c.job); !j.AwaitsArtifacts() {
		t.Errorf("the job no longer waits: %v", j)
	}
	c.uplink.limitUploads(unlimited)
	c.checkEnd(pb.OutcomeKind_OUTCOME_SUCCEEDED, "", 1, true)
}

func TestLateArtifactsOfCancelledJob(t *testing.T) {
	for name, test := range map[string]struct {
		lateOptions
		want    pb.OutcomeKind
		message string
	}{
		"deployment": {lateOptions{spec: asDeployment}, pb.OutcomeKind_OUTCOME_WORKER_ERROR, undeliveredMessage},
		"repeatable": {lateOptions{}, pb.OutcomeKind_OUTCOME_CANCELLED, "enough"},
	} {
		t.Run(name, func(t *testing.T) {
			c := startLateCluster(t, test.lateOptions)
			c.beginWait()
			c.must(errorOf(c.ci.Jobs().Cancel(c.Context(), &pb.CancelRequest{Id: c.job, Reason: "enough"})))
			c.uplink.limitUploads(unlimited)
			c.checkEnd(test.want, test.message, 1, false)
		})
	}
}

// lateTTL is short, but leaves room for a busy machine.
const lateTTL = 4 * time.Second

// withShortTTL chooses the profile that allows lateTTL. A single node has no elections to fear.
var withShortTTL = Options{Change: func(c *scheduler.Config) { c.Profile = raftnode.Local.Name }}

// The worker cannot tell a line that is full of its bytes from one that lets none pass.
func TestLateArtifactsAreAwaitedWhileTheirWorkerKeepsTrying(t *testing.T) {
	testenv.Slow(t, "waits for a time to live")
	c := startLateCluster(t, lateOptions{Options: withShortTTL, pool: &pb.PoolConfig{LeaseTtlMs: lateTTL.Milliseconds()}, spec: asDeployment})
	c.beginWait()
	begun := time.Now()
	c.Wait("two times to live to pass", func() bool { return time.Since(begun) > 2*lateTTL })
	c.uplink.limitUploads(unlimited)
	c.checkEnd(pb.OutcomeKind_OUTCOME_SUCCEEDED, "", 1, true)
}

func TestLateArtifactsOfSilentWorker(t *testing.T) {
	testenv.Slow(t, "waits for a time to live")
	c := startLateCluster(t, lateOptions{Options: withShortTTL, pool: &pb.PoolConfig{LeaseTtlMs: lateTTL.Milliseconds()}})
	c.beginWait()
	c.uplink.setCut(true)
	c.Wait("the wait to end", func() bool { return !jobAt(c.Cluster, c.job).AwaitsArtifacts() })
	c.reconnectAtFullSpeed()
	c.checkEnd(pb.OutcomeKind_OUTCOME_SUCCEEDED, "", 2, false) // the second attempt leaves nothing
}

// evictJobs pauses the worker w1, and evicts all its jobs or the named ones.
func (c *lateCluster) evictJobs(named ...uint64) *pb.EvictJobsReply {
	admin := c.Client(c.Admin).Admin()
	c.must(errorOf(admin.PauseWorkers(c.Context(), &pb.PauseWorkersRequest{Pool: "p", Names: []string{"w1"}})))
	reply, err := admin.EvictJobs(c.Context(), &pb.EvictJobsRequest{Pool: "p", Worker: "w1", Jobs: named})
	c.must(err)
	return reply
}

func TestEvictedJobDoesNotWaitForItsArtifacts(t *testing.T) {
	for name, test := range map[string]struct {
		prepare  func(*lateCluster)
		attempts uint32
	}{
		"during the upload": {(*lateCluster).beginUpload, 1},
		"during the wait":   {(*lateCluster).beginWait, 2}, // the loss of the lease must not end the job
	} {
		t.Run(name, func(t *testing.T) {
			c := startLateCluster(t, lateOptions{pool: &pb.PoolConfig{Attempts: test.attempts}})
			test.prepare(c)
			if r := c.evictJobs(); !slices.Equal(r.Jobs, []uint64{c.job}) || len(r.KeepArtifacts)+len(r.Finished) > 0 {
				t.Errorf("the eviction answers %v", r)
			}
			c.Wait("the command's exit to be recorded", func() bool {
				j := jobAt(c.Cluster, c.job)
				return j.AwaitsArtifacts() || j.Last().Outcome.Command == pb.CommandState_COMMAND_STATE_SUCCEEDED
			})
			if j := jobAt(c.Cluster, c.job); j.State != pb.JobState_JOB_STATE_QUEUED || j.Failures != 0 {
				t.Errorf("the job is %+v", j)
			}
			c.uplink.limitUploads(unlimited)
			c.StartWorker(c.pool, "p", "w2", 1, c.builds)
			c.checkEnd(pb.OutcomeKind_OUTCOME_SUCCEEDED, "", 2, false)
		})
	}
}

func TestEvictedDeploymentKeepsItsArtifactsUnlessItIsNamed(t *testing.T) {
	startWaiting := func(t *testing.T) *lateCluster {
		c := startLateCluster(t, lateOptions{spec: asDeployment})
		c.beginUpload()
		if r := c.evictJobs(); !slices.Equal(r.KeepArtifacts, []uint64{c.job}) {
			t.Errorf("the first eviction answers %v", r)
		}
		c.Wait("the job to wait for its artifacts", func() bool { return jobAt(c.Cluster, c.job).AwaitsArtifacts() })
		if r := c.evictJobs(); !slices.Equal(r.KeepArtifacts, []uint64{c.job}) || len(r.Jobs)+len(r.Finished) > 0 {
			t.Errorf("the second eviction answers %v", r)
		}
		return c
	}
	t.Run("all jobs", func(t *testing.T) {
		c := startWaiting(t)
		c.uplink.limitUploads(unlimited)
		c.checkEnd(pb.OutcomeKind_OUTCOME_SUCCEEDED, "", 1, true)
	})
	t.Run("named", func(t *testing.T) {
		c := startWaiting(t)
		if r := c.evictJobs(c.job); !slices.Equal(r.Finished, []uint64{c.job}) || len(r.Jobs)+len(r.KeepArtifacts) > 0 {
			t.Errorf("the eviction answers %v", r)
		}
		c.uplink.limitUploads(unlimited)
		c.checkEnd(pb.OutcomeKind_OUTCOME_WORKER_ERROR, "an eviction has ended the wait for its artifacts", 1, false)
	})
}

func TestLateArtifactsOnSlowUplinkBesideFreeWorker(t *testing.T) {
	testenv.Slow(t, "uploads for longer than a time to live")
	const rate, slowFor = 2 << 20, 3 * lateTTL / 2
	c := startLateCluster(t, lateOptions{
		Options: withShortTTL, pool: &pb.PoolConfig{LeaseTtlMs: lateTTL.Milliseconds(), BackoffMs: 1}, bytes: 2 * rate * int(slowFor/time.Second),
	})
	c.uplink.limitUploads(rate)
	c.beginWait()
	begun := time.Now()
	c.StartWorker(c.pool, "p", "w2", 1, c.builds)
	c.Wait("a time to live to pass", func() bool { return time.Since(begun) > slowFor })
	if j := jobAt(c.Cluster, c.job); j.Running() || len(j.Attempts) != 1 {
		t.Errorf("the job has not waited: %v", j.Attempts)
	}
	c.uplink.limitUploads(unlimited)
	c.checkEnd(pb.OutcomeKind_OUTCOME_SUCCEEDED, "", 1, true)
}

func TestLateArtifactsAfterNextGrant(t *testing.T) {
	c := startLateCluster(t, lateOptions{pool: &pb.PoolConfig{BackoffMs: 1}})
	c.beginUpload()
	c.loseLease()
	c.StartWorker(c.pool, "p", "w2", 1, c.builds)
	c.Wait("the second attempt", func() bool { return len(c.builds.Started()) == 2 })
	c.reconnectAtFullSpeed()
	c.checkEnd(pb.OutcomeKind_OUTCOME_SUCCEEDED, "", 2, false)
}

func TestLateArtifactsOverQuota(t *testing.T) {
	c := startLateCluster(t, lateOptions{pool: &pb.PoolConfig{MaxStoredPerClientBytes: 1000}})
	c.loseLease()
	c.builds.Release("exit")
	c.Wait("the packing to end", func() bool {
		files := c.listPackedFiles()
		if len(files) == 0 {
			return false
		}
		packed, _ := os.ReadFile(files[0])
		return bytes.HasSuffix(packed, []byte("weir offer 1\n"))
	})
	c.reconnectAtFullSpeed()
	c.checkEnd(pb.OutcomeKind_OUTCOME_FAILED, "--max-stored-per-client", 1, false)
}
