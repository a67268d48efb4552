package jobfilestest

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/jobfiles"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/transfer"
)

// The kinds of outcome, for Result.Want.
const (
	Succeeded = pb.OutcomeKind_OUTCOME_SUCCEEDED
	Failed    = pb.OutcomeKind_OUTCOME_FAILED
	TimedOut  = pb.OutcomeKind_OUTCOME_TIMED_OUT
	Cancelled = pb.OutcomeKind_OUTCOME_CANCELLED
)

// Worker runs jobs with their files, as the daemon does.
type Worker struct {
	*jobfiles.Manager
	Scope     string
	Files     *pb.GrantFiles // Run fills in the source and the inputs
	TimeLimit time.Duration
	Secrets   map[string][]byte
	Shortage  string // why the disk has no room for the copies of branches

	t       testing.TB
	cluster *Cluster
	exec    executor.Executor
}

// NewWorker returns a worker that keeps its caches in dir.
func (c *Cluster) NewWorker(t testing.TB, exec executor.Executor, dir string) *Worker {
	t.Helper()
	w := &Worker{Scope: "scope", Files: &pb.GrantFiles{}, t: t, cluster: c, exec: executor.Standard(exec, "w")}
	m, err := jobfiles.Open(jobfiles.Config{
		Dir: dir, Limit: c.CacheLimit,
		Connect:        func(time.Duration) (transfer.Cluster, error) { return c, nil },
		MakeBranchRoom: func() string { return w.Shortage },
	})
	check(t, err)
	var background sync.WaitGroup
	background.Go(func() { m.Run(t.Context()) })
	t.Cleanup(background.Wait)
	w.Manager = m
	return w
}

// Result is how a job has ended.
type Result struct {
	*pb.Outcome
	Err       error
	Exit      *pb.Outcome // what the worker would have stored at the command's exit
	Job       uint64
	Log       string
	Artifacts string // NAME=CONTENT or NAME->TARGET for each, separated by spaces
	LeftCache string

	t testing.TB
}

// Run runs a job, and waits until its caches are saved.
func (w *Worker) Run(spec *pb.JobSpec) Result {
	w.t.Helper()
	return w.RunUntil(spec, "", nil)
}

// RunUntil is like Run, but calls the function then once the job has printed line. That function
// can stop the job.
func (w *Worker) RunUntil(spec *pb.JobSpec, line string, then func(stop context.CancelCauseFunc)) Result {
	w.t.Helper()
	ctx, stop := context.WithCancelCause(w.t.Context())
	defer stop(nil)
	grant := w.newGrant(spec)
	files, err := w.Begin(grant)
	check(w.t, err)
	log := &watchedLog{line: line, then: func() { then(stop) }}
	r := Result{Job: grant.Proof.Job, t: w.t}
	task := executor.Task{
		Lease:      1<<32 + r.Job,
		Job:        "7",
		Attempt:    1,
		Pool:       "p",
		Spec:       spec,
		Files:      files,
		CacheScope: w.Scope,
		TimeLimit:  w.TimeLimit,
		Secrets:    w.Secrets,
	}
	task.OnExit = func(o *pb.Outcome) { r.Exit = cmp.Or(r.Exit, proto.CloneOf(o)) }
	r.Outcome, r.Err = w.exec.Run(ctx, task, log)
	files.Caches().Finish(r.GetKind() == Succeeded)
	if offer, _ := files.Offer(); offer != nil {
		files.DropOffer() // as when the cluster has acknowledged the result
	}
	for tick := time.Tick(time.Millisecond); w.CountSaves() > 0; {
		<-tick
	}
	r.Log = log.text.String()
	r.LeftCache = files.LeftCache()
	r.Artifacts = w.cluster.describeArtifacts(w.t, r.Job)
	return r
}

func (w *Worker) newGrant(spec *pb.JobSpec) transfer.Grant {
	c := w.cluster
	c.mu.Lock()
	defer c.mu.Unlock()
	c.scopes = append(c.scopes, w.Scope)
	lease := uint64(len(c.scopes))
	files := proto.CloneOf(w.Files)
	files.Source = spec.Upload
	if spec.Layers != nil {
		files.MoreLayers = slices.Concat(spec.Layers.Files[1:], spec.Layers.Git)
	}
	for _, job := range spec.Inputs {
		files.Inputs = append(files.Inputs, c.findArtifacts(job).Id)
	}
	return transfer.Grant{
		Spec:       spec,
		Files:      files,
		CacheScope: w.Scope,
		Proof:      &pb.LeaseProof{Job: lease, Lease: lease, Pool: "p", Worker: "w"},
	}
}

// Want checks the kind of the outcome, the artifacts, and that the log has some texts.
func (r Result) Want(kind pb.OutcomeKind, artifacts string, logged ...string) Result {
	r.t.Helper()
	if r.Err != nil || r.GetKind() != kind || r.Artifacts != artifacts {
		r.t.Errorf("got %v, error %v, artifacts %q; want %v with %q\n%s", r.Outcome, r.Err, r.Artifacts, kind, artifacts, r.Log)
	}
	for _, text := range logged {
		if !strings.Contains(r.Log, text) {
			r.t.Errorf("the log lacks %q:\n%s", text, r.Log)
		}
	}
	return r
}

// watchedLog is a log that calls the function then, once, when line has been written to it.
type watchedLog struct {
	text strings.Builder
	line string // "": never call then
	then func()
}

func (w *watchedLog) Write(p []byte) (int, error) {
	w.text.Write(p)
	if w.line != "" && strings.Contains(w.text.String(), "\n"+w.line+"\n") {
		w.line = ""
		w.then()
	}
	return len(p), nil
}
