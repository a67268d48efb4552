package snapshots

import (
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/fsm/fsmtest"
	"github.com/weirbuild/weir/proto/pb"
)

func TestUndoCommandNamesTheProxy(t *testing.T) {
	for proxy, want := range map[string]string{
		"":                            "",
		"http://proxy:3128":           " --http-proxy http://proxy:3128",
		"http://me:secret@proxy:3128": " --http-proxy http://USER:PASSWORD@proxy:3128",
	} {
		if got := new(RestoreOptions).undoCommand(&cmdenv.Env{HTTPProxy: proxy}, "undo.snap"); got != "weir snapshot restore undo.snap"+want {
			t.Errorf("with %q: %s", proxy, got)
		}
	}
}

func TestRestoreIntoEmptyNodesSaysThatLogsAreMissing(t *testing.T) {
	snapshot := fsmtest.State(t, fsmtest.CreatePool("p", nil), fsmtest.AddClient("ci", 1), fsmtest.RegisterWorker("p", "w", 1))
	job := fsmtest.Apply(t, snapshot, fsmtest.Submit("ci", "p", "", func(c *pb.SubmitJob) { c.GrantTo = "w" }))
	fsmtest.Apply(t, snapshot, fsmtest.Finish(job.Lease, fsmtest.Holder("p", "w"), pb.OutcomeKind_OUTCOME_SUCCEEDED))
	fsmtest.Apply(t, snapshot, fsmtest.CompleteLog(job.Lease, fsmtest.Holder("p", "w"), 10))
	const missing = "does not contain build logs: those that the cluster no longer lists (1)"
	if got := describeLoss(fsm.New(), snapshot); !strings.Contains(got, missing) || strings.Contains(got, "lacks 0") {
		t.Errorf("into empty nodes: %s", got)
	}
	if got := describeLoss(snapshot, snapshot); got != "The snapshot lacks none of the cluster's jobs." {
		t.Errorf("into the same state: %s", got)
	}
}

func TestRestoreSaysThatItUndoesARotation(t *testing.T) {
	withKey := func(recipient string) *fsm.State {
		level := &pb.Command{Op: &pb.Command_SetFeatureLevel{SetFeatureLevel: &pb.SetFeatureLevel{Level: fsm.FeatureLevel}}}
		return fsmtest.State(t, level, fsmtest.CreatePool("rotated", &pb.PoolConfig{Recipient: recipient}), fsmtest.CreatePool("same", nil))
	}
	if got := describeLoss(withKey("age1new"), withKey("age1old")); !strings.Contains(got, "in these pools: rotated. ") {
		t.Errorf("got %s", got)
	}
}

func TestRestoreIntoEmptyNodesAsksForNoRestartOfWorkers(t *testing.T) {
	snapshot := fsmtest.State(t, fsmtest.CreatePool("p", nil), &pb.Command{Op: &pb.Command_CreateCapability{CreateCapability: &pb.CreateCapability{
		Capability: &pb.Capability{Kind: pb.CapabilityKind_CAPABILITY_WORKER, Pools: []string{"p"}}, TokenSha256: fsmtest.Sum("worker"),
	}}})
	if got := describeWorkerRestarts(fsm.New(), snapshot); got != "" {
		t.Errorf("got %s", got)
	}
}
