package files

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/bytesize"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/zones"
)

const (
	// safeCopies is how many copies must stay when a node goes: one of them may be damaged, unnoticed.
	safeCopies = 2
	// recountDelay lets the last copies of new bundles arrive, which follow the majority's.
	recountDelay = 200 * time.Millisecond
)

// Risk counts the artifacts and sources that depend on a member.
type Risk struct {
	Only       int    // with a piece that no other running node has, and that this member has or may have
	Scarce     int    // with a piece that would keep too few copies without this member
	OnlyInZone int    // with a piece that no running node outside this member's zone has
	Copying    string // says what the other members lack of those, if Scarce is not 0
}

// AssessRisks says for each member what stopping it would put at risk. Members that the leader does
// not hear are not asked.
func (s *Service) AssessRisks(ctx context.Context) (map[raftnode.NodeID]Risk, error) {
	st := s.Store.Copy(nil)
	if st.NodeStorage().Bundles == 0 {
		return nil, nil
	}
	if err := s.counting.Acquire(ctx, 1); err != nil { // any capability may ask, and each count reads all records
		return nil, err
	}
	defer s.counting.Release(1)
	bundles := slices.DeleteFunc(slices.Collect(st.Bundles("")), func(b *fsm.Bundle) bool { return !isKeptOnNodes(b) || b.Kind == cacheKind })
	members := s.node.Members()
	heard := slices.DeleteFunc(slices.Clone(members), func(m raftnode.Member) bool { return m.Health == raftnode.Silent })
	answers, lost := s.surveyMembers(ctx, heard), s.health.currentShortfall().lost
	if answers.lacksOnlyNewBundles(st) && retry.Sleep(ctx, recountDelay) == nil {
		answers = s.surveyMembers(ctx, heard)
	}
	return answers.assessRisks(bundles, members, zones.Read(s.Store, members), lost), context.Cause(ctx)
}

// lacksOnlyNewBundles reports whether all members have answered, and lack only pieces that are still on their way.
func (v survey) lacksOnlyNewBundles(st *fsm.State) (lacks bool) {
	for _, a := range v {
		if a.err != nil {
			return false
		}
		for id := range a.missing {
			if b, ok := st.Bundle(id); ok && b.Kind != cacheKind {
				if st.Now()-b.UsedMs > stragglerTimeout.Milliseconds() {
					return false
				}
				lacks = true
			}
		}
	}
	return lacks
}

// assessRisks leaves out lost bundles: those of which no member has a piece, or had it when all last answered.
func (v survey) assessRisks(bundles []*fsm.Bundle, members []raftnode.Member, zoneOf zones.Map, lost map[string]bool) map[raftnode.NodeID]Risk {
	tallies, voters := make([]riskTally, len(members)), 0
	for _, m := range members {
		if m.Voter {
			voters++
		}
	}
	isAnyAway := false
	for i, m := range members {
		otherVoters := voters
		if m.Voter {
			otherVoters--
		}
		tallies[i] = riskTally{member: m.ID, isAway: !v.hasAnswerOf(m.ID), needed: min(safeCopies, otherVoters), lacking: map[raftnode.NodeID]int64{}}
		isAnyAway = isAnyAway || tallies[i].isAway
	}
	for _, b := range bundles {
		holders := make([][]raftnode.NodeID, len(b.Manifest.Pieces))
		for i := range holders {
			holders[i] = v.holders(pieceID{b, uint32(i)})
		}
		if (!isAnyAway || lost[b.Id]) && slices.ContainsFunc(holders, func(ids []raftnode.NodeID) bool { return len(ids) == 0 }) {
			continue
		}
		for i := range tallies {
			tallies[i].addBundle(b, holders, members)
			tallies[i].addIfOnlyInZone(holders, zoneOf)
		}
	}
	risks := map[raftnode.NodeID]Risk{}
	for _, t := range tallies {
		if t.Scarce > 0 {
			t.Copying = t.describeCopying(v, members)
		}
		risks[t.member] = t.Risk
	}
	return risks
}

func (v survey) hasAnswerOf(id raftnode.NodeID) bool {
	return slices.ContainsFunc(v, func(a answer) bool { return a.member.ID == id && a.err == nil })
}

// riskTally adds up the risk of one member.
type riskTally struct {
	Risk
	member  raftnode.NodeID
	isAway  bool
	needed  int                       // copies on the other members
	lacking map[raftnode.NodeID]int64 // bytes of the pieces that have fewer, by the member that lacks them
}

// addBundle counts a bundle, given the holders of each piece.
func (t *riskTally) addBundle(b *fsm.Bundle, holders [][]raftnode.NodeID, members []raftnode.Member) {
	isOnly, isScarce := false, false
	for i, ids := range holders {
		others, has := len(ids), slices.Contains(ids, t.member)
		if has {
			others--
		}
		isOnly = isOnly || (others == 0 && (has || t.isAway))
		if others >= t.needed {
			continue
		}
		isScarce = true
		for _, m := range members {
			if m.ID != t.member && !slices.Contains(ids, m.ID) {
				t.lacking[m.ID] += b.Manifest.Pieces[i].StoredBytes
			}
		}
	}
	if isOnly {
		t.Only++
	}
	if isScarce {
		t.Scarce++
	}
}

func (t *riskTally) addIfOnlyInZone(holders [][]raftnode.NodeID, zoneOf zones.Map) {
	isElsewhere := func(id raftnode.NodeID) bool { return !zoneOf.Together(id, t.member) }
	if slices.ContainsFunc(holders, func(ids []raftnode.NodeID) bool { return len(ids) > 0 && !slices.ContainsFunc(ids, isElsewhere) }) {
		t.OnlyInZone++
	}
}

// ListMembersOfIrreplaceableZones returns the members whose zones have the only copies of some artifacts or sources.
func (s *Service) ListMembersOfIrreplaceableZones(ctx context.Context) (ids []raftnode.NodeID, _ error) {
	risks, err := s.AssessRisks(ctx)
	for id, risk := range risks {
		if risk.OnlyInZone > 0 {
			ids = append(ids, id)
		}
	}
	return ids, err
}

func (t *riskTally) describeCopying(v survey, members []raftnode.Member) string {
	parts := map[string]bool{}
	for _, m := range members {
		if bytes := t.lacking[m.ID]; bytes > 0 && v.hasAnswerOf(m.ID) {
			parts[fmt.Sprintf("%s still has %s to copy", m.Name, bytesize.Rounded(bytes))] = true
		} else if bytes > 0 {
			parts[m.Name+" or its disk does not answer"] = true
		}
	}
	copies := "two copies"
	if t.needed == 1 {
		copies = "a copy"
	}
	return fmt.Sprintf("the other nodes do not have %s of some artifacts and uploaded directories yet (%d): %s",
		copies, t.Scarce, strings.Join(slices.Sorted(maps.Keys(parts)), ", "))
}

// ObjectToRemoval says why stored files still need a member, given by name or id, or returns "".
func (s *Service) ObjectToRemoval(ctx context.Context, nameOrID string) (string, error) {
	members := s.node.Members()
	i := slices.IndexFunc(members, func(m raftnode.Member) bool { return m.Name == nameOrID || string(m.ID) == nameOrID })
	if i < 0 || len(members) == 1 {
		return "", nil // the removal itself is refused
	}
	risks, err := s.AssessRisks(ctx)
	switch name, risk := members[i].Name, risks[members[i].ID]; {
	case err != nil:
		return "", err
	case risk.Only > 0:
		return fmt.Sprintf("no other running node has some of the artifacts and uploaded directories of node %s (%d): other nodes copy them while it runs, "+
			"so start it if it is down, and try again in a moment; 'weir raft remove %[1]s --force' removes the node and loses these files", name, risk.Only), nil
	case risk.Scarce > 0:
		return fmt.Sprintf("%s; try again when 'weir raft may-stop %s' says yes, or accept the risk with 'weir raft remove %[2]s --force'", risk.Copying, name), nil
	}
	return "", nil
}
