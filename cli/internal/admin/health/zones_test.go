package health

import (
	"strings"
	"testing"

	"github.com/weirbuild/weir/proto/pb"
)

func TestWarnOfLastThirdZone(t *testing.T) {
	for _, c := range []struct {
		members, leaving string // a name's first letter is its zone
		warns            bool
	}{
		{"a1 a2 b1 c1", "c1", true},
		{"a1 a2 b1 c1", "id-c1", true},
		{"a1 a2 b1 c1", "a1", false},
		{"a1 b1 c1 d1", "d1", false},
		{"a1 a2 b1", "b1", false},
		{"a1 b1", "unknown", false},
	} {
		report := &pb.AutopilotStatus{}
		for name := range strings.FieldsSeq(c.members) {
			report.Members = append(report.Members, &pb.MemberHealth{Name: name, Role: &pb.MemberRole{NodeId: "id-" + name, Zone: name[:1]}})
		}
		if text := WarnOfLastThirdZone(report, c.leaving); (text != "") != c.warns {
			t.Errorf("%+v: %q", c, text)
		}
	}
}
