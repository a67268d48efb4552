package api

import (
	"context"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/internal/auth"
)

const (
	useInterval  = time.Minute // the least time between two commands that record uses
	usePrecision = time.Hour   // a recorded use that is younger is not replaced

	maxExpiryWarnings = 10
)

// ExpireCapability changes when a capability expires.
func (s *adminService) ExpireCapability(ctx context.Context, req *pb.ExpireCapabilityRequest) (*pb.ExpireCapabilityReply, error) {
	set := &pb.Command_SetExpiry{SetExpiry: &pb.SetExpiry{Id: req.Id, ValidForMs: req.ValidForMs}}
	if _, err := s.proposeAsCaller(ctx, &pb.Command{MinLevel: fsm.ExpiryLevel, Op: set}); err != nil {
		return nil, err
	}
	c, err := s.localCapability(req.Id)
	return &pb.ExpireCapabilityReply{Capability: c}, err
}

// recordUses stores which capabilities are in use, until the term ends.
func (s *adminService) recordUses(term context.Context) {
	// Another leader has served since these calls, and a restore may have given their ids to other capabilities.
	defer func() { s.Guard.ForgetUses(s.Guard.ListUsed()) }()
	for retry.Sleep(term, useInterval) == nil {
		used := s.Guard.ListUsed()
		note := &pb.NoteUsed{}
		isDue := false
		s.Store.View(func(st *fsm.State) {
			for _, id := range used {
				if c, ok := st.Capability(id); ok && st.Now()-c.Used > usePrecision.Milliseconds() {
					note.Ids = append(note.Ids, id)
				}
			}
			isDue = st.FeatureLevel() >= fsm.ExpiryLevel && (len(note.Ids) > 0 || st.UsesSince() == 0)
		})
		if isDue {
			if _, err := s.Store.Propose(term, &pb.Command{MinLevel: fsm.ExpiryLevel, Op: &pb.Command_NoteUsed{NoteUsed: note}}); err != nil {
				continue // the next round tries again
			}
		}
		s.Guard.ForgetUses(used)
	}
}

// addRecentUses completes a list with the uses that this node has not recorded yet.
func (s *adminService) addRecentUses(list *pb.ListCapabilitiesReply) {
	used := s.Guard.ListUsed()
	for _, c := range list.Capabilities {
		if _, isUsed := slices.BinarySearch(used, c.Id); isUsed {
			c.UsedMs = list.NowMs
		}
	}
}

// listExpiring returns the capabilities that expire soon and are in use, and the state's time.
func (c *common) listExpiring() (expiring []*fsm.Capability, now int64) {
	c.Store.View(func(st *fsm.State) {
		now = st.Now()
		for k := range st.Capabilities() {
			if k.ExpiresSoon(now) && now-k.Used < fsm.ExpiryNotice {
				expiring = append(expiring, k)
			}
		}
	})
	return expiring, now
}

func (c *common) listExpiryWarnings() (warnings []string) {
	expiring, now := c.listExpiring()
	for _, k := range expiring[:min(len(expiring), maxExpiryWarnings)] {
		warnings = append(warnings, auth.DescribeExpiry(k, now))
	}
	if len(expiring) > maxExpiryWarnings {
		warnings = append(warnings, "more capabilities expire soon: 'weir cap list' shows them")
	}
	return warnings
}

// expiryMetric has a series for each capability that listExpiring returns.
type expiryMetric struct {
	*common
	desc *prometheus.Desc
}

func newExpiryMetric(c *common) expiryMetric {
	return expiryMetric{c, prometheus.NewDesc("weir_capability_expiry_seconds",
		"When a capability that is in use and about to expire does so, in seconds since 1970.", []string{"capability"}, nil)}
}

// Describe implements prometheus.Collector.
func (m expiryMetric) Describe(out chan<- *prometheus.Desc) { out <- m.desc }

// Collect implements prometheus.Collector.
func (m expiryMetric) Collect(out chan<- prometheus.Metric) {
	expiring, _ := m.listExpiring()
	for _, k := range expiring {
		out <- prometheus.MustNewConstMetric(m.desc, prometheus.GaugeValue, float64(k.Expires)/1000, k.ID)
	}
}
