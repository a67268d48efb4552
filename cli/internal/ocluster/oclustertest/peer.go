// Package oclustertest has the surroundings of a gateway for tests: a client and a worker that make the
// calls of OCluster's programs, a link that can fall silent, and HAProxy. Only tests import it.
package oclustertest

import (
	"context"
	"crypto/tls"
	"sync"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/ocluster/capnp"
	"github.com/weirbuild/weir/cli/internal/ocluster/gateway"
	"github.com/weirbuild/weir/cli/internal/ocluster/schema"
	"github.com/weirbuild/weir/cli/internal/ocluster/vat"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
)

const reconnectDelay = 200 * time.Millisecond

// Peer keeps one connection to a gateway, and reconnects when that breaks.
type Peer struct {
	// Close ends the connection and all calls, as does the end of the test.
	Close func()

	address, id string
	ctx         context.Context
	running     sync.WaitGroup
	withOutput  sync.Map // the set of specs whose logs have begun

	mu      sync.Mutex
	conn    *vat.Conn
	service *vat.Ref
}

// NewPeer returns a peer that uses the capability of weir in a file.
func NewPeer(t testing.TB, address, capFile string) *Peer {
	card, err := capability.Load(capFile)
	testenv.Must(t, err)
	ctx, stop := context.WithCancel(context.Background())
	p := &Peer{address: address, id: gateway.ObjectID(card), ctx: ctx}
	p.Close = func() {
		stop()
		p.running.Wait()
	}
	t.Cleanup(p.Close)
	return p
}

// connect returns the capability's object on a working connection. It fails only after Close.
func (p *Peer) connect() (*vat.Conn, *vat.Ref, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for p.ctx.Err() == nil && (p.conn == nil || p.conn.Context().Err() != nil) {
		dialer := tls.Dialer{Config: &tls.Config{InsecureSkipVerify: true}} // the test has started the gateway
		socket, err := dialer.DialContext(p.ctx, "tcp", p.address)
		if err != nil {
			_ = retry.Sleep(p.ctx, reconnectDelay) // the loop notices a Close
			continue
		}
		conn := vat.New(socket, nil)
		p.running.Go(func() { _ = conn.Run(p.ctx) }) // the calls get the error
		p.conn = conn
		p.service = conn.Bootstrap(p.id).Ref()
	}
	return p.conn, p.service, p.ctx.Err()
}

// Result is what a client has learned about a build.
type Result struct {
	HasStarted bool
	Log        string
	Err        error
}

// Build is an OBuilder job of OCluster.
type Build struct {
	Pool, Spec, Hint string
	Repository       string // may be empty
	Commits          []string
	Cancel           <-chan struct{} // cancels the build's ticket when it is closed; may be nil
}

// StartBuild is Submit for a build without a repository.
func (p *Peer) StartBuild(pool, spec string) <-chan Result {
	return p.Submit(Build{Pool: pool, Spec: spec, Hint: "hint"})
}

// Submit runs a build as OCurrent's plugin does: it submits the build again if the connection breaks
// before the build has started.
func (p *Peer) Submit(build Build) <-chan Result {
	done := make(chan Result, 1)
	p.running.Go(func() {
		for {
			conn, service, err := p.connect()
			if err != nil {
				done <- Result{Err: err}
				return
			}
			if r := p.runBuild(p.ctx, service, build); r.HasStarted || conn.Context().Err() == nil {
				done <- r
				return
			}
		}
	})
	return done
}

// HasOutput reports whether the client has begun to receive the log of a spec.
func (p *Peer) HasOutput(spec string) bool {
	_, ok := p.withOutput.Load(spec)
	return ok
}

func (p *Peer) runBuild(ctx context.Context, service *vat.Ref, build Build) (r Result) {
	ticket := service.Ask(schema.Submission, schema.Submit, vat.Payload{Data: 1, Pointers: 2, Fill: func(b capnp.Builder) {
		b.SetText(0, build.Pool)
		description := b.Struct(1, 1, 5)
		description.SetUint16(0, schema.ActionObuilder)
		description.Struct(0, 0, 1).SetText(0, build.Spec)
		description.SetText(1, build.Hint)
		description.SetText(2, build.Repository)
		description.SetTexts(3, build.Commits)
	}})
	defer ticket.Close()
	defer cancelOnRequest(ctx, ticket.Ref(0), build.Cancel)()
	job := ticket.Ref(0).Ask(schema.Ticket, schema.TicketJob, vat.Payload{})
	defer job.Close()
	if _, err := job.Wait(ctx); err != nil {
		return Result{Err: err}
	}
	r.HasStarted = true
	result := job.Ref(0).Ask(schema.Job, schema.JobResult, vat.Payload{})
	defer result.Close()
	for size := -1; size < len(r.Log) && r.Err == nil; {
		size = len(r.Log)
		offset := uint64(size)
		from := vat.Payload{Data: 1, Fill: func(b capnp.Builder) { b.SetUint64(0, offset) }}
		r.Err = job.Ref(0).Call(ctx, schema.Job, schema.JobLog, from, func(got *vat.Results) {
			r.Log += string(got.Content.Struct().Pointer(0).Bytes())
		})
		p.withOutput.Store(build.Spec, nil)
	}
	if r.Err == nil {
		_, r.Err = result.Wait(ctx)
	}
	return r
}

// cancelOnRequest cancels a ticket if requested is closed before stop is called.
func cancelOnRequest(ctx context.Context, ticket *vat.Ref, requested <-chan struct{}) (stop func()) {
	ended := make(chan struct{})
	var watching sync.WaitGroup
	watching.Go(func() {
		select {
		case <-requested:
			_ = ticket.Call(ctx, schema.Ticket, schema.TicketCancel, vat.Payload{}, func(*vat.Results) {}) // the build may have ended
		case <-ended:
		}
	})
	return func() {
		close(ended)
		watching.Wait()
	}
}
