package gateway

import (
	"context"
	"errors"
	"sync"

	"github.com/weirbuild/weir/cli/internal/ocluster/schema"
	"github.com/weirbuild/weir/cli/internal/ocluster/vat"
)

// ticket represents a job from the moment it is submitted.
type ticket struct {
	session *session
	account *account

	mu          sync.Mutex
	request     *jobRequest
	build       *build
	isCancelled bool
}

// Released implements vat.Object.
func (o *ticket) Released() {
	o.currentBuild().release(context.Cause(o.session.conn.Context()))
	o.account.release()
}

// Call implements vat.Object.
func (o *ticket) Call(c *vat.Call) vat.Work {
	switch {
	case c.Interface != schema.Ticket:
	case c.Method == schema.TicketJob:
		return o.waitForAssignment
	case c.Method == schema.TicketCancel:
		return o.cancelBuild
	}
	return vat.NoMethod(c)
}

func (o *ticket) currentBuild() *build {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.build
}

// waitForAssignment waits until a worker has the job.
func (o *ticket) waitForAssignment(ctx context.Context) (vat.Payload, error) {
	for {
		b := o.currentBuild()
		err := b.awaitStart(ctx)
		if err == nil {
			b.retain()
			o.session.gateway.startedBuilds.Add(1)
			return objectPayload(&job{session: o.session, build: b, log: newLog(b)}), nil
		}
		if errors.Is(err, errJobGone) {
			err = o.replaceBuild(ctx, b)
		}
		if err != nil {
			return vat.Payload{}, o.session.handleClusterError(err)
		}
	}
}

// replaceBuild submits the ticket's job again, unless another call has already done so.
func (o *ticket) replaceBuild(ctx context.Context, gone *build) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.isCancelled {
		return errors.New(cancelledByClient)
	}
	if o.build != gone {
		return nil
	}
	b, err := o.account.submitOrResume(ctx, o.request)
	if err != nil {
		return err
	}
	o.session.log.Info("submitted a waiting job again after an outage", "job", b.id, "earlier", gone.id)
	o.build = b
	gone.markGone()
	gone.release(nil)
	return nil
}

func (o *ticket) cancelBuild(ctx context.Context) (vat.Payload, error) {
	o.mu.Lock()
	o.isCancelled = true
	o.mu.Unlock()
	return cancelWork(o.session, o.currentBuild())(ctx)
}
