package autopilot

import (
	"slices"

	"github.com/weirbuild/weir/proto/pb"
)

// maxLastZones limits pb.Autopilot.LastZones. The names that left the cluster first are dropped.
const maxLastZones = 256

// updateLastZones returns the new pb.Autopilot.LastZones. known has the members whose zones are
// known, including those that are known to have none.
func updateLastZones(old, known []*pb.NodeZone) []*pb.NodeZone {
	others := slices.DeleteFunc(slices.Clone(old), func(z *pb.NodeZone) bool {
		return slices.ContainsFunc(known, func(member *pb.NodeZone) bool { return member.Name == z.Name })
	})
	all := slices.DeleteFunc(slices.Concat(known, others), func(z *pb.NodeZone) bool { return z.Zone == "" })
	return all[:min(len(all), maxLastZones)]
}
