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
	"github.com/weirbuild/weir/scheduler/stopcheck"
)

func TestLocatedFilesKeepTwoCopies(t *testing.T) {
	b := &fsm.Bundle{Stored: 120, Bundle: &pb.Bundle{Id: "b", Manifest: &pb.Manifest{Pieces: []*pb.Piece{{StoredBytes: 100}, {StoredBytes: 20}}}}}
	for _, c := range []struct {
		nodes   string // the pieces that each node has; "?": it does not answer; "~": it has no vote
		wasLost bool
		want    string // for each node: it may stop, copies would be scarce, or it has the only copy
		copying string // what is left to copy if n1 is lost
	}{
		{nodes: "01 01 01", want: "yes yes yes"},
		{nodes: "01 01 0", want: "scarce scarce yes", copying: "two copies of some artifacts and uploaded directories yet (1): n3 still has 20"},
		{nodes: "01 01 ?", want: "scarce scarce yes", copying: "n3 or its disk does not answer"},
		{nodes: "01 - -", want: "only scarce scarce", copying: "n2 still has 120"},
		{nodes: "0 0 -", want: "yes yes yes"},
		{nodes: "0 0 ?", want: "scarce scarce only"},
		{nodes: "0 0 ?", wasLost: true, want: "yes yes yes"},
		{nodes: "01 01 -", wasLost: true, want: "scarce scarce yes"},
		{nodes: "01 01", want: "yes yes"},
		{nodes: "01 1", want: "only yes", copying: "a copy of"},
		{nodes: "01 ~-", want: "only yes"},
		{nodes: "01 01 - ~01", want: "yes yes yes yes"},
		{nodes: "01 01 01 - ?", want: "yes yes yes yes yes"},
	} {
		var members []raftnode.Member
		var answers survey
		facts := stopcheck.StopFacts{Copies: &stopcheck.Copies{}}
		for i, has := range strings.Fields(c.nodes) {
			var m raftnode.Member
			m.Name, m.Voter = fmt.Sprint("n", i+1), !strings.HasPrefix(has, "~")
			m.ID = raftnode.NodeID(m.Name)
			a := answer{
				member: m,
				missing: map[string][]uint32{
					"b": selectPieces(b, func(p pieceID) bool { return !strings.Contains(has, fmt.Sprint(p.number)) }),
				},
			}
			if has == "?" {
				a.err = errors.New("no answer")
			}
			suffrage := map[bool]string{true: "voter", false: "nonvoter"}[m.Voter]
			facts.Members = append(facts.Members, &pb.Member{NodeId: m.Name, Name: m.Name, Suffrage: suffrage})
			members, answers = append(members, m), append(answers, a)
		}
		facts.Copies.Files = answers.locateBundles([]*fsm.Bundle{b}, members, map[string]bool{"b": c.wasLost})
		checks := facts.CheckStops()
		var got []string
		for _, check := range checks {
			switch {
			case check.Logs.OnlyBundles > 0:
				got = append(got, "only")
			case check.Logs.ScarceBundles > 0:
				got = append(got, "scarce")
			default:
				got = append(got, "yes")
			}
		}
		if reasons := strings.Join(checks[0].Reasons, "; "); strings.Join(got, " ") != c.want || !strings.Contains(reasons, c.copying) {
			t.Errorf("%+v: got %v and %q", c, got, reasons)
		}
	}
}

func TestSurveySeesFilesThatHaveJustVanished(t *testing.T) {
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
