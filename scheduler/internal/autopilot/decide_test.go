package autopilot

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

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
		if is("preferred") {
			c.leaderZone = m.zone
		}
		c.members = append(c.members, m)
	}
	return c
}

// stepUntilStable takes steps until there are none, and checks that none costs too many working voters.
func stepUntilStable(t *testing.T, c *cluster) string {
	t.Helper()
	working := func() int {
		return c.countMembers(func(m member) bool { return m.Voter && m.Health == raftnode.Healthy })
	}
	var steps []string
	for s := c.nextStep(); s.action != ""; s = c.nextStep() {
		steps = append(steps, fmt.Sprint(s.action, " ", s.member.Name))
		i := slices.IndexFunc(c.members, func(m member) bool { return m.Peer == s.member })
		if s.action == promote && (c.members[i].demoted || !c.isStable(c.members[i])) || len(steps) > 30 {
			t.Fatalf("%q in %+v", steps, c)
		}
		switch s.action {
		case promote, demote:
			c.members[i].Voter, c.members[i].Leader = s.action == promote, false
		case remove:
			c.members = slices.Delete(c.members, i, i+1)
		case transfer:
			for j := range c.members {
				c.members[j].Leader = i == j
			}
		}
		if s.swap && (c.nextPromotion().action == "" || 2*working() <= c.countMembers(func(m member) bool { return m.Voter })) {
			t.Fatalf("%q leave no majority, or nobody to promote: %+v", steps, c)
		}
		if (s.action == demote && !s.swap || s.action == remove) && working() < c.minVoters {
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
		{"and stable", "a1 a2:standby:voter b1:leader c1:voter", "demote a2, promote a1"},
		{"but is not ready", "a1:unready a2:standby:voter b1:leader c1:voter", ""},
		{"and its standby fails", "a1:unready a2:standby:voter:silent b1:leader c1:voter", "demote a2, promote a1"},
		{"two zones fail over", "a1:voter:silent a2 b1:voter:silent b2 c1:leader d1:voter e1:voter", "demote b1, demote a1, promote a2, promote b2"},
		{"a restart elsewhere keeps all votes", "a1:voter:silent a2:standby b1:leader c1:voter:just", "promote a2"},
		{"among equals the vote stays", "a1 a2:voter b1:leader c1:voter", ""},
		{"a zone is lost", "a1:voter:silent b1:leader b2:standby c1:voter", "demote a1, promote b2"},
		{"and is back", "a1 b1:leader b2:standby:voter c1:voter", "demote b2, promote a1"},
		{"all in one zone", "a1:voter a2:voter a3:voter a4:leader", "demote a3"},
		{"a preferred zone", "a1:leader b1:voter:preferred c1:voter", "transfer leadership b1"},
		{"whose node does not serve", "a1:leader b1:voter:preferred:unready c1:voter", ""},
	} {
		if got := stepUntilStable(t, new(parseMembers(c.members))); got != c.want {
			t.Errorf("%s: %q, want %q", c.what, got, c.want)
		}
	}
}

// Any cluster comes to rest, and then each zone with a stable candidate has a voter that works.
func TestComesToRest(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	for range 5000 {
		text := "a0:leader"
		for i := range r.IntN(8) {
			text += fmt.Sprintf(" %c%d", "abcdn"[r.IntN(5)], i+1)
			for _, word := range strings.Fields("voter voter voter voter standby standby demoted silent dead just unready preferred") {
				if r.IntN(6) == 0 {
					text += ":" + word
				}
			}
		}
		c := parseMembers(text)
		steps := stepUntilStable(t, &c)
		for _, m := range c.rankCandidates() {
			if c.isStable(m) && c.countMembers(func(o member) bool { return o.zone == m.zone && o.Voter && c.isWorking(o) }) == 0 {
				t.Fatalf("%s: after %q zone %s has no voter", text, steps, m.zone)
			}
		}
	}
}
