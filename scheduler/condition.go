package scheduler

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/backup"
	"github.com/weirbuild/weir/scheduler/stopcheck"
)

// self implements api.Self for this node.
type self struct{ *Server }

// Describe completes a node's status with facts that the Raft node does not have, and with warnings
// about anything that needs attention soon.
func (s self) Describe(st *pb.NodeStatus) {
	st.FeatureLevel = s.featureLevel()
	st.NowMs = s.wallTime().UnixMilli()
	st.BucketError = s.files.BucketError()
	st.Storage = s.files.DescribeStorage()
	logTrouble := cmp.Or(s.logs.Trouble(), s.space.fullLogDiskWarning())
	st.Storage.FilesError = cmp.Or(st.Storage.FilesError, logTrouble)
	st.Storage.LogBudgetBytes = s.logBudgetBytes()
	st.Zone = s.cfg.Zone
	st.Standby = s.cfg.Standby
	st.Unreachable = s.pilot.Unreachable()
	var last *pb.Backup
	s.store.View(func(state *fsm.State) {
		st.AgreedLevel = state.FeatureLevel()
		last = state.LastBackup()
	})
	st.LastBackupMs = last.GetSavedMs()
	st.CertificateExpiresMs = s.expiry.expiresAt().UnixMilli()
	u := s.space.lastUsage()
	st.DiskFreeBytes = u.free
	st.DiskBytes = u.size
	st.ClockSkewMs = s.clocks.currentSkew().Milliseconds()
	st.StateHashes = stateHashes(s.store)
	ends, _ := s.expiry.warningAt(time.Now())
	all := []string{st.Warning, ends, s.space.lowSpaceWarning(), logTrouble, s.clocks.skewWarning(),
		s.clocks.clusterTimeWarning(), s.same.currentWarning(), s.logs.Away(), s.logs.Unmoved()}
	st.Shortage = s.mux.DescriptorWarning()
	all = append(all, st.Shortage, s.leader.LostArtifactsWarning())
	keys, unused := describeKeys(s.tls.State(), s.store.Node().GossipKeyState())
	st.Keys = keys
	all = slices.Concat(all, s.files.Warnings(), unused)
	if st.State == statename.NodeLeader { // only the leader gives these cluster-wide warnings
		all = append(all, staleBackupWarning(last, s.store.Now()), s.api.FailingAgentsWarning(), twinZonesWarning(s.recordedRoles()))
		all = append(all, s.api.AccessWarnings()...)
	}
	st.Warnings = slices.DeleteFunc(all, func(w string) bool { return w == "" })
	st.Warning = strings.Join(st.Warnings, "; ")
}

// ReportSettings returns the settings that a replacement of this node needs, or nil.
func (s self) ReportSettings() *pb.NodeSettings {
	if s.cfg.ReportSettings == nil {
		return nil
	}
	return s.cfg.ReportSettings()
}

// statusOf asks a member for its status.
func (s *Server) statusOf(ctx context.Context, p raftnode.Peer, req *pb.StatusRequest) (*pb.NodeStatus, error) {
	if p.ID == s.store.Node().ID() {
		return s.api.Membership.Status(ctx, req)
	}
	conn, err := s.peers.Conn(string(p.ID))
	if err != nil {
		return nil, err
	}
	status, err := pb.NewMembershipClient(conn).Status(ctx, req)
	if err == nil && status.NodeId != string(p.ID) {
		return nil, fmt.Errorf("another node answers at the address of %s", p)
	}
	return status, err
}

// twinZonesWarning returns a warning if the names of some zones differ only in case.
func twinZonesWarning(roles []*pb.MemberRole) string {
	var zones []string
	for _, r := range roles {
		zones = append(zones, r.Zone)
	}
	twins := stopcheck.FindTwinZones(zones)
	if len(twins) == 0 {
		return ""
	}
	return "the zones " + strings.Join(twins,
		" and ") + " differ only in case, but get votes as separate sites: correct 'zone' on their nodes, and restart these"
}

// staleBackupWarning returns a warning if the newest backup is older than three intervals of the agent
// that stored it.
func staleBackupWarning(last *pb.Backup, now int64) string {
	age := now - last.GetSavedMs()
	if last.GetEveryMs() <= 0 || age <= 3*last.GetEveryMs() {
		return ""
	}
	words := func(ms int64) string { return formatDuration(time.Duration(ms) * time.Millisecond) }
	warning := fmt.Sprintf("the last backup is %s old, but 'weir snapshot agent' was set to store one every %s: "+
		"look at its log, or start it again; set-up runs it as the service weir-backup", words(age), words(last.GetEveryMs()))
	if last.To != "" && !backup.IsOnNode(last) { // anyone may read the status, so the warning does not name last.To
		warning += " (snapshots in " + backup.NodeDir + " do not count)"
	}
	return warning
}
