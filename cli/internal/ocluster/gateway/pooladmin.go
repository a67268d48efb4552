package gateway

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/ocluster/capnp"
	"github.com/weirbuild/weir/cli/internal/ocluster/schema"
	"github.com/weirbuild/weir/cli/internal/ocluster/vat"
	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// poolAdmin manages one pool.
type poolAdmin struct {
	session *session
	account *account
	pool    string
}

// Released implements vat.Object.
func (a *poolAdmin) Released() { a.account.release() }

// Call implements vat.Object. It serves the methods of OCluster's PoolAdmin interface with calls to the
// cluster's admin service.
func (a *poolAdmin) Call(c *vat.Call) vat.Work {
	if c.Interface != schema.PoolAdmin {
		return vat.NoMethod(c)
	}
	name := c.Params.Pointer(0).Text() // the name of a worker or a client, depending on the method
	api := a.account.client.Admin()
	work := func(do func(ctx context.Context) error) vat.Work {
		return a.session.withClusterErrors(func(ctx context.Context) (vat.Payload, error) { return vat.Payload{}, do(ctx) })
	}
	switch c.Method {
	case schema.PoolShow:
		return a.session.withClusterErrors(a.showPool)
	case schema.PoolWorkers:
		return a.session.withClusterErrors(a.listWorkers)
	case schema.PoolSetActive:
		active := c.Params.Bit(0)
		create := c.Params.Bit(1)
		return work(func(ctx context.Context) error { return a.setActive(ctx, name, active, create) })
	case schema.PoolSetRate:
		rate := math.Float64frombits(c.Params.Uint64(0))
		if !(rate > 0) { // the cluster would take 0 to mean the default rate
			return vat.Done(vat.Payload{}, fmt.Errorf("rate %v: want a number above 0", rate))
		}
		return work(func(ctx context.Context) error {
			_, err := api.SetAllowance(ctx, &pb.SetAllowanceRequest{Client: name, Pool: a.pool, Rate: &rate})
			return err
		})
	case schema.PoolForget:
		return work(func(ctx context.Context) error {
			_, err := api.ForgetWorker(ctx, &pb.ForgetWorkerRequest{Pool: a.pool, Name: name})
			return err
		})
	case schema.PoolUpdate, schema.PoolDrain:
		do := a.drainWorker
		p := &progress{to: c.Capability(c.Params.Pointer(1))}
		if c.Method == schema.PoolUpdate {
			do = a.updateWorker
		}
		return work(func(ctx context.Context) error {
			defer p.to.Release()
			return do(ctx, name, p)
		})
	}
	return vat.NoMethod(c)
}

func (a *poolAdmin) showPool(ctx context.Context) (vat.Payload, error) {
	view, err := a.account.client.Admin().ShowPool(ctx, &pb.ShowPoolRequest{Name: a.pool})
	if err != nil {
		return vat.Payload{}, err
	}
	var text strings.Builder
	err = a.session.gateway.Show(&text, view)
	return vat.Payload{Pointers: 1, Fill: func(b capnp.Builder) { b.SetText(0, text.String()) }}, err
}

func (a *poolAdmin) listWorkers(ctx context.Context) (vat.Payload, error) {
	list, err := a.account.client.Admin().ListWorkers(ctx, &pb.ListWorkersRequest{Pool: a.pool})
	return vat.Payload{Pointers: 1, Fill: func(b capnp.Builder) {
		for i, w := range b.Structs(0, len(list.Workers), 1, 1) {
			w.SetText(0, list.Workers[i].Name)
			w.SetBit(0, list.Workers[i].Pause == nil)
			w.SetBit(1, list.Workers[i].Connected)
		}
	}}, err
}

func (a *poolAdmin) setActive(ctx context.Context, name string, active, create bool) error {
	_, err := a.account.client.Admin().PauseWorkers(ctx, &pb.PauseWorkersRequest{
		Pool:   a.pool,
		Names:  []string{name},
		Resume: active,
		Create: create,
		Reason: "paused with ocluster-admin",
	})
	return err
}

func (a *poolAdmin) findWorker(ctx context.Context, name string) (*pb.Worker, error) {
	list, err := a.account.client.Admin().ListWorkers(ctx, &pb.ListWorkersRequest{Pool: a.pool})
	for _, w := range list.GetWorkers() {
		if w.Name == name {
			return w, nil
		}
	}
	if err == nil {
		err = fmt.Errorf("pool %s has no worker %q", a.pool, name)
	}
	return nil, err
}

// drainWorker pauses a worker and waits for its jobs to finish.
func (a *poolAdmin) drainWorker(ctx context.Context, name string, p *progress) error {
	if err := a.setActive(ctx, name, false, false); err != nil {
		return err
	}
	return a.pollWorker(ctx, name, func(w *pb.Worker) (bool, error) {
		p.reportLine(ctx, fmt.Sprintf("Running jobs: %d", w.Running))
		return w.Running == 0, nil
	})
}

// restartTimeout is how long a drained worker may take to reconnect.
const restartTimeout = 10 * time.Minute

// updateWorker tells a worker to drain, install its next release and restart. It returns once the worker is
// connected with another boot id, which shows that a new process runs.
func (a *poolAdmin) updateWorker(ctx context.Context, name string, p *progress) error {
	old, err := a.findWorker(ctx, name)
	if err != nil {
		return err
	}
	if !old.Connected {
		return fmt.Errorf("worker %s is not connected", name)
	}
	api := a.account.client.Admin()
	told := time.Time{}
	restarting := time.Time{}
	return a.pollWorker(ctx, name, func(w *pb.Worker) (bool, error) {
		same := w.Connected && w.BootId == old.BootId
		if same && w.State != statename.WorkerDraining && time.Since(told) > 2*time.Second {
			// repeat the request, because a new leader does not know about it
			told = time.Now()
			_, err := api.UpdateWorker(ctx, &pb.UpdateWorkerRequest{Pool: a.pool, Name: name, BootId: old.BootId})
			if err != nil && client.Reason(err) != reason.NotFound { // the worker may just have disconnected
				return false, err
			}
		}
		switch {
		case same && w.Running > 0:
			p.reportLine(ctx, fmt.Sprintf("Running jobs: %d", w.Running))
			return false, nil
		case w.Connected && !same && w.UpdateError != "":
			return false, errors.New(w.UpdateError)
		case w.Connected && !same:
			return true, nil
		case restarting.IsZero():
			restarting = time.Now()
		case time.Since(restarting) > restartTimeout:
			return false, fmt.Errorf("worker %s has not come back within %v", name, restartTimeout)
		}
		p.reportLine(ctx, "Restarting")
		return false, nil
	})
}

// pollWorker fetches a worker's state until over returns true or an error.
func (a *poolAdmin) pollWorker(ctx context.Context, name string, over func(*pb.Worker) (bool, error)) error {
	tick := time.Tick(500 * time.Millisecond)
	for {
		w, err := a.findWorker(ctx, name)
		if err != nil {
			return err
		}
		if done, err := over(w); done || err != nil {
			return err
		}
		select {
		case <-tick:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// reportTimeout is how long the caller may take to acknowledge a progress line.
const reportTimeout = 10 * time.Second

// progress sends progress lines to the caller, skipping repeats.
type progress struct {
	to   *vat.Ref // nil: the caller wants no reports
	last string
}

func (p *progress) reportLine(ctx context.Context, line string) {
	if p.to == nil || p.last == line {
		return
	}
	p.last = line
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	// A failed report must not stop the operation.
	_ = p.to.Call(ctx, schema.Progress, schema.ProgressReport, vat.Payload{
		Pointers: 1,
		Fill:     func(b capnp.Builder) { b.SetText(0, line) },
	}, nil)
}
