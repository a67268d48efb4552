package autopilot

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/raftnode"
)

// parseMembers reads members such as "a1:voter:silent". A name's first letter is its zone; n is none.
func parseMembers(text string) cluster {
	c := cluster{led: time.Hour, stableAfter: 5 * time.Second, removeDeadAfter: time.Hour, minVoters: 3}
	for word := range strings.FieldsSeq(text) {
		parts := strings.Split(word, ":")
		is := func(what string) bool { return slices.Contains(parts, what) }
		m := member{zone: strings.Trim(word[:1], "n"), standby: is("standby"), demoted: is("demoted"), ready: !is("unready"), lasted: time.Minute}
		m.Name, m.ID, m.Health = parts[0], raftnode.NodeID(parts[0]), raftnode.Healthy
		m.Leader, m.Voter = is("leader"), is("leader") || is("voter")
		if is("silent") || is("dead") {
			m.Health = raftnode.Silent
		}
		if is("dead") {
			m.lasted = 2 * time.Hour
		}
		if is("just") {
			m.lasted = time.Second
		}
		if is("behind") {
			m.Health = raftnode.CatchingUp
		}
		if is("preferred") && m.zone != "" && !slices.Contains(c.leaderZones, m.zone) {
			c.leaderZones = append(c.leaderZones, m.zone)
		}
		for _, part := range parts {
			if id, ok := strings.CutPrefix(part, "misses-"); ok {
				m.unreachable = append(m.unreachable, id)
			}
		}
		c.hasJustShrunk = c.hasJustShrunk || is("shrunk")
		if is("five") {
			c.minVoters = 5
		}
		if is("elected") {
			c.led = 2 * c.stableAfter
		}
		c.members = append(c.members, m)
	}
	return c
}

// apply changes the members as a step says.
func (c *cluster) apply(s step) {
	i := slices.IndexFunc(c.members, func(m member) bool { return m.Peer == s.member })
	switch s.action {
	case promote, demote:
		c.members[i].Voter = s.action == promote
	case remove:
		c.members = slices.Delete(c.members, i, i+1)
	case transfer:
		for j := range c.members {
			c.members[j].Leader = i == j
		}
	}
}

// stepUntilStable applies the planned steps until there are none, and checks that no step leaves
// too few working voters.
func stepUntilStable(t *testing.T, c *cluster) string {
	t.Helper()
	var steps []string
	for plan := c.planSteps(); len(plan) > 0; plan = c.planSteps() {
		before := c.currentVoters()
		for _, s := range plan {
			steps = append(steps, fmt.Sprint(s.action, " ", s.member.Name))
			m, _ := c.findMember(s.member.Name)
			isWrongPromotion := s.action == promote && (m.demoted || s.isAbsent == c.isStable(m))
			if isWrongPromotion || (s.action == demote && m.Leader) || len(steps) > 30 {
				t.Fatalf("%q in %+v", steps, c)
			}
			c.apply(s)
			if before.hasMajority(member.isHealthy) && !c.currentVoters().hasMajority(member.isHealthy) {
				t.Fatalf("%q leave no majority: %+v", steps, c)
			}
		}
		if c.keepsZoneRule(before) && c.currentVoters().count(c.isWorking) < min(c.minVoters, before.count(c.isWorking)) {
			t.Fatalf("%q leave too few voters: %+v", steps, c)
		}
	}
	return strings.Join(steps, ", ")
}

func TestSteps(t *testing.T) {
	for _, c := range []struct{ what, members, want string }{
		{"without zones all keep their votes", "n1:leader n2:voter n3:voter n4:voter:silent n5:voter n6", ""},
		{"one of three stays, however dead", "n1:leader n2:voter n3:voter:dead", ""},
		{"until its replacement votes", "n1:leader n2:voter n3:voter:dead n4:voter", "remove n3"},
		{"two are silent", "n1:leader n2:voter n3:voter n4:voter:dead n5:voter:silent:just", ""},
		{"a standby waits", "a1:leader a2:standby b1:voter c1:voter", ""},
		{"also through a restart", "a1:voter:silent:just a2:standby b1:leader c1:voter", ""},
		{"it takes over", "a1:voter:silent a2:standby b1:leader b2:standby c1:voter", "demote a1, promote a2"},
		{"unless it was demoted", "a1:voter:silent a2:demoted b1:leader c1:voter", ""},
		{"the node is back", "a1:just a2:standby:voter b1:leader c1:voter", ""},
		{"and stable", "a1 a2:standby:voter b1:leader c1:voter", "promote a1, demote a2"},
		{"and its standby leads", "a1 a2:standby:leader b1:voter c1:voter", "transfer leadership b1, promote a1, demote a2"},
		{"but is not ready", "a1:unready a2:standby:voter b1:leader c1:voter", ""},
		{"and its standby fails", "a1:unready a2:standby:voter:silent b1:leader c1:voter", "demote a2, promote a1"},
		{"two zones fail over", "a1:voter:silent a2 b1:voter:silent b2 c1:leader d1:voter e1:voter", "demote b1, demote a1, promote b2, promote a2"},
		{"during a restart elsewhere too", "a1:voter:silent a2:standby b1:leader c1:voter:just", "demote a1, promote a2"},
		{"among equals the vote stays", "a1 a2:voter b1:leader c1:voter", ""},
		{"a silent zone keeps its vote", "a1:voter:silent b1:leader b2:standby c1:voter", ""},
		{"two zones add a vote, the leader's last", "a1:leader a2 b1:voter b2:standby c1:voter:silent", "promote b2, promote a2"},
		{"and give them back, the leader's first", "a1:leader a2:voter b1:voter b2:standby:voter c1:voter", "demote a2, demote b2"},
		{"once the third is stable", "a1:leader a2:voter b1:voter b2:standby:voter c1:voter:just", ""},
		{"one of four zones is lost", "a1:leader a2 b1:voter c1:voter d1:voter:silent", "demote d1"},
		{"five voters are wanted", "a1:leader:five a2 b1:voter b2 c1:voter c2", "promote b2, promote a2"},
		{"and their zone is lost", "a1:voter:silent:five a2:voter:silent b1:leader b2:voter c1:voter", ""},
		{"a fourth vote would be half", "a1:leader:five a2 b1:voter c1:voter", ""},
		{"a zone has the majority", "a1:leader a2:voter b1:voter c1", "promote c1, demote a2"},
		{"while the third is cut off", "a1:leader a2:voter b1:voter b2 c1:silent", "promote c1, promote b2"},
		{"without a spare node", "a1:leader a2:voter b1:voter c1:silent", "promote c1, demote a2"},
		{"while both others are cut off", "a1:leader a2:voter b1:voter:silent c1:silent", ""},
		{"a node with an empty disk catches up", "a1:leader a2 b1:voter c1:behind", ""},
		{"or has not told its zone", "a1:leader a2 b1:voter n1:just", ""},
		{"also among five voters", "a1:leader a2:voter b1:voter b2:voter n1:just", ""},
		{"or has not joined yet", "a1:leader:shrunk a2:voter b1:voter b2:voter", ""},
		{"a node that others cannot reach displaces no standby", "a1 a2:standby:leader b1:voter:misses-a1 c1:voter", ""},
		{"a preferred node could not win", "a1:voter a2:voter b1:leader:five b2:voter:silent c1:voter:preferred:misses-a1:misses-a2", ""},
		{"the last node of the third zone stays", "a1:leader a2:voter b1:voter b2:voter c1:voter:dead", ""},
		{"unless the operator gives it up", "a1:leader a2 b1:voter c1:dead:demoted", "promote a2, remove c1"},
		{"two zones", "a1:leader a2 b1:voter", "promote a2"},
		{"all in one zone", "a1:voter a2:voter a3:voter a4:leader", "demote a3"},
		{"a preferred zone", "a1:leader b1:voter:preferred c1:voter", "transfer leadership b1"},
		{"whose node does not serve", "a1:leader b1:voter:preferred:unready c1:voter", ""},
		{"a new leader stays for a while", "b1:voter:preferred a1:leader:elected c1:voter", ""},
		{"but not if the first zone has failed", "a1:voter:silent:preferred b1:voter:preferred c1:leader:elected", "transfer leadership b1"},
		{"the second zone keeps it", "a1:voter:silent:preferred b1:leader:preferred c1:voter:preferred", ""},
		{"until the first is back", "a1:voter:preferred b1:leader:preferred c1:voter", "transfer leadership a1"},
	} {
		if got := stepUntilStable(t, new(parseMembers(c.members))); got != c.want {
			t.Errorf("%s: %q, want %q", c.what, got, c.want)
		}
	}
}

// For any cluster, autopilot eventually plans no more steps. Unless it is waiting for a member, the
// voters then satisfy keepsZoneRule, and each zone with a stable candidate has a working voter.
func TestComesToRest(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	for range testenv.Shrink(t, 5000, 1000) {
		text := "a0:leader"
		for i := range r.IntN(8) {
			text += fmt.Sprintf(" %c%d", "abcdn"[r.IntN(5)], i+1)
			for word := range strings.FieldsSeq("voter voter voter voter standby standby demoted silent dead just unready preferred") {
				if r.IntN(6) == 0 {
					text += ":" + word
				}
			}
		}
		c := parseMembers(text)
		for i, m := range c.members {
			c.members[i].Voter = m.Voter && !m.demoted
		}
		steps := stepUntilStable(t, &c)
		if !c.mayMoveTo(c.chooseVoters()) {
			continue
		}
		if !c.keepsZoneRule(c.currentVoters()) {
			t.Fatalf("%s: after %q a zone has half of the votes", text, steps)
		}
		for _, m := range c.rankCandidates() {
			if c.isStable(m) && c.currentVoters().count(func(o member) bool { return o.zone == m.zone && c.isWorking(o) }) == 0 {
				t.Fatalf("%s: after %q zone %s has no voter", text, steps, m.zone)
			}
		}
	}
}

func TestRemovalGivesTheVoteToAStandby(t *testing.T) {
	for _, c := range []struct{ members, leaving, promoted, refusal string }{
		{"a1:leader a2 b1:voter b2 c1:voter", "b1", "b2", ""},
		{"a1:leader a2 b1:voter b2 c1:voter", "a1", "a2", ""},
		{"a1:leader a2 b1:voter b2 c1:voter", "b2", "", ""},
		{"a1:leader a2 b1:voter b2 c1:voter", "c1", "", "the only node of zone c"},
		{"a1:leader a2 b1:voter b2 c1:voter:dead", "c1", "", ""},
		{"a1:leader b1:voter b2:unready c1:voter", "b1", "", ""},
		{"a1:leader b1:voter b2:just c1:voter", "b1", "", "the standby b2 can take over the vote in 5s"},
		{"a1:leader b1:voter b2:just:unready c1:voter", "b1", "", "the standby b2 can take over the vote in 5s"},
		{"a1:leader a2:voter b1:voter b2", "a2", "b2", ""},
		{"n1:leader n2:voter n3:voter", "n3", "", ""},
	} {
		steps, err := parseMembers(c.members).planBeforeRemoval(c.leaving)
		promoted := ""
		for _, s := range steps {
			promoted += s.member.Name
		}
		if promoted != c.promoted || (err == nil) != (c.refusal == "") || !strings.Contains(fmt.Sprint(err), c.refusal) {
			t.Errorf("%+v: promoted %q, %v", c, promoted, err)
		}
	}
}

// A joiner that gets ErrNoVote reports that it is ready, and an operator then stops the next node.
func TestJoinerWaitsWhileVotesAreMissing(t *testing.T) {
	for _, c := range []struct {
		members, joiner string
		waits           bool
	}{
		{"a1:leader b1:voter c1:unready", "c1", true},
		{"a1 a2:leader:standby b1:voter c1:unready", "c1", true},        // the leader first hands over
		{"a1 a2:leader:standby b1:voter c1 c2:unready", "c2", true},     // and c1 is to get the vote
		{"a1:leader:shrunk a2:unready b1:voter", "a2", true},            // a third zone may yet return
		{"a1:unready a2:leader:standby b1:voter c1:voter", "a1", false}, // a2 keeps the vote until a1 is ready
		{"a1:leader a2:unready b1:voter c1:voter", "a2", false},
		{"a1:leader a2:unready b1:voter c1:voter:silent", "a2", false},
		{"a1:leader a2:unready b1:voter c1:behind", "a2", false},
	} {
		err := parseMembers(c.members).mayVote(raftnode.NodeID(c.joiner))
		if waits := !errors.Is(err, raftnode.ErrNoVote); err == nil || waits != c.waits {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
