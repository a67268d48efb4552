//go:build linux

package clustertest

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// Ledger records the jobs that the cluster has acknowledged, by request key. Verify checks the
// cluster against this record.
type Ledger struct {
	cluster *Cluster
	builds  *Builds

	mu   sync.Mutex
	jobs map[string]uint64
}

// NewLedger returns an empty ledger over the builds that the workers run.
func (c *Cluster) NewLedger(b *Builds) *Ledger {
	return &Ledger{cluster: c, builds: b, jobs: map[string]uint64{}}
}

// Submit repeats a submit until the job is acknowledged, and records the job. It fails if the same
// request key gave a different job before.
func (l *Ledger) Submit(ctx context.Context, cl *client.Client, req *pb.SubmitRequest) (uint64, error) {
	reply, err := cl.Submit(ctx, req)
	if err != nil {
		return 0, err
	}
	return reply.Job, l.recordSubmit(req.Key.Id, reply.Job)
}

func (l *Ledger) recordSubmit(key string, job uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if before, ok := l.jobs[key]; ok && before != job {
		return fmt.Errorf("request key %s was job %d and is job %d", key, before, job)
	}
	l.jobs[key] = job
	return nil
}

// Jobs returns the acknowledged jobs.
func (l *Ledger) Jobs() []uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Collect(maps.Values(l.jobs))
}

// Verify waits until every acknowledged job has finished and every log is complete,
// then checks the promises: no job lost, none made twice, no lease started
// twice, every attempt's log complete on every node, all nodes' states equal and
// sound.
func (l *Ledger) Verify(with capability.Capability) {
	c := l.cluster
	c.t.Helper()
	jobs := l.awaitFinishedJobs()
	l.checkJobs(jobs)
	for lease, n := range l.builds.Started() {
		if n != 1 {
			c.t.Errorf("lease %d was started %d times", lease, n)
		}
	}
	for _, n := range c.Nodes {
		if n.Runs() {
			l.checkLogs(n, c.Client(with, n), jobs)
		}
	}
	c.CheckStates()
}

// awaitFinishedJobs returns the acknowledged jobs once all have finished and their logs are complete.
// It waits for one after the other, so a slow machine only has to make progress.
func (l *Ledger) awaitFinishedJobs() (jobs []*fsm.Job) {
	c := l.cluster
	for _, id := range slices.Sorted(slices.Values(l.Jobs())) {
		var job *fsm.Job
		c.Wait(fmt.Sprintf("job %d to finish with a complete log", id), func() bool {
			var err error
			c.Leader().Server.Store().View(func(st *fsm.State) { job, err = st.Job(fsm.JobID(id)) })
			if err != nil {
				c.t.Fatalf("job %d was acknowledged and is lost: %v", id, err)
			}
			return job.State == pb.JobState_JOB_STATE_SETTLED && (job.Last() == nil || job.Last().Log != nil)
		})
		jobs = append(jobs, job)
	}
	return jobs
}

func (l *Ledger) checkJobs(jobs []*fsm.Job) {
	t := l.cluster.t
	l.checkKeys()
	for _, job := range jobs {
		for _, a := range job.Attempts {
			if a.Outcome == nil {
				t.Errorf("job %v has settled while its attempt %d runs", job.ID, a.No)
			}
		}
		if last := job.Last(); last != nil && last.Outcome.GetKind() != job.Outcome.GetKind() &&
			job.Outcome.GetKind() != pb.OutcomeKind_OUTCOME_LOST && job.Outcome.GetKind() != pb.OutcomeKind_OUTCOME_CANCELLED {
			t.Errorf("job %v settled as %v, its last attempt ended as %v", job.ID, job.Outcome.GetKind(), last.Outcome.GetKind())
		}
	}
}

// checkKeys checks all jobs, including unacknowledged ones: a repeated submit must have made only one job.
func (l *Ledger) checkKeys() {
	l.cluster.Leader().Server.Store().View(func(st *fsm.State) {
		keys := map[string]fsm.JobID{}
		for job := range st.AllJobs() {
			key := job.Client + " " + job.RequestKey
			if other, ok := keys[key]; ok && job.RequestKey != "" {
				l.cluster.t.Errorf("jobs %v and %v of client %s have the same request key %s", other, job.ID, job.Client, job.RequestKey)
			}
			keys[key] = job.ID
		}
	})
}

// checkLogs reads every complete log through one node and compares it with what
// the builds wrote.
func (l *Ledger) checkLogs(n *Node, cl *client.Client, jobs []*fsm.Job) {
	t := l.cluster.t
	for _, job := range jobs {
		for _, a := range job.Attempts {
			if a.Log == nil {
				continue
			}
			text, err := ReadLog(l.cluster.Context(), cl, job.ID, a.No)
			if err != nil {
				t.Errorf("read log of job %v attempt %d through %s: %v", job.ID, a.No, n.Name, err)
				continue
			}
			if !strings.Contains(text, l.builds.Payload(uint64(a.Lease))) {
				t.Errorf("log of job %v attempt %d through %s lacks something of its build; it is %q", job.ID, a.No, n.Name, text)
			}
			if int64(len(text)) != a.Log.Bytes {
				t.Errorf("log of job %v attempt %d through %s has %d bytes, but was completed with %d", job.ID, a.No, n.Name, len(text), a.Log.Bytes)
			}
		}
	}
}

// ReadLog reads a complete log.
func ReadLog(ctx context.Context, cl *client.Client, job fsm.JobID, attempt fsm.AttemptNo) (string, error) {
	var text strings.Builder
	complete := false
	why := ""
	err := cl.Tail(ctx, &pb.ReadLogRequest{Job: uint64(job), Attempt: uint32(attempt)}, func(d *pb.LogData) error {
		text.Write(d.Data)
		complete = d.Complete
		why = d.IncompleteWhy
		return nil
	})
	if err == nil && !complete {
		err = fmt.Errorf("the log ended after %d bytes without being complete: %s", text.Len(), why)
	}
	return text.String(), err
}

// CheckStates waits until all running nodes have the same applied index and equal states, and then
// checks each state's invariants. An equal index alone is not enough, because Raft counts an entry
// as applied as soon as it hands it to the state machine. Waiting hides no bug: states that have
// diverged never become equal.
func (c *Cluster) CheckStates() {
	c.t.Helper()
	var hashes []string
	defer func() {
		if c.t.Failed() {
			c.t.Logf("the states that were seen last: %v", hashes)
		}
	}()
	c.Wait("all nodes to have the same state", func() bool {
		hashes = hashes[:0]
		same := true
		var first uint64
		for _, n := range c.Nodes {
			if !n.Runs() {
				continue
			}
			before := n.Server.Store().Node().Status()
			copied := n.Server.Store().Copy(nil)
			after := n.Server.Store().Node().Status()
			hashes = append(hashes, fmt.Sprintf("%x", copied.Hash()))
			if first == 0 {
				first = before.Applied
			}
			isAtSameIndex := before.Applied == first && after.Applied == first
			same = same && isAtSameIndex && hashes[len(hashes)-1] == hashes[0]
		}
		return same
	})
	for _, n := range c.Nodes {
		if n.Runs() {
			if err := n.Server.Store().Copy(nil).Check(); err != nil {
				c.t.Errorf("the state of node %s is not sound: %v", n.Name, err)
			}
		}
	}
}
