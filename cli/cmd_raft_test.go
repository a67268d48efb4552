package cli

import (
	"bytes"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

func TestRaftListSaysWhoHasAVote(t *testing.T) {
	list := &pb.ListMembersReply{Members: []*pb.Member{{Name: "n1", Suffrage: "voter", Leader: true}, {Name: "n2", Suffrage: "nonvoter"}}}
	var out bytes.Buffer
	testenv.Must(t, (ui.Text{W: &out}).Print(list, func(t *ui.Table) { listMembers(t, list) }))
	lines := strings.Split(out.String(), "\n")
	if !strings.HasSuffix(lines[1], "VOTE") || !strings.HasSuffix(lines[2], "yes") || !strings.HasSuffix(lines[3], "no") {
		t.Error(out.String())
	}
}
