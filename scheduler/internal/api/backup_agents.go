package api

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/proto/pb"
)

const (
	// agentFailureLifetime is how long a reported failure counts. A failing agent repeats its report
	// every minute, so a new leader learns of it, and the warning ends once the agent is turned off.
	agentFailureLifetime = 5 * time.Minute
	maxFailingAgents     = 20
	maxAgentHostLen      = 100
)

var notInHostName = lazyregexp.New(`[^A-Za-z0-9._-]`)

// failingAgents remembers the machines whose snapshot agents fail. Its zero value is ready for use.
type failingAgents struct {
	mu         sync.Mutex
	reportedAt map[string]time.Time // by host
}

// ReportAgent records whether a snapshot agent fails.
func (s *backupService) ReportAgent(_ context.Context, req *pb.ReportAgentRequest) (*pb.ReportAgentReply, error) {
	s.failingAgents.recordReport(req, time.Now())
	return &pb.ReportAgentReply{}, nil
}

// FailingAgentsWarning names the machines whose snapshot agents have told this node that they fail,
// or returns "". Anyone may read a node's warnings, so the reason stays in the agent's log.
func (s *Server) FailingAgentsWarning() string {
	hosts := s.backups.failingAgents.listHosts(time.Now())
	if len(hosts) == 0 {
		return ""
	}
	return fmt.Sprintf("'weir snapshot agent' cannot store snapshots on %s: read its log there; set-up runs it as the service weir-backup",
		strings.Join(hosts, ", "))
}

func (f *failingAgents) recordReport(report *pb.ReportAgentRequest, now time.Time) {
	host := notInHostName.ReplaceAllString(report.Host[:min(len(report.Host), maxAgentHostLen)], "?")
	f.mu.Lock()
	defer f.mu.Unlock()
	f.dropOldReports(now)
	delete(f.reportedAt, host)
	if !report.Failing || len(f.reportedAt) >= maxFailingAgents {
		return
	}
	if f.reportedAt == nil {
		f.reportedAt = map[string]time.Time{}
	}
	f.reportedAt[host] = now
}

func (f *failingAgents) listHosts(now time.Time) []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.dropOldReports(now)
	return slices.Sorted(maps.Keys(f.reportedAt))
}

// dropOldReports must be called with the lock held.
func (f *failingAgents) dropOldReports(now time.Time) {
	maps.DeleteFunc(f.reportedAt, func(_ string, at time.Time) bool { return now.Sub(at) > agentFailureLifetime })
}
