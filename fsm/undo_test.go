package fsm_test

import (
	"testing"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/fsm/fsmtest"
	"github.com/weirbuild/weir/proto/pb"
)

func TestUndoDropsForeignAdmins(t *testing.T) {
	must := func(s *fsm.State, c *pb.Command) {
		t.Helper()
		if r := s.Apply(c); r.Refusal != nil {
			t.Fatal(r.Refusal)
		}
	}
	addAdmin := func(s *fsm.State, secret, by string) {
		c := &pb.Command{Op: &pb.Command_CreateCapability{CreateCapability: &pb.CreateCapability{
			Capability: &pb.Capability{Kind: pb.CapabilityKind_CAPABILITY_ADMIN}, TokenSha256: fsmtest.Sum(secret),
		}}}
		if maker, ok := s.CapabilityByHash(fsmtest.Sum(by)); ok {
			c.Actor = &pb.Actor{Capability: maker.ID}
		}
		must(s, c)
	}
	s, other := fsm.New(), fsm.New()
	for name, state := range map[string]*fsm.State{"own": s, "foreign": other} {
		must(state, &pb.Command{Op: &pb.Command_SetFeatureLevel{SetFeatureLevel: &pb.SetFeatureLevel{Level: fsm.UndoLevel}}})
		addAdmin(state, name, "")
	}
	restoreFrom := func(saved []byte, cluster string, valid map[string]bool) {
		t.Helper()
		commands := restoreCommands(saved, 1)
		last := commands[len(commands)-1].GetRestoreSnapshot()
		last.Cluster, last.Undoable = cluster, true
		for _, c := range commands {
			must(s, c)
		}
		if err := s.Check(); err != nil {
			t.Error(err)
		}
		s = restore(t, snapshot(t, s))
		for secret, want := range valid {
			if _, got := s.CapabilityByHash(fsmtest.Sum(secret)); got != want {
				t.Errorf("after a snapshot of %q, %q is valid: %v", cluster, secret, got)
			}
		}
	}
	for range 2 {
		undo := snapshot(t, s)
		restoreFrom(snapshot(t, other), "other", map[string]bool{"own": true, "foreign": true})
		addAdmin(s, "by foreign", "foreign")
		addAdmin(s, "by own", "own")
		restoreFrom(snapshot(t, other), "other", map[string]bool{"by own": true, "by foreign": true})
		restoreFrom(undo, "", map[string]bool{"own": true, "by own": true, "foreign": false, "by foreign": false})
	}
	began := s.Now()
	for _, hours := range []int64{23, 25} {
		c := fsmtest.AddClient("any", 1)
		c.IssuedAtMs = began + hours*time.Hour.Milliseconds()
		s.Apply(c)
		if s.KeepsDisplacedLogs() != (hours < 24) {
			t.Errorf("%d hours after a restore, displaced logs are kept: %v", hours, s.KeepsDisplacedLogs())
		}
	}

	// A cluster that was rebuilt from another cluster's snapshot keeps that cluster's admins when a
	// third cluster's snapshot is restored and then undone.
	third := fsm.New()
	addAdmin(third, "third", "")
	restoreFrom(snapshot(t, other), "other", map[string]bool{"foreign": true})
	undo := snapshot(t, s)
	restoreFrom(snapshot(t, third), "third", map[string]bool{"foreign": true, "third": true})
	restoreFrom(undo, "", map[string]bool{"foreign": true, "third": false})
}

func TestBackupCapabilitySurvivesARestore(t *testing.T) {
	s := fsm.New()
	s.Apply(&pb.Command{Op: &pb.Command_SetFeatureLevel{SetFeatureLevel: &pb.SetFeatureLevel{Level: fsm.BackupCapabilityLevel}}})
	saved := snapshot(t, s)
	create := &pb.Command{Op: &pb.Command_CreateCapability{CreateCapability: &pb.CreateCapability{
		Capability: &pb.Capability{Kind: pb.CapabilityKind_CAPABILITY_BACKUP}, TokenSha256: fsmtest.Sum("backup"),
	}}}
	if s.Apply(create).Refusal == nil {
		t.Error("a command that older nodes refuse made a capability")
	}
	create.MinLevel = fsm.BackupCapabilityLevel
	for _, c := range append([]*pb.Command{create}, restoreCommands(saved, 1)...) {
		if r := s.Apply(c); r.Refusal != nil {
			t.Fatal(r.Refusal)
		}
	}
	if _, ok := restore(t, snapshot(t, s)).CapabilityByHash(fsmtest.Sum("backup")); !ok {
		t.Error("the capability is gone")
	}
}
