package vat

import (
	"context"
	"errors"

	"github.com/weirbuild/weir/cli/ocluster/capnp"
)

// Object is a capability that this side serves. Its methods are called one at a time for each
// connection, and must not block.
type Object interface {
	// Call begins a call. What takes time it leaves to the work that it returns.
	Call(*Call) Work
	// Released is called once the peer has neither the object nor a call on it.
	Released()
}

// Work does a call, in a goroutine of its own. It must end soon after ctx does: then the
// caller has given up, or the connection is lost.
type Work func(ctx context.Context) (Payload, error)

// Payload is a struct that travels as parameters or results, with capabilities.
type Payload struct {
	Data, Pointers int                 // the struct's size in words
	Fill           func(capnp.Builder) // nil: it stays empty
	Objects        []Object            // those that Fill sets by their index
}

// Done is the work of a call that is already answered.
func Done(p Payload, err error) Work {
	return func(context.Context) (Payload, error) { return p, err }
}

// Call is a call on an object.
type Call struct {
	Interface uint64
	Method    uint16
	Params    capnp.Struct

	message *capnp.Message
	refs    []*Ref // capabilities in the parameters
}

// Capability returns a capability from the parameters, or nil. The object must release it.
func (c *Call) Capability(p capnp.Pointer) *Ref { return takeRef(c.refs, p) }

func takeRef(refs []*Ref, p capnp.Pointer) *Ref {
	i, ok := p.Capability()
	if !ok || i >= len(refs) {
		return nil
	}
	r := refs[i]
	refs[i] = nil
	return r
}

// Kind says what an exception means.
type Kind uint16

// The kinds of exception.
const (
	Failed Kind = iota
	Overloaded
	Disconnected
	Unimplemented
)

// Exception is an error that travels.
type Exception struct {
	Kind   Kind
	Reason string
}

func (e *Exception) Error() string { return e.Reason }

// ErrLost is the error of calls whose connection has ended.
var ErrLost error = &Exception{Disconnected, "the connection was lost"}

var errCancelled = errors.New("the caller has given up")

func exceptionOf(err error) *Exception {
	if e, ok := errors.AsType[*Exception](err); ok {
		return &Exception{e.Kind, err.Error()}
	}
	return &Exception{Failed, err.Error()}
}

// NoMethod is the work of a call that an object does not know.
func NoMethod(c *Call) Work {
	return Done(Payload{}, &Exception{Unimplemented, "this object has no such method"})
}
