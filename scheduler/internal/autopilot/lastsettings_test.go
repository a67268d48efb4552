package autopilot

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weirbuild/weir/proto/pb"
)

// parseReports reads words of the form NAME=VALUE. A node without a value reports no settings.
func parseReports(text string) map[string]*pb.NodeSettings {
	reported := map[string]*pb.NodeSettings{}
	for word := range strings.FieldsSeq(text) {
		name, value, _ := strings.Cut(word, "=")
		reported[name] = nil
		if value != "" {
			reported[name] = &pb.NodeSettings{Settings: []*pb.NodeSetting{{Value: value}}}
		}
	}
	return reported
}

func TestLastSettingsOutlastTheirMembers(t *testing.T) {
	var last []*pb.NodeSettings
	for now, step := range []struct{ what, reports, want string }{
		{"no node reports settings", "n1= n2=", ""},
		{"the nodes report them", "n3=c n1=a n2=b", "n1=a@0 n2=b@0 n3=c@0"},
		{"n2 dies", "n1=a n3=c", "n1=a@0 n3=c@0 n2=b@2"},
		{"n1 changes", "n1=d n3=c", "n1=d@0 n3=c@0 n2=b@2"},
		{"n1 dies", "n3=c", "n3=c@0 n1=d@4 n2=b@2"},
		{"n2 is replaced", "n2=e n3=c", "n2=e@0 n3=c@0 n1=d@4"},
		{"n2 reports nothing, and n3 too much", "n2= n3=" + strings.Repeat("x", maxSettingsBytes), "n1=d@4"},
	} {
		last = updateLastSettings(last, parseReports(step.reports), int64(now))
		var got []string
		for _, record := range last {
			got = append(got, fmt.Sprintf("%s=%s@%d", record.Name, record.Settings[0].Value, record.GoneMs))
		}
		if strings.Join(got, " ") != step.want {
			t.Fatalf("%s: the last settings are %s, want %s", step.what, got, step.want)
		}
	}
}

func TestLastSettingsDropTheNamesThatLeftFirst(t *testing.T) {
	var last []*pb.NodeSettings
	for i := range maxLastSettings + 10 {
		last = updateLastSettings(last, parseReports(fmt.Sprintf("first=a n%d=b", i)), 1)
	}
	if len(last) != maxLastSettings || last[0].Name != "first" || last[maxLastSettings-1].Name != "n11" {
		t.Errorf("%d names are kept, from %v to %v", len(last), last[0], last[len(last)-1])
	}
}
