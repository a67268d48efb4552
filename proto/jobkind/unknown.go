package jobkind

import (
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/weirbuild/weir/proto/pb"
)

// CheckKnown refuses a job with a field that this program does not know, at any depth. Without
// that field the job would build something other than what was asked for.
func CheckKnown(spec *pb.JobSpec) error { return checkKnownFields(spec.ProtoReflect()) }

func checkKnownFields(m protoreflect.Message) (err error) {
	if unknown := m.GetUnknown(); len(unknown) > 0 {
		number, _, _ := protowire.ConsumeTag(unknown)
		return fmt.Errorf("the job has an option that this release of weir does not know (field %d of %s)", number, m.Descriptor().Name())
	}
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case f.Message() == nil:
		case f.IsList():
			for i, list := 0, v.List(); i < list.Len() && err == nil; i++ {
				err = checkKnownFields(list.Get(i).Message())
			}
		default:
			err = checkKnownFields(v.Message())
		}
		return err == nil
	})
	return err
}
