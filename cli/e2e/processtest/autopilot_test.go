//go:build linux

package processtest

import (
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// untilMembers waits until the sorted names of the members equal want. Members without a vote are
// in parentheses, as in "(n1) n2 n3".
func (w *world) untilMembers(want string) {
	w.t.Helper()
	w.WaitUntil("the members "+want, func() bool {
		list, _ := w.AdminClient.Members().ListMembers(w.ctx, &pb.ListMembersRequest{})
		members := slices.SortedFunc(slices.Values(list.GetMembers()), func(a, b *pb.Member) int { return strings.Compare(a.Name, b.Name) })
		var names []string
		for _, m := range members {
			if m.Suffrage != "voter" {
				m.Name = "(" + m.Name + ")"
			}
			names = append(names, m.Name)
		}
		return strings.Join(names, " ") == want
	})
}

// A standby takes over from a dead leader and gives its vote back; an operator's demotion survives
// a restart; a dead node is removed. A build runs through all of it.
func TestAutopilot(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	t.Parallel()
	w := start(t, local.Config{Nodes: 5, NodeFlags: map[string][]string{
		"n1": {"--zone=a"}, "n2": {"--zone=b"}, "n3": {"--zone=c"}, "n4": {"--zone=a", "--standby"}, "n5": {"--zone=b", "--standby"},
	}})
	raft := func(args string) string { return w.ok(w.AdminFile, strings.Fields("raft "+args)...) }
	n1, n2, n3, n4, n5 := w.Nodes[0], w.Nodes[1], w.Nodes[2], w.Nodes[3], w.Nodes[4]
	w.createClient("tests")
	w.worker("p", "w", w.createPool("p", nil), 1)
	build := w.gatedJob("p", "build")
	w.awaitAttempt(build, 1)
	w.WaitUntil("the newest feature level", func() bool { s := w.NodeStatus(n1); return s != nil && s.AgreedLevel == s.FeatureLevel })
	w.checkRefused(w.weir(w.AdminFile, "raft", "autopilot", "set", "--min-voters", "2"), 4, "use 3 to 9")
	raft("autopilot set --stable-after 1s --leader-zone a")
	w.untilMembers("n1 n2 n3 (n4) (n5)")
	w.WaitUntil("a leader in zone a", func() bool { return w.NodeStatus(n1).GetState() == "leader" })
	for zone, warns := range map[string]bool{"a": false, "nowhere": true} {
		// The leader learns the zones a moment after its election.
		wrong := func(a answer) bool { return a.Code != 0 || strings.Contains(a.Err, "no node is in zone") != warns }
		if a := w.repeatWhile(w.AdminFile, []string{"raft", "autopilot", "set", "--leader-zone", zone}, wrong); wrong(a) {
			t.Errorf("leader zone %s: exit code %d, %q", zone, a.Code, a.Err)
		}
	}
	raft("autopilot set --leader-zone a,c")
	w.checkRefused(w.weir(w.AdminFile, "raft", "autopilot", "set", "--leader-zone", "a,c,a"), 4, "names a twice")
	if out := strings.Join(strings.Fields(raft("autopilot get -o json=v2")), ""); !strings.Contains(out, `"leader_zone":"a","leader_zones":["a","c"]`) {
		t.Errorf("the settings are %s", out)
	}

	// Wait until every node has reported its zone, because a node cannot do so once it is dead.
	w.awaitOutput("raft autopilot health", "n1 a ", "n2 b ", "n3 c ", "n4 a ", "n5 b ")
	w.awaitOutput("status", "The cluster survives the loss of any zone.")
	w.killNode(n1)
	w.untilMembers("(n1) n2 n3 n4 (n5)")
	w.WaitUntil("a leader in zone a again", func() bool { return w.NodeStatus(n4).GetState() == "leader" })

	// Zone a is lost. Its dead node keeps its vote, and the leader moves to c, the second preferred
	// zone.
	w.killNode(n4)
	w.WaitUntil("a leader in zone c", func() bool { return w.NodeStatus(n3).GetState() == "leader" })
	w.awaitOutput("status", "would not survive the loss of zone b or c", "n4 (zone a, silent)")
	w.untilMembers("(n1) n2 n3 n4 (n5)")
	w.RestartNode(n4)
	raft("autopilot set --leader-zone=")
	w.WaitUntil("a spare voter", func() bool { return strings.Contains(raft("autopilot health"), "survives the loss of 1 voter") })
	w.RestartNode(n1)
	w.untilMembers("n1 n2 n3 (n4) (n5)")

	// Retry, because the demotion is refused while a voter lags behind.
	w.WaitUntil("the demotion", func() bool {
		return w.weir(w.AdminFile, "raft", "demote", "n2", "--force").Code == 0
	})
	w.untilMembers("n1 (n2) n3 (n4) n5")
	w.killNode(n2)
	w.RestartNode(n2)
	w.awaitOutput("raft autopilot health", "demoted")
	raft("promote n2")
	w.untilMembers("n1 n2 n3 (n4) (n5)")

	w.killNode(n5)
	raft("autopilot set --remove-dead-after 5s")
	w.untilMembers("n1 n2 n3 (n4)")
	w.checkLastZone(n5, "b")
	if out := strings.Join(strings.Fields(raft("autopilot get")), " "); out != "stable-after 1s remove-dead-after 5s min-voters 3 leader-zone -" {
		t.Errorf("the settings are %q", out)
	}
	audit := w.ok(w.AdminFile, "audit")
	for _, action := range []string{"autopilot.set", "member.promote", "member.demote"} {
		if !strings.Contains(audit, action) {
			t.Errorf("the audit lacks %s:\n%s", action, audit)
		}
	}
	w.finishInFirstAttempt(build)
}

// The next leader has not seen the standby work for long, so it refuses the removal at first.
func TestRemovalOfTheLeaderWaitsForTheStandby(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	t.Parallel()
	w := start(t, local.Config{Nodes: 4, NodeFlags: map[string][]string{
		"n1": {"--zone=a"}, "n2": {"--zone=b"}, "n3": {"--zone=c"}, "n4": {"--zone=a", "--standby"},
	}})
	w.WaitUntil("the newest feature level", func() bool { s := w.NodeStatus(w.Nodes[0]); return s != nil && s.AgreedLevel == s.FeatureLevel })
	w.ok(w.AdminFile, "raft", "autopilot", "set", "--stable-after", "2s")
	w.untilMembers("n1 n2 n3 (n4)")
	w.WaitUntil("n1 to lead, and to have seen the standby work", func() bool {
		if w.NodeStatus(w.Nodes[0]).GetState() != "leader" {
			w.weir(w.AdminFile, "raft", "transfer", "n1")
			return false
		}
		report, _ := w.AdminClient.Members().GetAutopilot(w.ctx, &pb.GetAutopilotRequest{})
		isNew := func(m *pb.MemberHealth) bool { return m.Health != "ok" || m.ForMs < 4000 || m.Role.GetZone() == "" }
		return report != nil && !slices.ContainsFunc(report.Members, isNew)
	})
	w.ok(w.AdminFile, "raft", "remove", "n1")
	w.untilMembers("n2 n3 n4")
	w.checkRefused(w.weir(w.AdminFile, "raft", "remove", "n4"), 4, "--force")
}

// checkLastZone checks that a new leader knows the zone of a removed node.
func (w *world) checkLastZone(removed *local.Node, zone string) {
	w.t.Helper()
	w.WaitUntil("another leader", func() bool { return w.weir(w.AdminFile, "raft", "transfer").Code == 0 })
	report, err := w.AdminClient.Members().GetAutopilot(w.ctx, &pb.GetAutopilotRequest{})
	w.Must(err)
	if !slices.ContainsFunc(report.LastZones, func(z *pb.NodeZone) bool { return z.Name == removed.Name && z.Zone == zone }) {
		w.t.Errorf("the last zones are %v, and lack zone %s of %s", report.LastZones, zone, removed.Name)
	}
}

// finishInFirstAttempt lets the gated job "build" finish. It checks that the job was never
// restarted, and that it succeeds.
func (w *world) finishInFirstAttempt(build uint64) {
	w.t.Helper()
	if j := w.job(build); len(j.Attempts) != 1 {
		w.t.Fatalf("the build was started again: %v", j)
	}
	w.touch("build-1")
	if j := w.waitForJob(build); j.Outcome.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED {
		w.t.Errorf("the build ended with %v", j.Outcome)
	}
}
