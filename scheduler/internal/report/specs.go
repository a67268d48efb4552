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
	_ = proto.Unmarshal(j.Spec, spec) // cannot fail: the leader marshalled the spec
	return spec
}

// buildIdentifier computes the digests of builds. It reuses one buffer, because garbage would slow
// down the whole node.
type buildIdentifier struct{ buffer []byte }

// identifyBuild returns a digest that is equal for jobs which should have the same result. It
// clears the fields of spec that do not affect the result. All other fields count, so a build that
// succeeds once it has more memory or time is not flaky. Jobs in a workspace have no digest,
// because they depend on earlier jobs.
func (b *buildIdentifier) identifyBuild(spec *pb.JobSpec) (_ fsm.Digest, ok bool) {
	if spec.Workspace != nil {
		return fsm.Digest{}, false
	}
	spec.CacheHint = ""
	spec.CacheKey = ""
	spec.Urgent = false
	spec.Priority = 0
	spec.Concurrency = nil
	spec.WaitLimitMs = 0
	spec.LogLimitBytes = 0
	spec.KeepFailedMs = 0
	spec.RetryExitCodes = nil
	spec.CancelOnDisconnect = false
	spec.AllowShell = false
	spec.ForwardsPorts = false
	spec.OnlyReadsCaches = false
	spec.CiRun = nil
	spec.Layers = nil // spec.Upload already identifies the files
	if !spec.RequireArtifacts {
		spec.Artifacts = nil
	}
	if spec.Sealed != nil { // equal secrets are encrypted differently each time
		spec.Sealed = &pb.SealedSecrets{Ids: spec.Sealed.Ids}
	}
	if kind := kinds.Of(spec); kind != nil && kind.Command != nil {
		// Use a stable sort: if a variable is set twice, the later value counts.
		slices.SortStableFunc(kind.Command(spec).GetEnv(), func(a, b *pb.EnvVar) int { return strings.Compare(a.Name, b.Name) })
	}
	data, err := proto.MarshalOptions{Deterministic: true}.MarshalAppend(b.buffer[:0], spec)
	b.buffer = data
	return sha256.Sum256(data), err == nil
}
