package fsm

import (
	"bytes"
	"crypto/sha256"
	"math"
	"strings"

	"github.com/weirbuild/weir/proto/pb"
)

// The limits of what an outcome says about a step of a CI run. They must never change, because nodes replay them.
// Beyond them, the state drops what only lets a step pass.
const (
	maxChangedSources   = 100
	maxChangedNameBytes = 8 << 10 // all names together
	maxCacheNameBytes   = 8 << 10 // all unchanged caches together
	maxUnchangedCaches  = 100
)

func hasFactsOfCIRun(o *pb.Outcome) bool {
	return o.GetChangedSources() != nil || len(o.GetUnchangedCaches()) > 0 || o.GetStepChanges() != nil
}

func copyStepChanges(reported *pb.StepChanges) *pb.StepChanges {
	if reported == nil {
		return nil
	}
	return &pb.StepChanges{AreSent: reported.AreSent, Loss: clipAndCopy(reported.Loss, MaxReasonLen)}
}

func copyManifestPart(p *pb.ManifestPart) *pb.ManifestPart {
	if p == nil {
		return nil
	}
	return &pb.ManifestPart{Pieces: p.Pieces, IndexPieces: p.IndexPieces, Files: p.Files, Bytes: p.Bytes}
}

// CheckHasArtifacts refuses a bundle that holds nothing but the changes of a CI step.
func (s *State) CheckHasArtifacts(b *Bundle) *Refusal {
	j, ok := s.jobs.get(JobID(b.Job))
	if !ok || b.Manifest.Changes == nil || b.Manifest.Files > 0 {
		return nil
	}
	return refusal(NotFound, "job %d has no artifacts: %s", j.ID, explainMissingArtifacts(j))
}

// shownArtifacts returns a job's artifacts for its readers. The changes of a CI step alone are none.
func shownArtifacts(j *Job) *pb.Artifacts {
	if j.Outcome.GetStepChanges().GetAreSent() && j.Artifacts().GetFiles() == 0 {
		return nil
	}
	return j.Artifacts()
}

// copyChangedSources copies the known fields of a report, and counts the files beyond the limits as unlisted.
func copyChangedSources(reported *pb.ChangedSources) *pb.ChangedSources {
	if reported == nil {
		return nil
	}
	copied := &pb.ChangedSources{Digest: copyDigest(reported.Digest), Error: clipAndCopy(reported.Error, MaxReasonLen)}
	size := 0
	for _, f := range reported.Files {
		size += len(f.GetName())
		if len(copied.Files) == maxChangedSources || size > maxChangedNameBytes {
			break
		}
		copied.Files = append(copied.Files, &pb.ChangedSource{Name: bytes.Clone(f.GetName()), Sha256: copyDigest(f.GetSha256()), IsLink: f.GetIsLink()})
	}
	dropped := len(reported.Files) - len(copied.Files)
	copied.Unlisted = uint32(min(uint64(reported.Unlisted)+uint64(dropped), math.MaxUint32))
	return copied
}

func copyDigest(digest []byte) []byte { return bytes.Clone(digest[:min(len(digest), sha256.Size)]) }

func copyUnchangedCaches(reported []string) (copied []string) {
	size := 0
	for _, name := range reported {
		size += len(name)
		if len(copied) == maxUnchangedCaches || size > maxCacheNameBytes {
			break
		}
		copied = append(copied, strings.Clone(name))
	}
	return copied
}
