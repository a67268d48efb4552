package api

import (
	"slices"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/seal"
)

// checkSealed validates a job's encrypted secrets as far as possible without decrypting them.
func checkSealed(s *pb.JobSpec) error {
	sealed := s.Sealed
	isSealed := map[string]bool{}
	for _, id := range sealed.GetIds() {
		isSealed[id] = true
	}
	for _, name := range s.SecretEnv {
		if !isSealed[name] {
			return invalidError("JobSpec.secret_env names %.130q, which is not among the job's sealed secrets", name)
		}
	}
	switch {
	case sealed == nil:
		return nil
	case len(sealed.Box) == 0 || len(sealed.Box) > seal.MaxBox:
		return invalidError("the job's sealed secrets are %d bytes, want 1 to %d", len(sealed.Box), seal.MaxBox)
	case len(sealed.Ids) == 0 || len(sealed.Ids) > seal.MaxSecrets:
		return invalidError("the job has %d sealed secrets, want 1 to %d", len(sealed.Ids), seal.MaxSecrets)
	case !slices.IsSorted(sealed.Ids) || len(slices.Compact(slices.Clone(sealed.Ids))) < len(sealed.Ids):
		return invalidError("the ids of the job's sealed secrets are not sorted, or contain duplicates")
	}
	if err := seal.CheckKeyID(sealed.Key); err != nil {
		return invalidError("the job's sealed secrets: %v", err)
	}
	for _, id := range sealed.Ids {
		if err := seal.CheckID(id); err != nil {
			return invalidError("%v", err)
		}
	}
	return nil
}
