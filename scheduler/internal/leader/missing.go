package leader

import (
	"fmt"
	"strings"
	"unicode"

	"github.com/weirbuild/weir/proto/pb"
)

// Limits on what a worker says about the features that it lacks.
const (
	maxMissingFeatures = 64
	maxMissingName     = 64 // characters
	maxMissingReason   = 400
	maxIsolationGaps   = 16
)

// clipMissing returns what the leader keeps of a worker's missing features. Each text is one line.
func clipMissing(said []*pb.MissingFeature) (kept []*pb.MissingFeature) {
	for _, m := range said[:min(len(said), maxMissingFeatures)] {
		kept = append(kept, &pb.MissingFeature{Name: clipLine(m.GetName(), maxMissingName), Why: clipLine(m.GetWhy(), maxMissingReason)})
	}
	return kept
}

// clipIsolation returns what the leader keeps of a worker's word on how it keeps clients apart.
func clipIsolation(said *pb.ClientIsolation) *pb.ClientIsolation {
	if said == nil {
		return nil
	}
	kept := &pb.ClientIsolation{}
	for _, gap := range said.Gaps[:min(len(said.Gaps), maxIsolationGaps)] {
		kept.Gaps = append(kept.Gaps, clipLine(gap, maxMissingReason))
	}
	return kept
}

func clipLine(text string, most int) string {
	return strings.Join(strings.FieldsFunc(fmt.Sprintf("%.*s", most, text), unicode.IsControl), " ")
}
