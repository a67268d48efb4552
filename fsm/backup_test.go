package fsm_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/fsm/fsmtest"
	"github.com/weirbuild/weir/proto/logpack"
	"github.com/weirbuild/weir/proto/pb"
)

// restoreCommands returns the commands that restore a snapshot.
func restoreCommands(data []byte, upload uint64) (all []*pb.Command) {
	const size = 10_000
	parts := uint64(0)
	for ; len(data) > 0; parts++ {
		n := min(size, len(data))
		part := &pb.StageSnapshot{Upload: upload, Part: parts, Packed: logpack.Pack(data[:n])}
		if part.Packed == nil {
			part.Data = data[:n]
		}
		all = append(all, &pb.Command{MinLevel: fsm.BackupLevel, Op: &pb.Command_StageSnapshot{StageSnapshot: part}})
		data = data[n:]
	}
	return append(all, &pb.Command{
		MinLevel: fsm.BackupLevel,
		Actor:    &pb.Actor{Capability: "cap-1"},
		Op: &pb.Command_RestoreSnapshot{RestoreSnapshot: &pb.RestoreSnapshot{
			Upload: upload, Parts: parts, Cluster: "former", Origin: "a test",
		}},
	})
}

// TestRestoredState restores old snapshots over newer states and over empty states. It also takes
// snapshots of the state while an upload is only partly staged.
func TestRestoredState(t *testing.T) {
	restores := 0
seeds:
	for seed := range uint64(12) {
		s, g := fsm.New(), fsmtest.NewGenerator(seed)
		for range 600 {
			s.Apply(g.Next(s))
		}
		saved := snapshot(t, s)
		before := restore(t, saved)
		for range 400 {
			s.Apply(g.Next(s))
		}
		if seed%3 == 0 {
			s = fsm.New()
		}
		s.Apply(&pb.Command{Op: &pb.Command_SetFeatureLevel{SetFeatureLevel: &pb.SetFeatureLevel{Level: fsm.FeatureLevel}}})
		epoch, lastJob, now := s.Epoch(), s.LastJob(), s.Now()
		for i, c := range restoreCommands(saved, 5) {
			if i%2 == 0 {
				s = restore(t, snapshot(t, s))
			}
			r := s.Apply(c)
			if r.Refusal != nil && strings.Contains(r.Refusal.Message, "with concurrency key") {
				continue seeds // a job that the snapshot does not know may be running
			}
			if r.Refusal != nil {
				t.Fatalf("seed %d, command %d: %v", seed, i, r.Refusal)
			}
		}
		restores++
		if err := s.Check(); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		if s.Epoch() <= epoch || s.Epoch() <= before.Epoch() || s.LastJob() != max(lastJob, before.LastJob()) || s.Now() < max(now, before.Now()) {
			t.Errorf("seed %d: epoch %d after %d, last job %v, time %d", seed, s.Epoch(), epoch, s.LastJob(), s.Now())
		}
		if !s.FormerCluster("former") || s.Staged(5) {
			t.Errorf("seed %d: the restore left something", seed)
		}
		for old := range before.AllJobs() {
			j, err := s.Job(old.ID)
			if err != nil {
				t.Fatal(err)
			}
			wanted := old.State
			if old.AtMostOnce {
				wanted = pb.JobState_JOB_STATE_SETTLED
			} else if old.AwaitsArtifacts() && !j.AwaitsArtifacts() { // its first report decides
				wanted = j.State
			}
			if j.Running() || (j.State != wanted && (!old.Running() || old.AtMostOnce)) {
				t.Errorf("seed %d: job %d was %v and is %v", seed, j.ID, old.State, j.State)
			}
			if a := j.Last(); old.Running() && (a.Outcome.GetKind() != pb.OutcomeKind_OUTCOME_WORKER_LOST ||
				!strings.Contains(a.Outcome.GetMessage(), "restored from a snapshot")) {
				t.Errorf("seed %d: the attempt of job %d ended with %v", seed, j.ID, a.Outcome)
			}
		}
		replay := restore(t, snapshot(t, s))
		for range 200 { // the restored state works like any other
			c := g.Next(s)
			if a, b := fsmtest.Render(s.Apply(c)), fsmtest.Render(replay.Apply(c)); a != b {
				t.Fatalf("seed %d: %v answered\n%sand after a restart\n%s", seed, c, a, b)
			}
		}
	}
	if restores < 5 {
		t.Errorf("only %d states were restored", restores)
	}
}

func TestRestoreKeepsAdmins(t *testing.T) {
	s := fsm.New()
	must := func(c *pb.Command) fsm.Result {
		t.Helper()
		r := s.Apply(c)
		if r.Refusal != nil {
			t.Fatal(r.Refusal)
		}
		return r
	}
	capability := func(secret, client string, kind pb.CapabilityKind) string {
		return must(&pb.Command{Op: &pb.Command_CreateCapability{CreateCapability: &pb.CreateCapability{
			Capability: &pb.Capability{Kind: kind, Client: client}, TokenSha256: fsmtest.Sum(secret),
		}}}).ID
	}
	revoke := func(id string) {
		must(&pb.Command{Op: &pb.Command_RevokeCapability{RevokeCapability: &pb.RevokeCapability{Id: id}}})
	}
	must(&pb.Command{Op: &pb.Command_SetFeatureLevel{SetFeatureLevel: &pb.SetFeatureLevel{Level: fsm.BackupLevel}}})
	must(fsmtest.AddClient("ci", 1))
	must(fsmtest.AddClient("gone", 1))
	capability("admin", "", pb.CapabilityKind_CAPABILITY_ADMIN)
	stolen := capability("stolen", "ci", pb.CapabilityKind_CAPABILITY_SUBMIT)
	capability("of gone", "gone", pb.CapabilityKind_CAPABILITY_SUBMIT)
	saved := snapshot(t, s)
	revoke(stolen)
	must(&pb.Command{Op: &pb.Command_RemoveClient{RemoveClient: &pb.RemoveClient{Name: "gone"}}})
	capability("new admin", "", pb.CapabilityKind_CAPABILITY_ADMIN)
	capability("new", "ci", pb.CapabilityKind_CAPABILITY_SUBMIT)
	for _, c := range restoreCommands(saved, 1) {
		must(c)
	}
	for secret, want := range map[string]string{"admin": "good", "new admin": "good", "of gone": "good", "stolen": "revoked", "new": "unknown"} {
		got := "unknown"
		if c, ok := s.CapabilityByHash(fsmtest.Sum(secret)); ok && c.Revoked != 0 {
			got = "revoked"
		} else if ok {
			got = "good"
		}
		if got != want {
			t.Errorf("the capability %q is %s, want %s", secret, got, want)
		}
	}
	if err := s.Check(); err != nil {
		t.Error(err)
	}
}

func TestRestoreCommandRefusals(t *testing.T) {
	s := fsm.New()
	s.Apply(&pb.Command{Op: &pb.Command_SetFeatureLevel{SetFeatureLevel: &pb.SetFeatureLevel{Level: fsm.BackupLevel}}})
	s.Apply(fsmtest.CreatePool("p", nil))
	saved := snapshot(t, s)
	commands := restoreCommands(saved, 1)
	last := commands[len(commands)-1]
	refused := func(what string, c *pb.Command, says string) {
		t.Helper()
		before := s.Hash()
		if r := s.Apply(c); r.Refusal == nil || !strings.Contains(r.Refusal.Message, says) || s.Hash() != before {
			t.Errorf("%s: %v", what, r.Refusal)
		}
	}
	refused("nothing is staged", last, "not all of its parts")
	for _, c := range restoreCommands(bytes.Repeat([]byte("x"), 30_000), 2) {
		if c.GetStageSnapshot() != nil {
			s.Apply(c)
		}
	}
	refused("another upload", last, "not all of its parts")
	damaged := restoreCommands(bytes.Repeat([]byte("x"), 30_000), 2)
	refused("no snapshot", damaged[len(damaged)-1], "restore snapshot")
	s.Apply(&pb.Command{MinLevel: fsm.BackupLevel, Op: &pb.Command_StageSnapshot{StageSnapshot: &pb.StageSnapshot{}}})
	if s.Staged(2) {
		t.Error("the parts are still there")
	}
}

// The snapshot's cluster and the cluster that restores it have different members.
func TestRestoreKeepsOwnMemberRoles(t *testing.T) {
	saved, s := fsm.New(), fsm.New()
	fsmtest.Apply(t, saved, fsmtest.SetAutopilot(5, "old"))
	own := fsmtest.SetAutopilot(3, "new")
	own.GetSetAutopilot().Settings = nil
	level := &pb.Command{Op: &pb.Command_SetFeatureLevel{SetFeatureLevel: &pb.SetFeatureLevel{Level: fsm.BackupLevel}}}
	for _, c := range append([]*pb.Command{level, own}, restoreCommands(snapshot(t, saved), 1)...) {
		fsmtest.Apply(t, s, c)
	}
	if a := s.Autopilot(); a.Settings.GetMinVoters() != 5 || len(a.Roles) != 1 || a.Roles[0].Zone != "new" {
		t.Errorf("after the restore: %v", a)
	}
}

func TestRestoreKeepsOwnNodeSettings(t *testing.T) {
	recordNode := func(name string) *pb.Command {
		c := fsmtest.SetAutopilot(3, "a")
		c.GetSetAutopilot().LastSettings = []*pb.NodeSettings{{Name: name}}
		return c
	}
	saved, s := fsm.New(), fsm.New()
	fsmtest.Apply(t, saved, recordNode("saved"))
	level := &pb.Command{Op: &pb.Command_SetFeatureLevel{SetFeatureLevel: &pb.SetFeatureLevel{Level: fsm.NodeSettingsLevel}}}
	for _, c := range append([]*pb.Command{level, recordNode("own")}, restoreCommands(snapshot(t, saved), 1)...) {
		fsmtest.Apply(t, s, c)
	}
	if last := s.Autopilot().LastSettings; len(last) != 1 || last[0].Name != "own" {
		t.Errorf("after the restore: %v", last)
	}
}

func TestLastBackup(t *testing.T) {
	s := fsm.New()
	note := func(c *pb.Command) string { return strings.TrimSpace(fsmtest.Render(s.Apply(fsmtest.At(10_000, c)))) }
	empty := snapshot(t, s)
	for _, c := range []struct {
		what         string
		saved, every int64
		want         string
		last         int64
	}{
		{"one without a time", 0, 0, "refused", 0},
		{"the first one", 5000, 1000, "ok", 5000},
		{"one that comes late", 4000, 1000, "repeat", 5000},
		{"a newer one", 9000, 1000, "ok", 9000},
		{"one with a bad interval", 9500, -1, "refused", 9000},
		{"one with an interval of years", 9500, 1 << 50, "refused", 9000},
	} {
		if got := note(fsmtest.NoteBackup(c.saved, c.every)); !strings.Contains(got, c.want) || s.LastBackup().GetSavedMs() != c.last {
			t.Errorf("%s: %s; the last backup is %v", c.what, got, s.LastBackup())
		}
	}
	s = restore(t, snapshot(t, s))
	if s.LastBackup().GetSavedMs() != 9000 || s.LastBackup().GetTo() != "/backups" {
		t.Errorf("after a restart the last backup is %v", s.LastBackup())
	}
	for _, c := range append([]*pb.Command{
		{Op: &pb.Command_SetFeatureLevel{SetFeatureLevel: &pb.SetFeatureLevel{Level: fsm.BackupLevel}}},
	}, restoreCommands(empty, 1)...) {
		fsmtest.Apply(t, s, c)
	}
	if s.LastBackup().GetSavedMs() != 9000 {
		t.Errorf("after the restore of an older state the last backup is %v", s.LastBackup())
	}
	fsmtest.Apply(t, s, fsmtest.SetTime(7000))
	if s.LastBackup().GetSavedMs() != 7000 {
		t.Errorf("after the time was set back the last backup is %v", s.LastBackup())
	}
}

func restoreSkipping(data []byte, jobs uint32) []*pb.Command {
	all := restoreCommands(data, 1)
	all[len(all)-1].GetRestoreSnapshot().SkipJobs = jobs
	return all
}

func recoverSkipping(jobs uint32) *pb.Command {
	return &pb.Command{MinLevel: fsm.SkipJobsLevel, Op: &pb.Command_BumpEpoch{BumpEpoch: &pb.BumpEpoch{SkipJobs: jobs}}}
}

func TestSkippedJobIDs(t *testing.T) {
	_, _, saved := recordLog(t, 1, 300)
	last, s := saved.LastJob(), fsm.New()
	fsmtest.Apply(t, s, &pb.Command{Op: &pb.Command_SetFeatureLevel{SetFeatureLevel: &pb.SetFeatureLevel{Level: fsm.FeatureLevel}}})
	for _, step := range []struct {
		what     string
		commands []*pb.Command
		skipped  fsm.JobID
	}{
		{"a restore into a new cluster", restoreSkipping(snapshot(t, saved), 100), 100},
		{"a recovery", []*pb.Command{recoverSkipping(10)}, 110},
		{"a restore of the same snapshot", restoreCommands(snapshot(t, saved), 1), 110},
	} {
		for _, c := range step.commands {
			fsmtest.Apply(t, s, c)
		}
		s = restore(t, snapshot(t, s))
		if s.LastJob() != last+step.skipped || s.Submitted() != uint64(last) {
			t.Errorf("after %d jobs and %s, the last id is %d and %d jobs count", last, step.what, s.LastJob(), s.Submitted())
		}
		if _, err := s.Job(last + 1); err == nil || !strings.Contains(err.Error(), "lost in a restore") {
			t.Errorf("a lost job after %s: %v", step.what, err)
		}
	}
}
