package autopilot

import (
	"fmt"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weirbuild/weir/proto/pb"
)

// zoneTolerance says which zones the cluster could lose now. It is nil if no member has a zone.
func (c cluster) zoneTolerance() *pb.ZoneTolerance {
	zones := zonesOf(c.members)
	if len(zones) == 0 {
		return nil
	}
	t, now := &pb.ZoneTolerance{}, c.currentVoters()
	for _, zone := range zones {
		remains := func(m member) bool { return m.isHealthy() && m.zone != zone && m.zone != "" } // one without a zone may be in any
		keepsLeader := slices.ContainsFunc(now, func(m member) bool { return now.canElect(m, remains) })
		if keepsLeader && !slices.Contains(c.onlyFilesIn, zone) {
			t.Survived = append(t.Survived, zone)
		} else {
			t.NotSurvived = append(t.NotSurvived, zone)
		}
	}
	if len(t.NotSurvived) > 0 {
		t.Advice = c.adviseOnZones()
	}
	return t
}

// adviseOnZones says why the loss of some zone would not be survived, and what to do.
func (c cluster) adviseOnZones() string {
	unzoned := filter(c.currentVoters(), func(m member) bool { return m.zone == "" })
	demoted := filter(c.members, func(m member) bool { return m.demoted && m.zone != "" })
	failed := filter(c.chooseVoters(), func(m member) bool { return !m.isHealthy() })
	switch {
	case len(unzoned) > 0:
		return fmt.Sprintf("Some voters have no zone, so they may be in any. Give --zone to %s.", listNames(unzoned))
	case len(zonesOf(c.members)) < minSafeZones:
		return "That takes nodes in three zones: add a node in another zone."
	case !c.spansEnoughZones():
		return fmt.Sprintf("Only nodes in three zones can share the votes safely. Run 'weir raft promote' for %s.", listNames(demoted))
	case len(failed) > 0:
		return fmt.Sprintf("The leader cannot count on %s. Start or reconnect what has failed, or add a node in a further zone.", describeFailures(failed))
	}
	healthy := filter(c.currentVoters(), member.isHealthy)
	for _, from := range healthy {
		cutOff := filter(healthy, func(to member) bool { return slices.Contains(from.unreachable, string(to.ID)) })
		if len(cutOff) > 0 {
			return fmt.Sprintf("Node %s cannot reach %s. Check the network and the firewalls between them.", from.Name, listNames(cutOff))
		}
	}
	if len(c.onlyFilesIn) > 0 {
		return "Some artifacts or uploads are only there. Wait until the other zones have copied them."
	}
	return "Autopilot is about to move votes. If this lasts, read the leader's log."
}

func listNames(members []member) string {
	var names []string
	for _, m := range members {
		names = append(names, m.Name)
	}
	slices.Sort(names)
	return strings.Join(names, ", ")
}

func describeFailures(members []member) string {
	var texts []string
	for _, m := range members {
		texts = append(texts, fmt.Sprintf("%s (zone %s, %s)", m.Name, m.zone, m.Health))
	}
	slices.Sort(texts)
	return strings.Join(texts, ", ")
}

var zoneLossSurvived = prometheus.NewDesc("weir_zone_loss_survived",
	"1 if the cluster would still have a leader without this zone, otherwise 0. Only the leader reports it.", []string{"zone"}, nil)

// Describe implements prometheus.Collector.
func (p *Pilot) Describe(to chan<- *prometheus.Desc) { to <- zoneLossSurvived }

// Collect implements prometheus.Collector.
func (p *Pilot) Collect(to chan<- prometheus.Metric) {
	c := p.describeCluster()
	if c.led == 0 {
		return
	}
	t := c.zoneTolerance()
	for _, zone := range t.GetSurvived() {
		to <- prometheus.MustNewConstMetric(zoneLossSurvived, prometheus.GaugeValue, 1, zone)
	}
	for _, zone := range t.GetNotSurvived() {
		to <- prometheus.MustNewConstMetric(zoneLossSurvived, prometheus.GaugeValue, 0, zone)
	}
}
