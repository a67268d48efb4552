package vat

import (
	"context"
	"errors"

	"github.com/weirbuild/weir/cli/internal/ocluster/capnp"
)

// This file makes calls to the peer. In Cap'n Proto RPC, an outgoing call is a question. We send Call (or
// Bootstrap, for the peer's first object), and the peer sends one Return. Close sends Finish. The question's
// id is free again only after both Return and Finish.
//
// An import is an object of the peer to which we hold references. After the last one is dropped, a Release
// message tells the peer how many times we had received the object.
//
// Only the connection's goroutine may touch its tables, so the exported methods hand their work to it with
// mail.put. The numbers in calls such as Uint32(0) are offsets in the structs of the protocol's rpc.capnp.

// importEntry counts the references to one of the peer's objects.
type importEntry struct {
	received uint32 // how many times the peer has sent this object
	refs     int    // Refs not yet released
}

// Ref refers to one of the peer's objects, or to an object in the future results of a question.
type Ref struct {
	conn     *Conn
	id       uint32
	question *Question // nil: the object is already imported
	path     []uint16  // where the object is in the results
	released bool
}

// importCapTable imports the capabilities of a message. Entries that the peer does not host are nil.
func (c *Conn) importCapTable(table capnp.Pointer) []*Ref {
	var refs []*Ref
	for d := range table.Structs() {
		refs = append(refs, c.importCapability(d))
	}
	return refs
}

func (c *Conn) importCapability(d capnp.Struct) *Ref {
	if tag := d.Uint16(0); tag != hostedBySender && tag != promisedBySender {
		return nil
	}
	id := d.Uint32(4)
	if c.imports[id] == nil {
		c.imports[id] = &importEntry{}
	}
	c.imports[id].received++
	c.imports[id].refs++
	return &Ref{conn: c, id: id}
}

// releaseRefs releases the references that remain in refs. Entries that takeRef has taken are nil.
func (c *Conn) releaseRefs(refs []*Ref) {
	for i, r := range refs {
		if r != nil {
			c.releaseRef(r)
			refs[i] = nil
		}
	}
}

func (c *Conn) releaseRef(r *Ref) {
	if r.released || c.closed {
		return
	}
	r.released = true
	i := c.imports[r.id]
	i.refs--
	if i.refs > 0 {
		return
	}
	delete(c.imports, r.id)
	w, b := newMessage(tagRelease, 1, 0)
	b.SetUint32(0, r.id)
	b.SetUint32(4, i.received)
	c.send(w)
}

// Release drops the reference. It has no effect on a pipelined reference, which is released by closing
// its question.
func (r *Ref) Release() {
	if r != nil && r.question == nil {
		r.conn.mail.put(func() { r.conn.releaseRef(r) })
	}
}

// handleResolve releases the object that a promise resolved to. Calls keep going through the promise.
func (c *Conn) handleResolve(s capnp.Struct) {
	if s.Uint16(4) != 0 { // the promise resolved to an exception, so there is no object
		return
	}
	if r := c.importCapability(s.Pointer(0).Struct()); r != nil {
		c.releaseRef(r)
	}
}

// Question is a call on an object of the peer.
type Question struct {
	conn   *Conn
	id     uint32
	params []*exportEntry // objects in the parameters
	closed bool

	done    chan struct{}
	results *Results
	err     error
}

// Results are the results of a call.
type Results struct {
	Content capnp.Pointer
	refs    []*Ref
}

// Bootstrap requests the object with an id. The caller must close the question.
func (c *Conn) Bootstrap(id string) *Question {
	return c.sendQuestion(func(q *Question) *capnp.Writer {
		w, b := newMessage(tagBootstrap, 1, 1)
		b.SetUint32(0, q.id)
		b.SetText(0, id)
		return w
	})
}

// Ask calls a method without waiting for the answer. The caller must close the question.
// of is the id of the method's interface.
func (r *Ref) Ask(of uint64, method uint16, p Payload) *Question {
	return r.conn.sendQuestion(func(q *Question) *capnp.Writer {
		if r.released { // the peer would end the connection
			return nil
		}
		ids := make([]uint32, len(p.Objects))
		for i, o := range p.Objects {
			h := r.conn.pinObject(o)
			ids[i] = r.conn.exportObject(h)
			q.params = append(q.params, h)
		}
		w, b := newMessage(tagCall, 3, 3)
		b.SetUint32(0, q.id)
		b.SetUint16(4, method)
		b.SetUint64(8, of)
		setTarget(b, 0, r)
		setPayload(b, 1, p, ids)
		return w
	})
}

func (c *Conn) sendQuestion(write func(*Question) *capnp.Writer) *Question {
	q := &Question{conn: c, done: make(chan struct{})}
	sent := c.mail.put(func() {
		if c.closed {
			q.setResult(nil, ErrLost)
			return
		}
		c.used = true
		for q.id = 0; c.questions[q.id] != nil; q.id++ {
		}
		message := write(q)
		if message == nil {
			q.setResult(nil, errors.New("the object was released"))
			return
		}
		c.questions[q.id] = q
		c.send(message)
	})
	if !sent {
		q.setResult(nil, ErrLost)
	}
	return q
}

// Ref returns the object at a path of pointer fields in the results. It can be called before the
// results arrive, and until the question is closed.
func (q *Question) Ref(path ...uint16) *Ref { return &Ref{conn: q.conn, question: q, path: path} }

func (q *Question) setResult(r *Results, err error) {
	select {
	case <-q.done:
	default:
		q.results, q.err = r, err
		close(q.done)
	}
}

// Wait waits for the results.
func (q *Question) Wait(ctx context.Context) (*Results, error) {
	select {
	case <-q.done:
		return q.results, q.err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// Close tells the peer that the results are no longer needed, which cancels a running call. It
// releases the objects that were not taken from the results.
func (q *Question) Close() {
	c := q.conn
	c.mail.put(func() {
		if q.closed || c.closed || c.questions[q.id] != q {
			return
		}
		q.closed = true
		w, b := newMessage(tagFinish, 1, 0)
		b.SetUint32(0, q.id)
		b.SetBit(keepCapsBit, true)
		c.send(w)
		c.removeQuestionIfDone(q)
	})
}

// removeQuestionIfDone forgets a question that is both closed and answered.
func (c *Conn) removeQuestionIfDone(q *Question) {
	select {
	case <-q.done:
	default:
		return
	}
	if !q.closed {
		return
	}
	delete(c.questions, q.id)
	if q.results != nil {
		c.releaseRefs(q.results.refs)
	}
}

// Call calls a method and reads its results.
func (r *Ref) Call(ctx context.Context, of uint64, method uint16, p Payload, read func(*Results)) error {
	q := r.Ask(of, method, p)
	defer q.Close()
	results, err := q.Wait(ctx)
	if err == nil && read != nil {
		read(results)
	}
	return err
}

func (c *Conn) handleReturn(s capnp.Struct) error {
	q := c.questions[s.Uint32(0)]
	if q == nil {
		return errors.New("received an answer to an unknown question")
	}
	for _, h := range q.params {
		if !s.Bit(keepCapsBit) {
			if err := c.releaseExport(h.id, 1); err != nil {
				return err
			}
		}
		c.unpinObject(h)
	}
	q.params = nil
	// The kind of Return: 0 has results, 1 an exception, and 2 means cancelled.
	switch s.Uint16(6) {
	case 0:
		payload := s.Pointer(0).Struct()
		q.setResult(&Results{payload.Pointer(0), c.importCapTable(payload.Pointer(1))}, nil)
	case 1:
		q.setResult(nil, readException(s.Pointer(0).Struct()))
	case 2:
		q.setResult(nil, errors.New("the call was cancelled"))
	default:
		q.setResult(nil, errors.New("the peer sent its results elsewhere"))
	}
	c.removeQuestionIfDone(q)
	return nil
}

// handleUnimplemented handles the peer's reply that it does not support one of our messages.
func (c *Conn) handleUnimplemented(s capnp.Struct) error {
	if tag := s.Uint16(0); tag != tagCall && tag != tagBootstrap {
		return nil
	}
	if q := c.questions[s.Pointer(0).Struct().Uint32(0)]; q != nil {
		q.setResult(nil, &Exception{Unimplemented, "the peer does not know this kind of call"})
		c.removeQuestionIfDone(q)
	}
	return nil
}
