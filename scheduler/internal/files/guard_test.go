package files

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/zones"
)

func TestGuardKeepsTwoCopies(t *testing.T) {
	b := &fsm.Bundle{Bundle: &pb.Bundle{Id: "b", Manifest: &pb.Manifest{Pieces: []*pb.Piece{{StoredBytes: 100}, {StoredBytes: 20}}}}}
	for _, c := range []struct {
		nodes        string // the pieces that each has; "?": it does not answer; "~": it has no vote
		wasLost      bool
		want         string // for each: it may stop, copies would be scarce, or it has the only one
		copying      string // without n1
		isOnlyInZone bool   // of n1 and n2
	}{
		{nodes: "01 01 01", want: "yes yes yes"},
		{nodes: "01 01 0", isOnlyInZone: true, want: "scarce scarce yes", copying: "two copies of some artifacts and uploaded directories yet (1): n3 still has 20"},
		{nodes: "01 01 ?", isOnlyInZone: true, want: "scarce scarce yes", copying: "n3 or its disk does not answer"},
		{nodes: "01 - -", isOnlyInZone: true, want: "only scarce scarce", copying: "n2 still has 120"},
		{nodes: "0 0 -", want: "yes yes yes"},
		{nodes: "0 0 ?", isOnlyInZone: true, want: "scarce scarce only"},
		{nodes: "0 0 ?", wasLost: true, want: "yes yes yes"},
		{nodes: "01 01 -", isOnlyInZone: true, wasLost: true, want: "scarce scarce yes"},
		{nodes: "01 01", isOnlyInZone: true, want: "yes yes"},
		{nodes: "01 1", isOnlyInZone: true, want: "only yes", copying: "a copy of"},
		{nodes: "01 ~-", isOnlyInZone: true, want: "only yes"},
		{nodes: "01 01 - ~01", want: "yes yes yes yes"},
		{nodes: "01 01 01 - ?", want: "yes yes yes yes yes"},
	} {
		var members []raftnode.Member
		var answers survey
		for i, has := range strings.Fields(c.nodes) {
			var m raftnode.Member
			m.Name, m.Voter = fmt.Sprint("n", i+1), !strings.HasPrefix(has, "~")
			m.ID = raftnode.NodeID(m.Name)
			a := answer{member: m, missing: map[string][]uint32{"b": selectPieces(b, func(p pieceID) bool { return !strings.Contains(has, fmt.Sprint(p.number)) })}}
			if has == "?" {
				a.err = errors.New("no answer")
			}
			members, answers = append(members, m), append(answers, a)
		}
		risks := answers.assessRisks([]*fsm.Bundle{b}, members, zones.Map{"n1": "a", "n2": "a", "n3": "b"}, map[string]bool{"b": c.wasLost})
		var got []string
		for _, m := range members {
			switch r := risks[m.ID]; {
			case r.Only > 0:
				got = append(got, "only")
			case r.Scarce > 0:
				got = append(got, "scarce")
			default:
				got = append(got, "yes")
			}
		}
		if strings.Join(got, " ") != c.want || !strings.Contains(risks["n1"].Copying, c.copying) {
			t.Errorf("%+v: got %v and %q", c, got, risks["n1"].Copying)
		}
		if (risks["n1"].OnlyInZone > 0) != c.isOnlyInZone || risks["n3"].OnlyInZone > 0 {
			t.Errorf("%+v: the risks are %+v", c, risks)
		}
	}
}

func TestGuardSeesFilesThatHaveJustVanished(t *testing.T) {
	n := startNode(t, nil)
	p := n.storeSource("source")
	for want := range 2 {
		reply, err := n.MissingPieces(t.Context(), &pb.MissingPiecesRequest{})
		if err != nil || len(reply.Bundles) != want {
			t.Fatalf("the node lacks %v, want %d bundles: %v", reply, want, err)
		}
		testenv.Must(t, os.RemoveAll(n.disk.path(p)))
	}
}
