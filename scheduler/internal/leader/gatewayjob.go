package leader

import (
	"strings"
	"sync"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/protocol/gatewayjob"
	"github.com/weirbuild/weir/proto/pb"
)

// IsGatewayJob reports whether a gateway for OCluster has submitted a job.
func IsGatewayJob(j *fsm.Job) bool {
	return strings.HasPrefix(j.RequestKey, gatewayjob.KeyPrefix) && EndsWithClient(j.Spec)
}

// cancelOnDisconnect returns the protobuf field number of JobSpec.cancel_on_disconnect.
var cancelOnDisconnect = sync.OnceValue(func() protowire.Number {
	return (&pb.JobSpec{}).ProtoReflect().Descriptor().Fields().ByName("cancel_on_disconnect").Number()
})

// EndsWithClient reports whether a marshalled JobSpec has cancel_on_disconnect set. It does not
// decode the other fields, since there may be a million jobs.
func EndsWithClient(spec []byte) bool {
	for len(spec) > 0 {
		number, kind, n := protowire.ConsumeTag(spec)
		if n < 0 {
			return false
		}
		spec = spec[n:]
		if number == cancelOnDisconnect() && kind == protowire.VarintType {
			set, _ := protowire.ConsumeVarint(spec)
			return set != 0
		}
		n = protowire.ConsumeFieldValue(number, kind, spec)
		if n < 0 {
			return false
		}
		spec = spec[n:]
	}
	return false
}
