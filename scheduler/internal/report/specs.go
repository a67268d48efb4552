package report

import (
	"crypto/sha256"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/kinds"
)

func parseSpec(j *fsm.Job) *pb.JobSpec {
	spec := new(pb.JobSpec)
	_ = proto.Unmarshal(j.Spec, spec) // the leader has marshalled it
	return spec
}

// buildIdentifier reuses its buffer, since garbage would slow down the whole node.
type buildIdentifier struct{ buffer []byte }

// identifyBuild returns a digest that is equal for jobs which should have the same result, and clears
// the fields that do not matter for that. Any other field counts, so a build that succeeds once it has more
// memory or time is not flaky. Jobs in a workspace have no digest, because they depend on earlier ones.
func (b *buildIdentifier) identifyBuild(spec *pb.JobSpec) (_ fsm.Digest, ok bool) {
	if spec.Workspace != nil {
		return fsm.Digest{}, false
	}
	spec.CacheHint, spec.CacheKey, spec.Urgent, spec.Priority, spec.Concurrency = "", "", false, 0, nil
	spec.WaitLimitMs, spec.LogLimitBytes, spec.KeepFailedMs, spec.RetryExitCodes = 0, 0, 0, nil
	spec.CancelOnDisconnect, spec.AllowShell, spec.ForwardsPorts = false, false, false
	spec.Layers = nil // Upload identifies their files
	if !spec.RequireArtifacts {
		spec.Artifacts = nil
	}
	if spec.Sealed != nil { // equal secrets are encrypted differently each time
		spec.Sealed = &pb.SealedSecrets{Ids: spec.Sealed.Ids}
	}
	if kind := kinds.Of(spec); kind != nil && kind.Command != nil { // of two values of one name, the later counts
		slices.SortStableFunc(kind.Command(spec).GetEnv(), func(a, b *pb.EnvVar) int { return strings.Compare(a.Name, b.Name) })
	}
	data, err := proto.MarshalOptions{Deterministic: true}.MarshalAppend(b.buffer[:0], spec)
	b.buffer = data
	return sha256.Sum256(data), err == nil
}
