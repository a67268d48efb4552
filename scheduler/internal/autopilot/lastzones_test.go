package autopilot

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weirbuild/weir/proto/pb"
)

func parseZones(text string) (zones []*pb.NodeZone) {
	for word := range strings.FieldsSeq(text) {
		name, zone, _ := strings.Cut(word, "=")
		zones = append(zones, &pb.NodeZone{Name: name, Zone: zone})
	}
	return zones
}

func TestLastZonesOutlastTheirMembers(t *testing.T) {
	var last []*pb.NodeZone
	for _, step := range []struct{ what, known, want string }{
		{"no node has a zone", "n1= n2=", ""},
		{"the nodes get zones", "n1=a n2=b n3=c", "n1=a n2=b n3=c"},
		{"n2 moves", "n1=a n2=d n3=c", "n1=a n2=d n3=c"},
		{"n2 leaves", "n1=a n3=c", "n1=a n3=c n2=d"},
		{"nothing changes", "n1=a n3=c", "n1=a n3=c n2=d"},
		{"n1 gives up its zone", "n1= n3=c", "n3=c n2=d"},
		{"n1 leaves, and n2 returns elsewhere", "n3=c n2=e", "n3=c n2=e"},
	} {
		last = updateLastZones(last, parseZones(step.known))
		if fmt.Sprint(last) != fmt.Sprint(parseZones(step.want)) {
			t.Fatalf("%s: the last zones are %v, want %s", step.what, last, step.want)
		}
	}
}

func TestLastZonesDropTheNamesThatLeftFirst(t *testing.T) {
	var last []*pb.NodeZone
	for i := range maxLastZones + 10 {
		last = updateLastZones(last, parseZones(fmt.Sprintf("first=a n%d=b", i)))
	}
	if len(last) != maxLastZones || last[0].Name != "first" || last[maxLastZones-1].Name != "n11" {
		t.Errorf("%d names are kept, from %v to %v", len(last), last[0], last[len(last)-1])
	}
}
