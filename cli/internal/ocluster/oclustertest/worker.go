package oclustertest

import (
	"context"
	"strings"
	"sync"

	"github.com/weirbuild/weir/cli/internal/ocluster/capnp"
	"github.com/weirbuild/weir/cli/internal/ocluster/schema"
	"github.com/weirbuild/weir/cli/internal/ocluster/vat"
	"github.com/weirbuild/weir/internal/retry"
)

const firstLine = "started\n"

// WholeLog returns the log that a worker of this package writes for a spec.
func WholeLog(spec string) string {
	if strings.HasSuffix(spec, LongLogSuffix) {
		spec += longOutput()
	}
	return firstLine + spec + "\nJob succeeded\n"
}

// A build whose spec ends with LongLogSuffix prints LongLogBytes more when it ends.
const (
	LongLogSuffix = " with a long log"
	LongLogBytes  = 4 << 20
)

var longOutput = sync.OnceValue(func() string { return strings.Repeat("\nanother line...", LongLogBytes/16) })

// StartWorker makes the peer a worker. Like ocluster-worker, it asks for one job at a time until its
// slots are full. A job succeeds when build returns, unless it was cancelled.
func (p *Peer) StartWorker(name string, slots int, build func(ctx context.Context, spec string)) {
	p.running.Go(func() {
		for {
			_, service, err := p.connect()
			if err != nil {
				return
			}
			queue := service.Ask(schema.Registration, schema.Register, vat.Payload{
				Data: 1, Pointers: 2, Objects: []vat.Object{workerObject{}},
				Fill: func(b capnp.Builder) {
					b.SetText(0, name)
					b.SetCapability(1, 0)
					b.SetUint32(0, uint32(slots))
				},
			})
			p.popJobs(queue.Ref(0), slots, build)
			queue.Close()
			_ = retry.Sleep(p.ctx, reconnectDelay) // connect notices a Close
		}
	})
}

// popJobs runs jobs until the queue breaks.
func (p *Peer) popJobs(queue *vat.Ref, slots int, build func(context.Context, string)) {
	used := make(chan struct{}, slots)
	for {
		used <- struct{}{}
		ctx, cancel := context.WithCancel(p.ctx)
		j := &workerJob{cancel: cancel, ended: make(chan struct{})}
		pop := vat.Payload{Pointers: 1, Objects: []vat.Object{j}, Fill: func(b capnp.Builder) { b.SetCapability(0, 0) }}
		err := queue.Call(p.ctx, schema.Queue, schema.QueuePop, pop, func(r *vat.Results) {
			j.spec = r.Content.Struct().Pointer(0).Struct().Pointer(0).Struct().Pointer(0).Text()
		})
		if err != nil {
			cancel()
			return
		}
		p.running.Go(func() {
			build(ctx, j.spec)
			j.err = ctx.Err()
			close(j.ended)
			<-used
		})
	}
}

type workerObject struct{}

// Released implements vat.Object.
func (workerObject) Released() {}

// Call implements vat.Object.
func (workerObject) Call(c *vat.Call) vat.Work { return vat.NoMethod(c) }

type workerJob struct {
	cancel context.CancelFunc
	ended  chan struct{}

	// These are valid once ended is closed.
	spec string
	err  error
}

// Released implements vat.Object.
func (j *workerJob) Released() { j.cancel() }

// Call implements vat.Object.
func (j *workerJob) Call(c *vat.Call) vat.Work {
	method := c.Method
	offset := c.Params.Uint64(0)
	switch {
	case method == schema.JobCancel:
		j.cancel()
		return vat.Done(vat.Payload{}, nil)
	case method == schema.JobLog && offset == 0:
		return vat.Done(logPayload(firstLine, 0), nil)
	}
	return func(ctx context.Context) (vat.Payload, error) {
		select {
		case <-j.ended:
		case <-ctx.Done():
			return vat.Payload{}, ctx.Err()
		}
		if method == schema.JobLog {
			return logPayload(WholeLog(j.spec), offset), nil
		}
		return vat.Payload{Pointers: 1}, j.err
	}
}

func logPayload(log string, offset uint64) vat.Payload {
	const maxChunkBytes = 1 << 20
	log = log[:min(uint64(len(log)), offset+maxChunkBytes)]
	return vat.Payload{Data: 1, Pointers: 1, Fill: func(b capnp.Builder) {
		b.SetUint64(0, uint64(len(log)))
		b.SetBytes(0, []byte(log[offset:]))
	}}
}
