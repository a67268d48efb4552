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
	maxUnusedLogins    = 16
)

// clipMissing limits the number and length of the missing features that a worker reports. It
// reduces each text to one line.
func clipMissing(reported []*pb.MissingFeature) (kept []*pb.MissingFeature) {
	for _, m := range reported[:min(len(reported), maxMissingFeatures)] {
		kept = append(kept, &pb.MissingFeature{Name: clipLine(m.GetName(), maxMissingName), Why: clipLine(m.GetWhy(), maxMissingReason)})
	}
	return kept
}

// clipIsolation limits the number and length of the client isolation gaps and unused logins that a worker reports.
func clipIsolation(reported *pb.ClientIsolation) *pb.ClientIsolation {
	if reported == nil {
		return nil
	}
	kept := &pb.ClientIsolation{}
	for _, gap := range reported.Gaps[:min(len(reported.Gaps), maxIsolationGaps)] {
		kept.Gaps = append(kept.Gaps, clipLine(gap, maxMissingReason))
	}
	for _, login := range reported.UnusedLogins[:min(len(reported.UnusedLogins), maxUnusedLogins)] {
		kept.UnusedLogins = append(kept.UnusedLogins, clipLine(login, maxMissingReason))
	}
	return kept
}

func clipLine(text string, limit int) string {
	return strings.Join(strings.FieldsFunc(fmt.Sprintf("%.*s", limit, text), unicode.IsControl), " ")
}
