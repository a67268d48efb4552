package pb_test

import (
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/weirbuild/weir/proto/pb"
)

type unmarshalerVT interface {
	UnmarshalVT([]byte) error
	UnmarshalVTUnsafe([]byte) error
}

func TestUnmarshalVTOfTheFirstReleaseStays(t *testing.T) {
	count := 0
	protoregistry.GlobalTypes.RangeMessages(func(m protoreflect.MessageType) bool {
		if _, ok := m.New().Interface().(unmarshalerVT); ok {
			count++
		}
		return true
	})
	if count != 59 {
		t.Errorf("%d messages have UnmarshalVT and UnmarshalVTUnsafe, want the 59 of 0.1.0", count)
	}
	data, err := proto.Marshal(&pb.JobSpec{CacheHint: "app"})
	if err != nil {
		t.Fatal(err)
	}
	for _, unmarshal := range []func(unmarshalerVT, []byte) error{unmarshalerVT.UnmarshalVT, unmarshalerVT.UnmarshalVTUnsafe} {
		spec := &pb.JobSpec{Slots: 2}
		if err := unmarshal(spec, data); err != nil || spec.CacheHint != "app" || spec.Slots != 2 {
			t.Errorf("got %v, %v; want the hint added to the slots", spec, err)
		}
		if unmarshal(spec, data[:len(data)-1]) == nil {
			t.Error("a message that was cut off was read")
		}
	}
}
