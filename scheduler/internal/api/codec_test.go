package api

import (
	"bytes"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

func TestEncodedMessageOutlastsTheReceiversBuffers(t *testing.T) {
	codec := newPassingCodec()
	withData := func(b byte) *pb.PieceData { return &pb.PieceData{Data: bytes.Repeat([]byte{b}, 20_000)} }
	received, err := codec.Marshal(withData(1))
	testenv.Must(t, err)
	passed := new(encodedMessage)
	testenv.Must(t, codec.Unmarshal(received, passed))
	received.Free() // as gRPC does

	_, err = codec.Marshal(withData(2)) // would reuse a buffer that is free
	testenv.Must(t, err)

	sent, err := codec.Marshal(passed)
	testenv.Must(t, err)
	defer sent.Free()
	got := new(pb.PieceData)
	testenv.Must(t, codec.Unmarshal(sent, got))
	if !proto.Equal(got, withData(1)) {
		t.Error("the message has changed on its way")
	}
}
