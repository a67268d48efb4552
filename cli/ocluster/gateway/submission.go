package gateway

import (
	"context"
	"errors"
	"strings"

	"github.com/weirbuild/weir/cli/ocluster/capnp"
	"github.com/weirbuild/weir/cli/ocluster/identity"
	"github.com/weirbuild/weir/cli/ocluster/schema"
	"github.com/weirbuild/weir/cli/ocluster/vat"
	"github.com/weirbuild/weir/cli/ui"
	"github.com/weirbuild/weir/proto/pb"
)

// submission takes the jobs of one client.
type submission struct {
	session *session
	account *account
}

// Released implements vat.Object.
func (o *submission) Released() { o.account.release() }

// Call implements vat.Object.
func (o *submission) Call(c *vat.Call) vat.Work {
	switch {
	case c.Interface == schema.Submission && c.Method == schema.Submit:
		d, err := describe(c.Params)
		if err != nil {
			return vat.Done(vat.Payload{}, err)
		}
		return func(ctx context.Context) (vat.Payload, error) { return o.submit(ctx, d) }
	case c.Interface == schema.Persistent && c.Method == schema.Save:
		return vat.Done(savedAs(o.session.gateway.uri(o.account)), nil)
	}
	return vat.NoMethod(c)
}

func (o *submission) submit(ctx context.Context, d *described) (vat.Payload, error) {
	b, err := o.account.submit(ctx, d)
	if err != nil {
		return vat.Payload{}, o.session.fail(err)
	}
	o.session.log.Debug("job submitted", "job", b.id, "pool", d.pool)
	return object(&ticket{o.session, b}), nil
}

// uri is the capability for an account.
func (g *Gateway) uri(a *account) identity.URI {
	return identity.URI{Digest: g.Key.Digest(), Address: g.Advertise, ID: a.id}
}

// savedAs is the answer to a save.
func savedAs(u identity.URI) vat.Payload {
	return vat.Payload{Pointers: 1, Fill: func(b capnp.Builder) { b.SetText(0, u.Reveal()) }}
}

// object is an answer that holds one object.
func object(o vat.Object) vat.Payload {
	return vat.Payload{Pointers: 1, Objects: []vat.Object{o}, Fill: func(b capnp.Builder) { b.SetCapability(0, 0) }}
}

// ticket stands for a job from its submit on.
type ticket struct {
	session *session
	build   *build
}

// Released implements vat.Object.
func (o *ticket) Released() { o.build.release(context.Cause(o.session.conn.Context())) }

// Call implements vat.Object.
func (o *ticket) Call(c *vat.Call) vat.Work {
	switch {
	case c.Interface != schema.Ticket:
	case c.Method == schema.TicketJob:
		return o.job
	case c.Method == schema.TicketCancel:
		return cancelling(o.session, o.build)
	}
	return vat.NoMethod(c)
}

// job waits until a worker has the job.
func (o *ticket) job(ctx context.Context) (vat.Payload, error) {
	j, err := o.build.await(ctx, func(j *pb.Job) bool { return len(j.Attempts) > 0 })
	if err != nil {
		return vat.Payload{}, o.session.fail(err)
	}
	if len(j.Attempts) == 0 {
		return vat.Payload{}, ended(j)
	}
	o.build.use()
	return object(&job{session: o.session, build: o.build, log: newLog(o.build)}), nil
}

func cancelling(s *session, b *build) vat.Work {
	return func(ctx context.Context) (vat.Payload, error) {
		return vat.Payload{}, s.fail(b.cancel(ctx, "cancelled by the client"))
	}
}

// ended says how a job ended without a result. OCluster's programs put "Failed: " before it.
func ended(j *pb.Job) error {
	text := ui.Outcome(j.Outcome) + ui.Why(j.Outcome)
	if why, ok := strings.CutPrefix(text, "failed: "); ok {
		return errors.New(why)
	}
	if strings.HasPrefix(text, "failed") {
		text = "Build " + text
	}
	return errors.New(text)
}

// job stands for a job that a worker has, or has had.
type job struct {
	session *session
	build   *build
	log     *buildLog
}

// Released implements vat.Object.
func (o *job) Released() {
	o.log.close()
	o.build.release(context.Cause(o.session.conn.Context()))
}

// Call implements vat.Object.
func (o *job) Call(c *vat.Call) vat.Work {
	switch {
	case c.Interface != schema.Job:
	case c.Method == schema.JobLog:
		start := int64(c.Params.Uint64(0))
		return func(ctx context.Context) (vat.Payload, error) { return o.read(ctx, start) }
	case c.Method == schema.JobResult:
		return o.result
	case c.Method == schema.JobCancel:
		return cancelling(o.session, o.build)
	}
	return vat.NoMethod(c)
}

func (o *job) read(ctx context.Context, start int64) (vat.Payload, error) {
	data, next, err := o.log.read(ctx, start)
	if err != nil {
		return vat.Payload{}, o.session.fail(err)
	}
	return vat.Payload{Data: 1, Pointers: 1, Fill: func(b capnp.Builder) {
		b.SetUint64(0, uint64(next))
		b.SetBytes(0, data)
	}}, nil
}

func (o *job) result(ctx context.Context) (vat.Payload, error) {
	j, err := o.build.await(ctx, func(*pb.Job) bool { return false })
	if err != nil {
		return vat.Payload{}, o.session.fail(err)
	}
	if j.Outcome.GetKind() != pb.OutcomeKind_OUTCOME_SUCCEEDED {
		return vat.Payload{}, ended(j)
	}
	output := ""
	if !o.build.silent {
		if output, err = o.build.account.client.Output(ctx, j); err != nil {
			return vat.Payload{}, o.session.fail(err)
		}
	}
	return vat.Payload{Pointers: 1, Fill: func(b capnp.Builder) { b.SetText(0, output) }}, nil
}
