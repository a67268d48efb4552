package vat

import (
	"errors"
	"fmt"

	"github.com/weirbuild/weir/cli/internal/ocluster/capnp"
)

// The kinds of message, by their tag.
const (
	tagUnimplemented = 0
	tagAbort         = 1
	tagCall          = 2
	tagReturn        = 3
	tagFinish        = 4
	tagResolve       = 5
	tagRelease       = 6
	tagBootstrap     = 8
	tagDisembargo    = 13
)

// keepCapsBit is the bit in Return and Finish that is set if the message does not release the
// capabilities in the parameters or results.
const keepCapsBit = 32

// newMessage starts a message with a body of the given size.
func newMessage(tag uint16, data, pointers int) (*capnp.Writer, capnp.Builder) {
	w, root := capnp.NewWriter(1, 1)
	root.SetUint16(0, tag)
	return w, root.Struct(0, data, pointers)
}

func setException(b capnp.Builder, pointer int, err error) {
	e := exceptionOf(err)
	x := b.Struct(pointer, 1, 1)
	x.SetText(0, e.Reason)
	x.SetUint16(4, uint16(e.Kind))
}

func readException(s capnp.Struct) error {
	return &Exception{Kind(s.Uint16(4)), s.Pointer(0).Text()}
}

// setPayload writes a payload: a struct, and the table of its capabilities.
func setPayload(b capnp.Builder, pointer int, p Payload, ids []uint32) {
	payload := b.Struct(pointer, 0, 2)
	content := payload.Struct(0, p.Data, p.Pointers)
	if p.Fill != nil {
		p.Fill(content)
	}
	setCapTable(payload, ids)
}

func setCapTable(payload capnp.Builder, ids []uint32) {
	for i, d := range payload.Structs(1, len(ids), 1, 1) {
		d.SetUint16(0, hostedBySender)
		d.SetUint32(4, ids[i])
	}
}

// Tags of capability descriptors.
const (
	hostedBySender   = 1
	promisedBySender = 2
)

// target is the receiver of a call.
type target struct {
	export uint32
	answer *uint32 // nil: the target is an export
	path   []uint16
}

const maxPath = 16

func readTarget(s capnp.Struct) (t target, err error) {
	switch s.Uint16(4) {
	case 0:
		t.export = s.Uint32(0)
		return t, nil
	case 1:
	default:
		return t, errors.New("a call has an unknown kind of target")
	}
	promised := s.Pointer(0).Struct()
	t.answer = new(promised.Uint32(0))
	for op := range promised.Pointer(0).Structs() {
		switch op.Uint16(0) {
		case 0:
		case 1:
			t.path = append(t.path, op.Uint16(2))
		default:
			return t, errors.New("a call's target has an unknown step")
		}
		if len(t.path) > maxPath {
			return t, fmt.Errorf("a call's target has more than %d steps", maxPath)
		}
	}
	return t, nil
}

func setTarget(b capnp.Builder, pointer int, r *Ref) {
	t := b.Struct(pointer, 1, 1)
	if r.question == nil {
		t.SetUint32(0, r.id)
		return
	}
	t.SetUint16(4, 1)
	promised := t.Struct(0, 1, 1)
	promised.SetUint32(0, r.question.id)
	for i, op := range promised.Structs(0, len(r.path), 1, 0) {
		op.SetUint16(0, 1)
		op.SetUint16(2, r.path[i])
	}
}
