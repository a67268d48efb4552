package api

import (
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
)

// encodedMessage is a message that a node passes on without decoding it, which saves three copies of
// its bytes. It holds gRPC's buffers from its arrival until it is sent, so it can be sent only once.
type encodedMessage struct{ buffers mem.BufferSlice }

// passingCodec is gRPC's codec for protocol buffers, which also takes an *encodedMessage.
type passingCodec struct{ encoding.CodecV2 }

func newPassingCodec() passingCodec {
	return passingCodec{encoding.GetCodecV2(proto.Name)}
}

// Marshal implements encoding.CodecV2.
func (c passingCodec) Marshal(v any) (mem.BufferSlice, error) {
	if m, ok := v.(*encodedMessage); ok {
		return m.buffers, nil // gRPC frees them
	}
	return c.CodecV2.Marshal(v)
}

// Unmarshal implements encoding.CodecV2.
func (c passingCodec) Unmarshal(data mem.BufferSlice, v any) error {
	if m, ok := v.(*encodedMessage); ok {
		data.Ref() // gRPC frees its own reference when this function returns
		m.buffers = data
		return nil
	}
	return c.CodecV2.Unmarshal(data, v)
}
