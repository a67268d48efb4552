package api

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/protocol/statustext"
	"github.com/weirbuild/weir/internal/protocol/timelimit"
	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/raftnode"
)

// Survey explains why there is no leader: it asks every member for its state.
// Callers that wait at the same time share one survey.
type Survey struct {
	RoundTrip timelimit.RoundTrip

	Name  string        // this node's name
	Self  func() string // describes this node's state in a few words
	Disk  func() string // says what is wrong with this node's disk, or returns ""
	Peers Peers

	mu   syncs.WaitMutex // held during a survey, so that callers share it
	text string
	at   time.Time
}

// NoLeader returns the error of a call for which no leader was found. It says which node
// answered, what the other nodes report, and what to do.
func (s *Survey) NoLeader() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.at) > time.Second {
		s.text = s.surveyMembers()
		s.at = time.Now()
	}
	return &fsm.Refusal{Kind: reason.NoLeader, Message: s.text}
}

func (s *Survey) surveyMembers() string {
	members := s.Peers.Members()
	others := make([]raftnode.Member, 0, len(members))
	for _, m := range members {
		if m.Name != s.Name {
			others = append(others, m)
		}
	}
	statuses, states := s.queryMembers(others)
	var b strings.Builder
	fmt.Fprintf(&b, "no leader, nothing was changed: node %s answers (%s)", s.Name, s.Self())
	for _, line := range statuses {
		b.WriteString("; " + line)
	}
	b.WriteString(". " + s.countVoters(members, states).recoveryAdvice())
	return b.String()
}

// nodeState is the state in which a survey found a member.
type nodeState int

const (
	silent nodeState = iota
	up
	ailing  // it answers, but its disk fails
	emptied // it answers under the member's name, but has lost its data and so its vote
)

// electorate counts the voters and those that can vote now.
type electorate struct {
	voters, up int
	emptied    []string // names of the voters that have lost their data
	ailing     []string // names of the voters whose disks fail
}

func (s *Survey) countVoters(members []raftnode.Member, states map[string]nodeState) (e electorate) {
	for _, m := range members {
		if !m.Voter {
			continue
		}
		e.voters++
		state := states[m.Name]
		if m.Name == s.Name {
			state = up
			if s.Disk() != "" {
				state = ailing
			}
		}
		switch state {
		case up:
			e.up++
		case ailing:
			e.up++
			e.ailing = append(e.ailing, m.Name)
		case emptied:
			e.emptied = append(e.emptied, m.Name)
		}
	}
	return e
}

const lastResort = "If the data of most nodes is permanently lost, the last resort is '" + statustext.RecoverCommand + "'"

func (e electorate) recoveryAdvice() string {
	need := e.voters/2 + 1
	switch {
	case e.voters <= 1:
		return "See 'weir status' for what this node waits for"
	case e.up < need && len(e.emptied) > 0:
		return fmt.Sprintf("%d of %d nodes must be up with their data, and only %d answered with it. These nodes are empty and cannot vote: %s. "+
			"Stop them, restore their data directories and start them again, "+
			"or start other nodes that still have their data; reads with --stale work meanwhile. %s",
			need, e.voters, e.up, strings.Join(e.emptied, ", "), lastResort)
	case e.up < need:
		return fmt.Sprintf("%d of %d nodes must be up and reach each other, and only %d answered: "+
			"start or reconnect another node; reads with --stale work meanwhile. %s", need, e.voters, e.up, lastResort)
	case len(e.ailing) > 0:
		return fmt.Sprintf("Enough nodes are up, but some have failing disks (see above): %s. "+
			"Make room on these disks, or repair them: the cluster then recovers automatically; reads with --stale work meanwhile",
			strings.Join(e.ailing, ", "))
	default:
		return "Enough nodes are up, and they elect a leader as soon as they reach each other: try again in a moment"
	}
}

// queryMembers returns one line for each node, and the nodes' states by name.
func (s *Survey) queryMembers(others []raftnode.Member) (lines []string, states map[string]nodeState) {
	ctx, cancel := context.WithTimeout(context.Background(), timelimit.Survey.At(s.RoundTrip))
	defer cancel()
	lines = make([]string, len(others))
	found := make([]nodeState, len(others))
	var wg sync.WaitGroup
	for i, m := range others {
		wg.Go(func() { lines[i], found[i] = s.queryMember(ctx, m) })
	}
	wg.Wait()
	states = map[string]nodeState{}
	for i, state := range found {
		states[others[i].Name] = state
	}
	return lines, states
}

func (s *Survey) queryMember(ctx context.Context, m raftnode.Member) (string, nodeState) {
	who := fmt.Sprintf("node %s (%s)", m.Name, m.Address)
	conn, err := s.Peers.Conn(string(m.ID))
	if err != nil {
		return who + ": " + err.Error(), silent
	}
	reply, err := pb.NewMembershipClient(conn).Status(ctx, &pb.StatusRequest{})
	switch {
	case err != nil:
		return who + " does not answer: " + client.Brief(err), silent
	case reply.NodeId != string(m.ID):
		return who + " answers as a new node: it has lost its data", emptied
	}
	state := up
	if reply.Disk != "" {
		state = ailing
	}
	return who + " answers: " + describeStatus(reply), state
}

func describeStatus(n *pb.NodeStatus) string {
	text := n.State
	if n.LeaderName != "" {
		text += ", follows " + n.LeaderName
	}
	if n.Why != "" {
		text += ", " + n.Why
	}
	return text
}
