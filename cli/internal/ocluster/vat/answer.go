package vat

import (
	"context"
	"errors"
	"fmt"

	"github.com/weirbuild/weir/cli/internal/ocluster/capnp"
)

// This file handles the peer's calls. In Cap'n Proto RPC, the caller's side of a call is a question, and the
// callee's side is an answer. The peer sends Call (or Bootstrap, for its first object), and we send exactly
// one Return. The peer sends Finish when it no longer needs the results. Finish may come before the Return,
// and then cancels the call.
//
// The peer may call an object in the results of a call that has not returned yet. Such a pipelined call waits
// for that answer, and keeps it from being cancelled. A pin keeps a local object alive while a call or an
// answer uses it. The numbers in calls such as Uint32(0) are offsets in the structs of the protocol's
// rpc.capnp.

// answer is the state of an incoming call. It is kept until the call has returned and the peer has
// sent Finish.
type answer struct {
	id        uint32
	dependsOn *answer            // the answer that this call is pipelined on
	cancel    context.CancelFunc // cancels the call's work; nil if none is running
	finished  bool               // the peer no longer wants the results
	returned  bool

	err     error
	content capnp.Pointer    // the results, if they contain objects
	objects []*exportEntry   // the objects in the results
	waiting []*pipelinedCall // calls pipelined on this answer, in order
}

// pipelinedCall is a call on an object in the future results of another call.
type pipelinedCall struct {
	answer *answer
	path   []uint16 // the pointer fields that lead from the results to the object
	call   *Call
	size   int // bytes of the message, counted in Conn.pipelinedBytes
}

func (c *Conn) newAnswer(id uint32) (*answer, error) {
	if c.answers[id] != nil {
		return nil, fmt.Errorf("question id %d is still in use", id)
	}
	if len(c.answers) >= maxAnswers {
		return nil, fmt.Errorf("%d calls are open, which is the limit", len(c.answers))
	}
	c.used = true
	a := &answer{id: id}
	c.answers[id] = a
	return a, nil
}

func (c *Conn) handleBootstrap(s capnp.Struct) error {
	id := s.Pointer(0).Text()
	a, err := c.newAnswer(s.Uint32(0))
	if err != nil {
		return err
	}
	o, err := c.restore(id)
	if err != nil {
		c.sendReturn(a, Payload{}, err)
		return nil
	}
	h := c.pinObject(o)
	a.objects = []*exportEntry{h}
	a.returned = true
	w, r := newReturnMessage(a)
	payload := r.Struct(0, 0, 2)
	payload.SetCapability(0, 0)
	setCapTable(payload, []uint32{c.exportObject(h)})
	a.content = sentContent(w)
	c.send(w)
	return nil
}

func newReturnMessage(a *answer) (*capnp.Writer, capnp.Builder) {
	w, r := newMessage(tagReturn, 2, 1)
	r.SetUint32(0, a.id)
	r.SetBit(keepCapsBit, true)
	return w, r
}

// sentContent returns the content of a Return message with results.
func sentContent(w *capnp.Writer) capnp.Pointer {
	return w.Message().Root().Struct().Pointer(0).Struct().Pointer(0).Struct().Pointer(0)
}

func (c *Conn) handleCall(m *capnp.Message, s capnp.Struct) error {
	a, err := c.newAnswer(s.Uint32(0))
	if err != nil {
		return err
	}
	to, err := readTarget(s.Pointer(0).Struct())
	if err != nil {
		return err
	}
	params := s.Pointer(1).Struct()
	call := &Call{
		Interface: s.Uint64(8),
		Method:    s.Uint16(4),
		Params:    params.Pointer(0).Struct(),
		message:   m,
		refs:      c.importCapTable(params.Pointer(1)),
	}
	switch {
	case m.Err() != nil:
		return m.Err()
	case s.Uint16(6) != 0: // sendResultsTo is not the caller
		c.rejectCall(a, call, &Exception{Unimplemented, "results go to the caller only"})
		return nil
	case to.answer == nil: // the target is an object that we have exported
		h := c.exports[to.export]
		if h == nil {
			return fmt.Errorf("a call on object %d, which the peer does not have", to.export)
		}
		c.deliverCall(h, a, call)
		return nil
	}

	// The call is pipelined: its target is in the results of another call.
	on := c.answers[*to.answer]
	if on == nil || on == a {
		return fmt.Errorf("a call on the answer to question %d, which is not open", *to.answer)
	}
	p := &pipelinedCall{a, to.path, call, m.Size()}
	if on.returned {
		c.deliverPipelined(on, p)
		return nil
	}
	c.pipelinedBytes += p.size
	if c.pipelinedBytes > maxPipelinedBytes {
		return fmt.Errorf("calls of %d bytes wait for the answers to others; the limit is %d", c.pipelinedBytes, maxPipelinedBytes)
	}
	a.dependsOn = on
	on.waiting = append(on.waiting, p)
	return nil
}

// deliverPipelined delivers a pipelined call once the answer that it depends on has returned.
func (c *Conn) deliverPipelined(on *answer, p *pipelinedCall) {
	if on.err != nil {
		c.rejectCall(p.answer, p.call, on.err)
		return
	}
	at := on.content
	for _, i := range p.path {
		at = at.Struct().Pointer(int(i))
	}
	i, ok := at.Capability()
	if !ok || i >= len(on.objects) {
		c.rejectCall(p.answer, p.call, errors.New("the results have no object at that path"))
		return
	}
	c.deliverCall(on.objects[i], p.answer, p.call)
}

func (c *Conn) rejectCall(a *answer, call *Call, err error) {
	c.releaseRefs(call.refs)
	c.sendReturn(a, Payload{}, err)
}

// deliverCall starts a call on an object.
func (c *Conn) deliverCall(h *exportEntry, a *answer, call *Call) {
	h.pins++
	work := h.object.Call(call)
	c.releaseRefs(call.refs)
	if err := call.message.Err(); err != nil && c.broken == nil {
		c.broken = err
	}
	call.message = nil
	call.Params = capnp.Struct{}
	ctx, cancel := context.WithCancel(c.ctx)
	a.cancel = cancel
	c.activeCalls++
	go func() { // shutDown waits for this goroutine
		p, err := work(ctx)
		cancelled := ctx.Err() != nil
		cancel()
		c.mail.put(func() {
			c.activeCalls--
			a.cancel = nil
			if cancelled && err != nil {
				err = errCancelled
			}
			c.sendReturn(a, p, err)
			c.unpinObject(h)
		})
	}()
}

// sendReturn answers a question and delivers the calls pipelined on it.
func (c *Conn) sendReturn(a *answer, p Payload, err error) {
	ids := make([]uint32, len(p.Objects))
	for i, o := range p.Objects {
		h := c.pinObject(o)
		a.objects = append(a.objects, h)
		if err == nil && !a.finished && !c.closed {
			ids[i] = c.exportObject(h)
		}
	}
	a.returned = true
	a.err = err
	w, r := newReturnMessage(a)
	switch {
	case a.finished:
		r.SetUint16(6, 2) // the kind of Return: cancelled
	case err != nil:
		r.SetUint16(6, 1) // an exception
		setException(r, 0, err)
	default:
		setPayload(r, 0, p, ids)
	}
	if a.finished && err == nil && len(p.Objects) > 0 { // pipelined calls still need the results
		own, b := newReturnMessage(a)
		setPayload(b, 0, p, ids)
		a.content = sentContent(own)
	} else if err == nil && len(p.Objects) > 0 {
		a.content = sentContent(w)
	}
	c.send(w)

	waiting := a.waiting
	a.waiting = nil
	for _, p := range waiting {
		c.pipelinedBytes -= p.size
		if !p.answer.returned && !c.closed {
			p.answer.dependsOn = nil
			c.deliverPipelined(a, p)
		}
	}
	if a.finished {
		c.removeAnswer(a)
	}
}

// removeAnswer removes an answer that is both returned and finished.
func (c *Conn) removeAnswer(a *answer) {
	delete(c.answers, a.id)
	for _, h := range a.objects {
		c.unpinObject(h)
	}
}

func (c *Conn) handleFinish(s capnp.Struct) error {
	a := c.answers[s.Uint32(0)]
	if a == nil || a.finished {
		return fmt.Errorf("question %d is finished, but it is not open", s.Uint32(0))
	}
	a.finished = true
	if !a.returned {
		c.cancelUnwanted(a)
		return nil
	}
	if !s.Bit(keepCapsBit) && a.err == nil {
		for _, h := range a.objects {
			if err := c.releaseExport(h.id, 1); err != nil {
				return err
			}
		}
	}
	c.removeAnswer(a)
	return nil
}

// cancelUnwanted cancels an answer for which the peer has sent Finish, once no pipelined call needs
// its results. It then does the same for the answers that this answer depends on.
func (c *Conn) cancelUnwanted(a *answer) {
	for a != nil && a.finished && !a.returned {
		for _, p := range a.waiting {
			if !p.answer.returned {
				return
			}
		}
		if a.cancel != nil { // the work will stop soon and send the Return
			a.cancel()
			return
		}
		on := a.dependsOn
		c.sendReturn(a, Payload{}, errCancelled)
		a = on
	}
}
