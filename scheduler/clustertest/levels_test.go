//go:build linux

package clustertest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// startWithOlderNodes starts a new cluster of three nodes, of which the last ones pose as a release that does not
// know the base level.
func startWithOlderNodes(t *testing.T, older int) *Cluster {
	c := newCluster(t, Options{Nodes: 3})
	for i, n := range c.Nodes {
		if i >= len(c.Nodes)-older {
			n.Level = fsm.BaseLevel - 1
		}
		n.Start()
	}
	return c
}

func (c *Cluster) hasLogged(text string) bool {
	log, err := os.ReadFile(filepath.Join(c.dir, logFile))
	c.must(err)
	return strings.Contains(string(log), text)
}

func TestBaseLevelIsRaisedBesideOlderMinority(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := startWithOlderNodes(t, 1)
	leader := c.Leader()
	if level := leader.Server.Store().AgreedLevel(); level != fsm.BaseLevel {
		t.Fatalf("the leader serves at level %d", level)
	}
	c.Admin = c.initAdmin()
	audit, err := c.Client(c.Admin).Admin().ListChanges(c.Context(), &pb.ListChangesRequest{})
	c.must(err)
	if !strings.Contains(audit.String(), "cluster.feature-level") {
		t.Errorf("the audit lacks the new level: %v", audit)
	}
}

// Raising the level would stop the older nodes, and with them the cluster.
func TestBaseLevelWaitsForMajority(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := startWithOlderNodes(t, 2)
	c.Wait("a leader to give up", func() bool { return c.hasLogged("upgrade the nodes to 0.13.0 first") })
	for _, n := range c.Nodes {
		if level := n.Server.Store().AgreedLevel(); level != fsm.InitialLevel || n.Leads() {
			t.Fatalf("%s has level %d, and serves as the leader: %v", n.Name, level, n.Leads())
		}
	}

	// A majority is enough, also while the last member is down.
	upgraded, down := c.Nodes[1], c.Nodes[2]
	down.Stop()
	upgraded.Stop()
	upgraded.Level = 0
	upgraded.Start()
	if level := c.Leader().Server.Store().AgreedLevel(); level != fsm.BaseLevel {
		t.Errorf("the leader serves at level %d", level)
	}
}

func TestJobOfNewLevelWaitsForEveryMember(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := newCluster(t, Options{Nodes: 3})
	older := c.Nodes[2]
	older.Level = fsm.BaseLevel
	for _, n := range c.Nodes {
		n.Start()
	}
	c.Admin = c.initAdmin()
	c.NewPool("p", nil)
	ci := c.Client(c.NewClient("ci"))
	older.Stop()
	submit := func() error {
		spec := Job("ok")
		spec.Upload = strings.Repeat("0", 64)
		spec.Layers = &pb.UploadLayers{Files: []string{spec.Upload}, Tree: strings.Repeat("0", 64)}
		spec.Workspace = &pb.Workspace{Id: strings.Repeat("0", 32), Rules: &pb.SharingRules{}}
		_, err := ci.Submit(c.Context(), &pb.SubmitRequest{Pool: "p", Spec: spec})
		return err
	}
	const refusal = "uses one workspace for all commands of a tree, and this needs feature level 23"
	if err := submit(); !client.Refused(err) || !strings.Contains(client.Message(err), refusal) {
		t.Errorf("while a member is down: %v", err)
	}

	older.Level = 0
	older.Start()
	c.awaitLevel(fsm.SharingRulesLevel)
	if err := submit(); !strings.Contains(client.Message(err), strings.Repeat("0", 64)) {
		t.Errorf("with all members, the job should lack only its upload: %v", err)
	}
}
