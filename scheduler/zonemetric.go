package scheduler

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weirbuild/weir/proto/pb"
)

const (
	zoneCheckTimeout = 6 * time.Second // within Prometheus's usual limit for a scrape
	// An answer is cached for zoneAnswerFactor times as long as it took to compute, up to
	// maxZoneAnswerAge. This keeps scrapes from loading a large cluster.
	zoneAnswerFactor = 20
	maxZoneAnswerAge = 30 * time.Second
)

var zoneLossSurvived = prometheus.NewDesc("weir_zone_loss_survived",
	"1 if the cluster would still have a leader, room for files, "+
		"and all files and logs without this zone, otherwise 0. Only the leader reports it.",
	[]string{"zone"}, nil)

// zoneMetric reports which zones the cluster could lose.
type zoneMetric struct {
	server *Server

	mu      sync.Mutex
	answer  *pb.ZoneTolerance
	expires time.Time
}

// Describe implements prometheus.Collector.
func (z *zoneMetric) Describe(to chan<- *prometheus.Desc) { to <- zoneLossSurvived }

// Collect implements prometheus.Collector.
func (z *zoneMetric) Collect(to chan<- prometheus.Metric) {
	hasZone := func(r *pb.MemberRole) bool { return r.Zone != "" }
	if !z.server.Leads() || !slices.ContainsFunc(z.server.recordedRoles(), hasZone) {
		return
	}
	t := z.checkZones()
	for _, zone := range t.GetSurvived() {
		to <- prometheus.MustNewConstMetric(zoneLossSurvived, prometheus.GaugeValue, 1, zone)
	}
	for _, zone := range t.GetNotSurvived() {
		to <- prometheus.MustNewConstMetric(zoneLossSurvived, prometheus.GaugeValue, 0, zone)
	}
}

// checkZones returns the cached or a new answer to which zones the cluster could lose, or nil if
// the facts cannot be gathered in time.
func (z *zoneMetric) checkZones() *pb.ZoneTolerance {
	z.mu.Lock()
	defer z.mu.Unlock()
	begun := time.Now()
	if begun.Before(z.expires) {
		return z.answer
	}
	ctx, cancel := context.WithTimeout(context.Background(), zoneCheckTimeout)
	defer cancel()
	z.answer = nil
	if facts, err := (self{z.server}).GatherFacts(ctx, false); err == nil {
		z.answer = facts.CheckZones()
	}
	z.expires = time.Now().Add(min(zoneAnswerFactor*time.Since(begun), maxZoneAnswerAge))
	return z.answer
}
