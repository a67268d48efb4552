package report

import (
	"cmp"
	"maps"
	"slices"

	"github.com/weirbuild/weir/proto/pb"
)

type clientTally struct {
	jobs, slotTime int64
	waits          waitTally
}

// clientTallies collects what each client used, by name.
type clientTallies map[string]*clientTally

// fillReport adds the clients to the report. r.Load must already be set.
func (t clientTallies) fillReport(r *pb.PoolReport, rateOf func(client string) float64) {
	names := slices.Sorted(maps.Keys(t))
	var rates float64
	for _, name := range names {
		rates += rateOf(name)
	}
	var list []*pb.ClientReport
	for _, name := range names {
		c := t[name]
		list = append(list, &pb.ClientReport{
			Client: name, Jobs: c.jobs, SlotTimeMs: c.slotTime, Waits: c.waits.summarize(),
			UsedFraction: fraction(c.slotTime, r.Load.SlotTimeMs), ShareFraction: fraction(rateOf(name), rates),
		})
	}
	slices.SortStableFunc(list, func(a, b *pb.ClientReport) int { return cmp.Compare(b.SlotTimeMs, a.SlotTimeMs) })
	r.Clients = firstOf(list, maxClients)
	r.ClientCount = int64(len(list))
}
