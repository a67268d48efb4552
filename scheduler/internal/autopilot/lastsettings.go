package autopilot

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/proto/pb"
)

// Limits of pb.Autopilot.LastSettings.
const (
	maxLastSettings  = 64       // the names that have been gone longest are dropped
	maxSettingsBytes = 16 << 10 // a larger report counts as none
)

// LastSettings returns the last known settings of each name that a member has or had. The caller must not
// modify them.
func (p *Pilot) LastSettings() []*pb.NodeSettings { return p.storedRecord().LastSettings }

// updateLastSettings returns the new pb.Autopilot.LastSettings. reported has the names of the members that
// answer. A member that answers without settings loses its record, which would otherwise go out of date.
func updateLastSettings(old []*pb.NodeSettings, reported map[string]*pb.NodeSettings, nowMs int64) []*pb.NodeSettings {
	var answering, gone []*pb.NodeSettings
	for name, report := range reported {
		if report != nil && proto.Size(report) <= maxSettingsBytes {
			answering = append(answering, &pb.NodeSettings{Name: name, Settings: report.Settings, Files: report.Files})
		}
	}
	slices.SortFunc(answering, func(a, b *pb.NodeSettings) int { return cmp.Compare(a.Name, b.Name) })
	for _, record := range old {
		if _, answers := reported[record.Name]; !answers {
			record = proto.CloneOf(record)
			record.GoneMs = cmp.Or(record.GoneMs, nowMs)
			gone = append(gone, record)
		}
	}
	all := slices.Concat(answering, gone)
	return all[:min(len(all), maxLastSettings)]
}
