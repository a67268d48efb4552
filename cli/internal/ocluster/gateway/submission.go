package gateway

import (
	"context"
	"errors"
	"strings"

	"github.com/weirbuild/weir/cli/internal/ocluster/capnp"
	"github.com/weirbuild/weir/cli/internal/ocluster/identity"
	"github.com/weirbuild/weir/cli/internal/ocluster/schema"
	"github.com/weirbuild/weir/cli/internal/ocluster/vat"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/pb"
)

// submission implements OCluster's Submission interface for one client.
type submission struct {
	session *session
	account *account
}

// Released implements vat.Object.
func (s *submission) Released() { s.account.release() }

// Call implements vat.Object.
func (s *submission) Call(c *vat.Call) vat.Work {
	switch {
	case c.Interface == schema.Submission && c.Method == schema.Submit:
		d, err := decodeJobRequest(c.Params)
		if err != nil {
			return vat.Done(vat.Payload{}, err)
		}
		return func(ctx context.Context) (vat.Payload, error) { return s.submitForTicket(ctx, d) }
	case c.Interface == schema.Persistent && c.Method == schema.Save:
		return vat.Done(uriPayload(s.session.gateway.accountURI(s.account)), nil)
	}
	return vat.NoMethod(c)
}

func (s *submission) submitForTicket(ctx context.Context, d *jobRequest) (vat.Payload, error) {
	s.session.gateway.leaseTimes.addConn(s.session.conn, d.pool)
	b, err := s.account.submitOrResume(ctx, d)
	if err != nil {
		return vat.Payload{}, s.session.handleClusterError(err)
	}
	s.session.log.Debug("job submitted", "job", b.id, "pool", d.pool)
	return objectPayload(&ticket{session: s.session, account: s.account.retain(), request: d, build: b}), nil
}

// accountURI returns the capability for an account.
func (g *Gateway) accountURI(a *account) identity.URI {
	return identity.URI{Digest: g.Key.Digest(), Address: g.Advertise, ID: a.id}
}

// uriPayload returns the result of a save call.
func uriPayload(u identity.URI) vat.Payload {
	return vat.Payload{Pointers: 1, Fill: func(b capnp.Builder) { b.SetText(0, u.Reveal()) }}
}

// objectPayload returns a result that holds one object.
func objectPayload(o vat.Object) vat.Payload {
	return vat.Payload{Pointers: 1, Objects: []vat.Object{o}, Fill: func(b capnp.Builder) { b.SetCapability(0, 0) }}
}

const cancelledByClient = "cancelled by the client"

func cancelWork(s *session, b *build) vat.Work {
	return func(ctx context.Context) (vat.Payload, error) {
		return vat.Payload{}, s.handleClusterError(b.cancelJob(ctx, cancelledByClient))
	}
}

// failureError describes why a job finished without a result. OCluster's programs prefix it with
// "Failed: ".
func failureError(j *pb.Job) error {
	text := ui.Outcome(j.Outcome) + ui.Why(j.Outcome)
	if why, ok := strings.CutPrefix(text, "failed: "); ok {
		return errors.New(why)
	}
	if strings.HasPrefix(text, "failed") {
		text = "Build " + text
	}
	return errors.New(text)
}

// job represents a job that has been assigned to a worker.
type job struct {
	session *session
	build   *build
	log     *buildLog
}

// Released implements vat.Object.
func (jb *job) Released() {
	jb.session.gateway.startedBuilds.Add(-1)
	jb.log.close()
	jb.build.release(context.Cause(jb.session.conn.Context()))
}

// Call implements vat.Object.
func (jb *job) Call(c *vat.Call) vat.Work {
	switch {
	case c.Interface != schema.Job:
	case c.Method == schema.JobLog:
		jb.build.hasLogReader.Store(true)
		start := int64(c.Params.Uint64(0))
		return func(ctx context.Context) (vat.Payload, error) { return jb.readLog(ctx, start) }
	case c.Method == schema.JobResult:
		return jb.waitForResult
	case c.Method == schema.JobCancel:
		return cancelWork(jb.session, jb.build)
	}
	return vat.NoMethod(c)
}

func (jb *job) readLog(ctx context.Context, start int64) (vat.Payload, error) {
	data, next, err := jb.log.read(ctx, start)
	if err != nil {
		return vat.Payload{}, jb.session.handleClusterError(err)
	}
	return vat.Payload{Data: 1, Pointers: 1, Fill: func(b capnp.Builder) {
		b.SetUint64(0, uint64(next))
		b.SetBytes(0, data)
	}}, nil
}

func (jb *job) waitForResult(ctx context.Context) (vat.Payload, error) {
	j, err := jb.build.waitUntil(ctx, func(*pb.Job) bool { return false })
	if err != nil {
		return vat.Payload{}, jb.session.handleClusterError(err)
	}
	if j.Outcome.GetKind() != pb.OutcomeKind_OUTCOME_SUCCEEDED {
		return vat.Payload{}, failureError(j)
	}
	if err := jb.build.awaitWholeLog(ctx, latestAttempt(j)); err != nil {
		return vat.Payload{}, jb.session.handleClusterError(err)
	}
	output := ""
	if !jb.build.hideOutput {
		if output, err = jb.build.account.client.Output(ctx, j); err != nil {
			return vat.Payload{}, jb.session.handleClusterError(err)
		}
	}
	return vat.Payload{Pointers: 1, Fill: func(b capnp.Builder) { b.SetText(0, output) }}, nil
}
