package vat

import (
	"context"
	"errors"

	"github.com/weirbuild/weir/cli/internal/ocluster/capnp"
)

// Object is a capability that this side serves. Its methods are called one at a time for each
// connection, and must not block.
type Object interface {
	// Call starts a call. Anything slow belongs in the returned Work.
	Call(*Call) Work
	// Released is called once the peer has no references to the object and no open calls on it.
	Released()
}

// Work carries out a call in its own goroutine. It must return soon after ctx is cancelled, which
// means that the caller has given up or the connection is lost.
type Work func(ctx context.Context) (Payload, error)

// Payload holds the parameters or results of a call: a struct and its capabilities.
type Payload struct {
	Data, Pointers int                 // the struct's size in words
	Fill           func(capnp.Builder) // writes the struct's fields; if nil, the struct stays empty
	Objects        []Object            // Fill refers to these by index
}

// Done returns a Work that yields the given result at once.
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

// Kind classifies an exception.
type Kind uint16

// The kinds of exception.
const (
	Failed Kind = iota
	Overloaded
	Disconnected
	Unimplemented
)

// Exception is an error that is sent to or received from the peer.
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

// NoMethod returns a Work that rejects an unknown method.
func NoMethod(c *Call) Work {
	return Done(Payload{}, &Exception{Unimplemented, "this object has no such method"})
}
