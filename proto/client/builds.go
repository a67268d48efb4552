package client

import (
	"context"
	"fmt"
	"math"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/semaphore"
	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// DefaultInPipe is the default of BuildsOptions.InPipe.
const DefaultInPipe = 200

// cancelTimeout is how long Run tries to cancel a build after its caller has given up.
const cancelTimeout = 10 * time.Second

// BuildsOptions configure Builds. The zero value is ready to use.
type BuildsOptions struct {
	// InPipe limits how many submitted jobs wait for their first worker, counted for each
	// pool and separately for urgent jobs. Further jobs wait in this program, where they
	// cost the cluster nothing. Running jobs do not count. 0: DefaultInPipe.
	InPipe int64
	// RetryFor is how long Run retries each time the cluster stops answering. After that, Run
	// returns an error, and its job may still be running. 0: retry until Run's context ends.
	RetryFor time.Duration
	// Registerer, if not nil, is where the weir_client_builds_... metrics are registered.
	Registerer prometheus.Registerer
}

// Builds runs builds for a program that runs many at a time, such as a CI service. It is safe for
// concurrent use.
type Builds struct {
	client  *Client
	inPipe  int64
	metrics *buildMetrics

	mu    sync.Mutex
	pipes map[limitKey]*semaphore.Weighted
}

// limitKey identifies the jobs that share one InPipe limit.
type limitKey struct {
	pool   string
	urgent bool
}

// NewBuilds returns Builds that use the client.
func NewBuilds(c *Client, o BuildsOptions) *Builds {
	if o.InPipe <= 0 {
		o.InPipe = DefaultInPipe
	}
	retryFor := o.RetryFor
	if retryFor <= 0 {
		retryFor = math.MaxInt64
	}
	return &Builds{
		client:  c.RetryFor(retryFor),
		inPipe:  o.InPipe,
		metrics: newBuildMetrics(o.Registerer),
		pipes:   map[limitKey]*semaphore.Weighted{},
	}
}

// Run submits a build, follows it to its end and returns the finished job. It first waits until
// InPipe allows another job. Even if Run retries, it creates only one job, and the Follower gets
// every change and every byte of the log once. A failed build is not an error.
//
// If ctx ends first, Run asks the cluster to cancel the job and returns ctx's cause.
//
// Run does not change the request, which can be used for more builds. If the request has a request
// key, Run finds the job of an earlier Run of the same build. If Run cannot find out within an hour
// whether a submit created a job, it fails with reason.TooOld, because a retry could create a
// second job.
func (b *Builds) Run(ctx context.Context, req *pb.SubmitRequest, to Follower) (*pb.Job, error) {
	p := limitKey{req.Pool, req.Spec.GetUrgent()}
	room := b.semaphoreFor(p)
	waiting := b.metrics.waiting.WithLabelValues(p.metricLabels()...)
	waiting.Inc()
	err := room.Acquire(ctx, 1)
	waiting.Dec()
	if err != nil {
		return nil, fmt.Errorf("wait for room among the %d jobs in pool %s: %w", b.inPipe, req.Pool, context.Cause(ctx))
	}
	inPipe := b.metrics.inPipe.WithLabelValues(p.metricLabels()...)
	running := b.metrics.running.WithLabelValues(p.metricLabels()...)
	began := time.Now()
	inPipe.Inc()
	leave := sync.OnceFunc(func() {
		room.Release(1)
		inPipe.Dec()
		running.Inc()
	})
	defer running.Dec()
	defer leave()
	job, err := b.submitAndFollow(ctx, req, buildFollower{to, leave})
	b.metrics.recordOutcome(job, err, time.Since(began))
	return job, err
}

// buildFollower is a Follower that releases the build's place in the InPipe limit as soon as a
// worker has started the build.
type buildFollower struct {
	Follower
	leave func()
}

func (p buildFollower) Event(e *pb.JobEvent) error {
	if len(e.Job.GetAttempts()) > 0 {
		p.leave()
	}
	return p.Follower.Event(e)
}

func (b *Builds) semaphoreFor(p limitKey) *semaphore.Weighted {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.pipes[p] == nil {
		b.pipes[p] = semaphore.NewWeighted(b.inPipe)
	}
	return b.pipes[p]
}

func (b *Builds) submitAndFollow(ctx context.Context, req *pb.SubmitRequest, to Follower) (*pb.Job, error) {
	if req.Key == nil {
		req = proto.CloneOf(req)
	}
	reply, err := b.submitWithKey(ctx, req)
	if err != nil {
		if ctx.Err() == nil {
			return nil, err
		}
		// The job may exist. Submitting again with the same key returns its id, or creates the job,
		// so that it can be cancelled either way.
		return nil, b.cancelAbandonedJob(ctx, func(ctx context.Context) (uint64, error) {
			reply, err := b.client.Submit(ctx, req)
			return reply.GetJob(), err
		})
	}
	job, err := b.client.Follow(ctx, &pb.WatchRequest{Id: reply.Job}, to)
	if err != nil && ctx.Err() != nil {
		return nil, b.cancelAbandonedJob(ctx, func(context.Context) (uint64, error) { return reply.Job, nil })
	}
	return job, err
}

// submitWithKey submits a request, adding a request key if there is none. The cluster refuses keys older
// than an hour. If there was no leader for so long that no submit can have created a job,
// submitWithKey continues with a new key.
func (b *Builds) submitWithKey(ctx context.Context, req *pb.SubmitRequest) (*pb.SubmitReply, error) {
	if req.Key != nil {
		return b.client.Submit(ctx, req) // an earlier Run may have created its job
	}
	for {
		req.Key = NewRequestKey(time.Now())
		var before retryHistory
		reply, err := b.client.Jobs().Submit(ctx, req, &before)
		if Reason(err) != reason.TooOld || !before.failed || before.mayHaveChanged {
			return reply, err
		}
	}
}

// cancelAbandonedJob cancels the job that find returns, after ctx has ended. It returns ctx's
// cause.
func (b *Builds) cancelAbandonedJob(ctx context.Context, find func(context.Context) (uint64, error)) error {
	canceling, stop := context.WithTimeout(context.WithoutCancel(ctx), cancelTimeout)
	defer stop()
	id, err := find(canceling)
	if err == nil {
		_, err = b.client.Jobs().Cancel(canceling, &pb.CancelRequest{Id: id, Reason: "the program that submitted it gave up"})
	}
	if err != nil {
		return fmt.Errorf("%w; the job may still be running, as it could not be cancelled: %w", context.Cause(ctx), err)
	}
	return context.Cause(ctx)
}

func (p limitKey) metricLabels() []string {
	if p.urgent {
		return []string{p.pool, "true"}
	}
	return []string{p.pool, "false"}
}

type buildMetrics struct {
	waiting *prometheus.GaugeVec
	inPipe  *prometheus.GaugeVec
	running *prometheus.GaugeVec
	seconds *prometheus.HistogramVec
}

func newBuildMetrics(reg prometheus.Registerer) *buildMetrics {
	m := &buildMetrics{
		waiting: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "weir_client_builds_waiting",
			Help: "Builds that this program has not submitted yet because too many are in flight.",
		}, []string{"pool", "urgent"}),
		inPipe: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "weir_client_builds_in_pipe", Help: "Submitted builds that no worker has started yet."}, []string{"pool", "urgent"}),
		running: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "weir_client_builds_running", Help: "Unfinished builds that a worker has started."}, []string{"pool", "urgent"}),
		seconds: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "weir_client_build_seconds", Help: "Time from submitting a build until it finishes, by outcome.",
			Buckets: prometheus.ExponentialBuckets(0.1, 3, 12)}, []string{"outcome"}),
	}
	if reg != nil {
		reg.MustRegister(m.waiting, m.inPipe, m.running, m.seconds)
	}
	return m
}

// recordOutcome counts a build by its outcome, or as an error if its end is not known.
func (m *buildMetrics) recordOutcome(job *pb.Job, err error, took time.Duration) {
	outcome := "error"
	if err == nil {
		outcome = strings.ToLower(strings.TrimPrefix(job.GetOutcome().GetKind().String(), "OUTCOME_"))
	}
	m.seconds.WithLabelValues(outcome).Observe(took.Seconds())
}
