package gateway

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weirbuild/weir/internal/protocol/gatewayjob"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// A job lives as long as its client holds an object that refers to it. If the connection ends in a way that
// suggests that the client is still alive, the build becomes an orphan: it waits under its digest for
// orphanTimeout. A client that submits the same job in that time adopts the orphan. Otherwise the job is
// cancelled.

// build is a job that an OCluster client has submitted. Its holders are the ticket and job objects
// that refer to it. The job is cancelled when the last holder releases it.
type build struct {
	account    *account
	digest     digest // identifies the job by its client, pool, spec and secrets
	id         uint64
	pool       string
	claim      *pb.JobClaim // as it was submitted
	hideOutput bool         // the client does not get the job's output value

	unwatch      context.CancelFunc
	verdict      logVerdict // whether the log of a successful build is whole
	hasLogReader atomic.Bool

	mu          sync.Mutex
	job         *pb.Job
	err         error         // why the job can no longer be watched
	changed     chan struct{} // closed at the next change
	changedAt   time.Time
	isAnnounced bool // the client has been told that the job has started
	holders     int
	adopted     chan struct{}          // while the build has no client (an orphan): closed when the client reconnects
	output      map[uint32]outputState // by attempt; see lost.go
}

func (b *build) leaseTTL() time.Duration { return b.account.gateway.leaseTimes.leaseTTL(b.pool) }

// orphanTimeout is how long a job waits for its client after a network failure or a gateway restart.
func (b *build) orphanTimeout() time.Duration { return gatewayjob.Grace(b.leaseTTL()) }

// watchJob starts watching a submitted job. The caller is the build's first holder.
func (a *account) watchJob(id uint64, d *jobRequest, key digest, claim *pb.JobClaim) *build {
	g := a.gateway
	ctx, unwatch := context.WithCancel(g.ctx)
	push := d.spec.GetDocker()
	b := &build{
		account:    a.retain(),
		digest:     key,
		id:         id,
		pool:       d.pool,
		claim:      claim,
		verdict:    logVerdict{known: make(chan struct{})},
		hideOutput: push != nil && push.Push == "",
		unwatch:    unwatch,
		changed:    make(chan struct{}),
		holders:    1,
		output:     map[uint32]outputState{},
	}
	a.builds.Store(b, nil)
	g.work.Go(func() {
		defer a.release()
		defer a.builds.Delete(b)
		defer unwatch()
		err := a.client.Watch(ctx, &pb.WatchRequest{
			Id:                 id,
			CancelOnDisconnect: true,
			StateOnly:          true,
			AwayMs:             uint32(b.orphanTimeout().Milliseconds()),
		}, func(e *pb.JobEvent) error {
			return b.applyJobEvent(ctx, e.Job)
		})
		if err != nil && !errors.Is(err, errBuildLost) {
			b.setState(nil, err)
		}
		<-ctx.Done() // until the last holder releases the build
	})
	return b
}

func (b *build) setState(j *pb.Job, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if j != nil {
		b.job = j
	}
	b.err = cmp.Or(b.err, err)
	b.changedAt = time.Now()
	close(b.changed)
	b.changed = make(chan struct{})
}

// currentState returns the job, or nil before its first event, and a channel that is closed at the
// next change.
func (b *build) currentState() (*pb.Job, <-chan struct{}, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.job, b.changed, b.err
}

func (b *build) sinceLastChange() time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	return time.Since(b.changedAt)
}

func isFinished(j *pb.Job) bool { return j.GetState() == pb.JobState_JOB_STATE_SETTLED }

// waitUntil waits until the job satisfies wanted or has finished.
func (b *build) waitUntil(ctx context.Context, wanted func(*pb.Job) bool) (*pb.Job, error) {
	for {
		j, news, err := b.currentState()
		if j != nil && (isFinished(j) || wanted(j)) {
			return j, nil
		}
		if err != nil {
			return nil, err
		}
		select {
		case <-news:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

func (b *build) cancelJob(ctx context.Context, why string) error {
	_, err := b.account.client.Jobs().Cancel(ctx, &pb.CancelRequest{Id: b.id, Reason: why, Holder: b.claim.Holder})
	if client.Reason(err) == reason.Conflict { // the job now runs for another client
		b.markGone()
		return nil
	}
	return err
}

func (b *build) retain() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.holders++
}

// release drops one holder. lost is the error that ended the holder's connection, or nil if the
// connection is still open. A job without holders is cancelled: at once if the client released it
// or died, and after orphanTimeout if the client may reconnect.
func (b *build) release(lost error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.holders--
	if b.holders > 0 {
		return
	}
	g := b.account.gateway
	switch {
	case isFinished(b.job) && b.isAnnounced, errors.Is(b.err, errJobGone), g.ctx.Err() != nil:
		// if the gateway is stopping, the cluster itself waits for the client to return
		b.unwatch()
	case mayReconnect(lost):
		adopted := make(chan struct{})
		b.adopted = adopted
		g.addOrphan(b)
		g.work.Go(func() { g.awaitAdoption(b, adopted) })
	default:
		g.work.Go(func() { g.cancelAbandoned(b) })
	}
}

// awaitAdoption cancels a job whose client has disconnected, unless the client reconnects within
// orphanTimeout.
func (g *Gateway) awaitAdoption(b *build, adopted <-chan struct{}) {
	select {
	case <-time.After(b.orphanTimeout()):
		if g.takeOrphan(b) {
			g.cancelAbandoned(b)
		}
	case <-adopted:
	case <-g.ctx.Done():
	}
}

// cancelAbandoned cancels a job that has no holders.
func (g *Gateway) cancelAbandoned(b *build) {
	defer b.unwatch()
	ctx, cancel := context.WithTimeout(g.ctx, retryTimeout)
	defer cancel()
	err := b.cancelJob(ctx, "the client released the job, or disconnected")
	hasFinished := client.Reason(err) == reason.Refused
	if err != nil && !hasFinished && g.ctx.Err() == nil {
		g.log.Warn("could not cancel a job that its client has abandoned", "job", b.id, "error", err)
	}
}

// addOrphan keeps a job until its client reconnects.
func (g *Gateway) addOrphan(b *build) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.orphans[b.digest] = append(g.orphans[b.digest], b)
}

// takeOrphan removes a job from g.orphans and reports whether it was there.
func (g *Gateway) takeOrphan(b *build) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	i := slices.Index(g.orphans[b.digest], b)
	if i < 0 {
		return false
	}
	g.orphans[b.digest] = slices.Delete(g.orphans[b.digest], i, i+1)
	if len(g.orphans[b.digest]) == 0 {
		delete(g.orphans, b.digest)
	}
	return true
}

// adoptOrphan returns the job that a reconnected client had submitted before, or nil.
func (g *Gateway) adoptOrphan(of digest) *build {
	for {
		g.mu.Lock()
		var b *build
		if kept := g.orphans[of]; len(kept) > 0 {
			b = kept[0]
		}
		g.mu.Unlock()
		if b == nil {
			return nil
		}
		if !g.takeOrphan(b) {
			continue
		}
		b.mu.Lock()
		close(b.adopted)
		isUsable := b.err == nil && mayStillGiveResult(b.job)
		b.holders = 1
		b.mu.Unlock()
		if isUsable {
			return b
		}
		b.release(nil)
	}
}

// mayStillGiveResult reports whether a job has not finished, or its last attempt may have left a result.
func mayStillGiveResult(j *pb.Job) bool {
	if !isFinished(j) {
		return true
	}
	return len(j.Attempts) > 0 && mayHaveResult(j, latestAttempt(j))
}
