//go:build linux

package chaostest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

const logLines = 400

// script is the test build. It records its progress in a file outside weir. The kernel holds the lock for a
// concurrency key as long as any process of the build is alive. A build that finds the file "gate" locks it,
// and waits to be stopped.
const script = `cd "$1"
note() { echo "$WEIR_JOB_ID $WEIR_ATTEMPT $1 $(date +%s%N)" >>runs; }
note begins
if [ -n "$4" ]; then exec 9>"$4"; flock -n 9 || note overlaps; fi
seq -f "$WEIR_JOB_ID first %g" "$2"
if [ -e gate ]; then exec 8<gate; flock -s 8; note waits; sleep 3000; fi
sleep "$3"
seq -f "$WEIR_JOB_ID second %g" "$2"
note ends`

func expectedLog(job uint64, worker string) string {
	var log strings.Builder
	fmt.Fprintf(&log, "Building on %s\n", worker)
	for _, half := range []string{"first", "second"} {
		for i := range logLines {
			fmt.Fprintf(&log, "%d %s %d\n", job, half, i+1)
		}
	}
	return log.String() + "Job succeeded\n"
}

func isExpectedLog(log string, job uint64, worker string) bool {
	return linesAboutFiles.ReplaceAllString(log, "") == expectedLog(job, worker)
}

// buildOutput matches the lines that the build itself writes.
var buildOutput = regexp.MustCompile(`(?m)^\d+ (first|second) \d+\n`)

// load runs clients that submit, follow, cancel and read jobs, and records every response.
type load struct {
	*world
	stop    context.CancelFunc
	clients sync.WaitGroup

	submitting    sync.RWMutex // a restore locks it to pause the submitters
	finishedCount int          // this many jobs at the start of jobs are known to have finished

	lastWithArtifacts atomic.Pointer[pb.Job]

	streams []streamResult // read only after the clients have ended

	mu       sync.Mutex
	jobs     []uint64 // the jobs whose submits were acknowledged
	calls    map[uint64][]call
	followed map[uint64]followResult
	files    map[uint64]*jobFiles // nil for a job without files
}

// followResult is a job's result as its submitter saw it.
type followResult struct {
	job         *pb.Job
	logComplete bool
	warned      bool   // the client was warned that the log is incomplete
	logEnd      string // the end of the log, for failure messages
}

func (w *world) startLoad() *load {
	running, stop := context.WithCancel(w.t.Context())
	l := &load{world: w, stop: stop, calls: map[uint64][]call{}, followed: map[uint64]followResult{}, files: map[uint64]*jobFiles{}}
	for i := range countSubmitters() {
		cl, r := w.dial(testTimeout, w.Addresses()...), rand.New(rand.NewPCG(*seed, uint64(1+i)))
		l.clients.Go(func() {
			for running.Err() == nil && !w.shouldAbort() {
				l.runBuild(cl, r, i < 2)
			}
		})
	}
	// Also read through each single node, so that reads reach a node that is cut off.
	for _, a := range w.Addresses() {
		cl := w.dial(time.Second, a)
		l.clients.Go(func() {
			for i, tick := 0, time.Tick(100*time.Millisecond); running.Err() == nil; <-tick {
				i++
				l.readRecentJob(running, cl, i%countSubmitters())
			}
		})
	}
	l.startStreams(running)
	w.t.Cleanup(l.stopAndWait)
	if hasGateways() {
		l.startGateways(running)
	}
	return l
}

// countSubmitters returns the number of clients that submit jobs. A run across sites has fewer,
// because its larger cluster needs the CPUs.
func countSubmitters() int {
	if isAcrossSites() {
		return 4
	}
	return 6
}

func (l *load) stopAndWait() {
	l.stop()
	l.clients.Wait()
}

func (l *load) recordCall(job uint64, c call) {
	c.returned = time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.calls[job] = append(l.calls[job], c)
	if c.op == submitted {
		l.jobs = append(l.jobs, job)
	}
}

func (l *load) submitRequest(seconds float64, key string) *pb.SubmitRequest {
	argv := []string{"sh", "-c", script, "build", l.Dir + "/account", fmt.Sprint(logLines), fmt.Sprintf("%.2f", seconds), key}
	spec := &pb.JobSpec{Kind: &pb.JobSpec_Command{Command: &pb.CommandJob{Argv: argv}}}
	if key != "" {
		spec.Concurrency = &pb.Concurrency{Key: key, Most: 1}
	}
	return &pb.SubmitRequest{Pool: "p", Client: "ci", Spec: spec}
}

func (l *load) submit(cl *client.Client, seconds float64, key string) (job uint64, ok bool) {
	return l.sendSubmit(cl, l.submitRequest(seconds, key))
}

func (l *load) sendSubmit(cl *client.Client, req *pb.SubmitRequest) (job uint64, ok bool) {
	called := time.Now()
	r, err := cl.Submit(l.t.Context(), req)
	if err != nil {
		l.fail("a submit failed: %v", err)
		return 0, false
	}
	l.recordCall(r.Job, call{op: submitted, called: called})
	return r.Job, true
}

// timeSubmit returns how long a submit takes right now.
func (l *load) timeSubmit() time.Duration {
	begun := time.Now()
	l.submit(l.AdminClient, 0, "")
	return time.Since(begun)
}

// runBuild submits a job, cancels it one time in six, and follows it until it finishes.
func (l *load) runBuild(cl *client.Client, r *rand.Rand, keyed bool) {
	l.submitting.RLock()
	defer l.submitting.RUnlock()
	key := ""
	if keyed {
		key = "deploy"
	}
	req := l.submitRequest(4*r.Float64(), key)
	files, err := l.addFiles(cl, req, r)
	if err != nil {
		l.fail("an upload failed: %v", err)
		return
	}
	if !isShortRun() && r.IntN(3) == 0 {
		addCache(req)
	}
	id, ok := l.sendSubmit(cl, req)
	if !ok {
		return
	}
	l.mu.Lock()
	l.files[id] = files
	l.mu.Unlock()
	if r.IntN(6) == 0 {
		l.cancel(cl, id)
	}
	l.follow(cl, id)
}

func (l *load) follow(cl *client.Client, id uint64) {
	ctx, cancel := context.WithTimeout(l.t.Context(), 2*testTimeout)
	defer cancel()
	logs, called := follower{}, time.Now()
	j, err := cl.Follow(ctx, &pb.WatchRequest{Id: id}, logs)
	if err != nil {
		l.fail("follow job %d: %v", id, err)
		return
	}
	l.recordCall(id, call{op: read, called: called, saw: stateOf(j)})
	l.mu.Lock()
	defer l.mu.Unlock()
	last := lastAttempt(j)
	log := logs[last.GetNumber()]
	l.followed[id] = followResult{j, isExpectedLog(log, id, last.GetWorker()),
		strings.HasSuffix(log, incompleteMarker), strings.Clone(log[max(0, len(log)-300):])}
	if j.Artifacts != nil {
		l.lastWithArtifacts.Store(j)
	}
}

func lastAttempt(j *pb.Job) *pb.Attempt {
	if len(j.Attempts) == 0 {
		return nil
	}
	return j.Attempts[len(j.Attempts)-1]
}

func (l *load) cancel(cl *client.Client, id uint64) {
	called := time.Now()
	switch _, err := cl.Jobs().Cancel(l.t.Context(), &pb.CancelRequest{Id: id}); {
	case err == nil:
		l.recordCall(id, call{op: cancelled, called: called})
	case client.Reason(err) == reason.Refused:
		// The refusal may mean that an earlier try cancelled the job, and that its response was
		// lost.
		l.recordCall(id, call{op: maybeCancelled, called: called})
		l.recordCall(id, call{op: tooLateToCancel, called: called})
	default:
		l.fail("cancel job %d: %v", id, err)
	}
}

// readRecentJob reads one of the newest jobs.
func (l *load) readRecentJob(ctx context.Context, cl *client.Client, age int) {
	l.mu.Lock()
	jobs := l.jobs
	l.mu.Unlock()
	if age >= len(jobs) {
		return
	}
	id, called := jobs[len(jobs)-1-age], time.Now()
	if j, err := cl.Jobs().GetJob(ctx, &pb.GetJobRequest{Id: id}); err == nil || isUnknownJob(err) {
		l.recordCall(id, call{op: read, called: called, saw: stateOf(j)})
	}
}

const incompleteMarker = "(incomplete)"

// follower collects a job's logs, by attempt number.
type follower map[uint32]string

func (follower) Event(*pb.JobEvent) error { return nil }

func (f follower) Log(d *pb.LogData) error {
	const warningStart = "(start of a warning)"
	// After a late result, the rest of the log follows the warning.
	if len(d.Data) > 0 && strings.HasSuffix(f[d.Attempt], incompleteMarker) {
		f[d.Attempt], _, _ = strings.Cut(f[d.Attempt], warningStart)
	}
	f[d.Attempt] += string(d.Data)
	if d.IncompleteWhy != "" {
		f[d.Attempt] += warningStart + d.IncompleteWhy + incompleteMarker
	}
	return nil
}

// isUnknownJob reports whether err means that the cluster never had the job, or no longer has it.
func isUnknownJob(err error) bool {
	return client.Reason(err) == reason.NotFound || client.Reason(err) == reason.Expired
}
