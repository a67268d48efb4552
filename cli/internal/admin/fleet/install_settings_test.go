package fleet

import (
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/proto/pb"
)

func TestSetupSSHSaysWhereSettingsComeFrom(t *testing.T) {
	setting := func(key, value string) *pb.NodeSetting {
		return &pb.NodeSetting{File: setup.NodeConfig, Key: key, Value: value}
	}
	var said strings.Builder
	s := &installer{Env: &cmdenv.Env{Stderr: &said}, added: []setup.Node{{Name: "n4"}}}
	s.inherited.node = setup.Inheritance{Settings: "log-budget: 5GiB\nfiles-bucket:\n", Profile: "default"}
	s.lastSettings = []*pb.NodeSettings{
		{Name: "n1", Settings: []*pb.NodeSetting{setting("profile", "wan")}},
		{Name: "n2", GoneMs: 60_000, Files: []string{"/etc/weir/node.env"},
			Settings: []*pb.NodeSetting{setting("profile", "wan"), setting("log-level", "\x1b[2Jwarn")}},
	}
	for _, name := range []string{"n1", "n2", "n3", "n4"} {
		carried, heading := s.chooseSettings(setup.Node{Name: name}, []string{"n1", "n2"})
		showSettings(s.Env, heading, carried, "wan")
	}
	const want = `weir: node n1 gets the settings that it had last:
  - the usual ones
weir: node n2 gets the settings that it had until 1970-01-01 00:01 UTC:
  - node.yaml: log-level: [2Jwarn
  warning: it does NOT get these:
  - /etc/weir/node.env (set-up copies no files: put it there yourself)
  To add a setting later, write it into that file in /etc/weir, and restart
    weir-server or weir-backup. Set-up does not add it.
weir: the cluster has not told what settings node n3 had, so it gets only those
  that hold for all nodes:
  - node.yaml: profile: default
  - node.yaml: log-budget: 5GiB
weir: node n4 gets the settings that hold for all nodes:
  - node.yaml: profile: default
  - node.yaml: log-budget: 5GiB
`
	if said.String() != want {
		t.Errorf("it says:\n%s", &said)
	}
}
