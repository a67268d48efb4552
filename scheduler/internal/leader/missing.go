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
)

// clipMissing returns what the leader keeps of a worker's missing features. Each text is one line.
func clipMissing(said []*pb.MissingFeature) (kept []*pb.MissingFeature) {
	clip := func(text string, most int) string {
		return strings.Join(strings.FieldsFunc(fmt.Sprintf("%.*s", most, text), unicode.IsControl), " ")
	}
	for _, m := range said[:min(len(said), maxMissingFeatures)] {
		kept = append(kept, &pb.MissingFeature{Name: clip(m.GetName(), maxMissingName), Why: clip(m.GetWhy(), maxMissingReason)})
	}
	return kept
}
