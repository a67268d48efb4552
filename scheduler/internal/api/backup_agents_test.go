package api

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/proto/pb"
)

func TestFailingAgentsAreNamedForAWhile(t *testing.T) {
	var agents failingAgents
	start := time.Unix(0, 0)
	for _, step := range []struct {
		minute  time.Duration
		host    string
		failing bool
		want    string
	}{
		{0, "n1", false, ""},
		{0, "n2", true, "n2"},
		{1, "n1", false, "n2"},
		{2, "n3\x1b[2J", true, "n2 n3??2J"},
		{4, "n2", true, "n2 n3??2J"},
		{8, "n1", false, "n2"},
		{8, "n2", false, ""},
	} {
		now := start.Add(step.minute * time.Minute)
		agents.recordReport(&pb.ReportAgentRequest{Host: step.host, Failing: step.failing}, now)
		if got := strings.Join(agents.listHosts(now), " "); got != step.want {
			t.Errorf("after %+v, the failing agents are %q", step, got)
		}
	}
	for i := range 2 * maxFailingAgents {
		agents.recordReport(&pb.ReportAgentRequest{Host: fmt.Sprint(i, strings.Repeat("x", 1000)), Failing: true}, start)
	}
	if hosts := agents.listHosts(start); len(hosts) != maxFailingAgents || len(hosts[0]) != maxAgentHostLen {
		t.Errorf("the node keeps %q", hosts)
	}
}
