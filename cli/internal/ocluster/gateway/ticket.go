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
func (t *ticket) Released() {
	t.currentBuild().release(context.Cause(t.session.conn.Context()))
	t.account.release()
}

// Call implements vat.Object.
func (t *ticket) Call(c *vat.Call) vat.Work {
	switch {
	case c.Interface != schema.Ticket:
	case c.Method == schema.TicketJob:
		return t.waitForAssignment
	case c.Method == schema.TicketCancel:
		return t.cancelBuild
	}
	return vat.NoMethod(c)
}

func (t *ticket) currentBuild() *build {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.build
}

// waitForAssignment waits until a worker has the job.
func (t *ticket) waitForAssignment(ctx context.Context) (vat.Payload, error) {
	for {
		b := t.currentBuild()
		err := b.awaitStart(ctx)
		if err == nil {
			b.retain()
			t.session.gateway.startedBuilds.Add(1)
			return objectPayload(&job{session: t.session, build: b, log: newLog(b)}), nil
		}
		if errors.Is(err, errJobGone) {
			err = t.replaceBuild(ctx, b)
		}
		if err != nil {
			return vat.Payload{}, t.session.handleClusterError(err)
		}
	}
}

// replaceBuild submits the ticket's job again, unless another call has already done so.
func (t *ticket) replaceBuild(ctx context.Context, gone *build) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.isCancelled {
		return errors.New(cancelledByClient)
	}
	if t.build != gone {
		return nil
	}
	b, err := t.account.submitOrResume(ctx, t.request)
	if err != nil {
		return err
	}
	t.session.log.Info("submitted a waiting job again after an outage", "job", b.id, "earlier", gone.id)
	t.build = b
	gone.markGone()
	gone.release(nil)
	return nil
}

func (t *ticket) cancelBuild(ctx context.Context) (vat.Payload, error) {
	t.mu.Lock()
	t.isCancelled = true
	t.mu.Unlock()
	return cancelWork(t.session, t.currentBuild())(ctx)
}
