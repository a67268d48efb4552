package fsm_test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/fsm/fsmtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

const (
	minuteMs = 60 * 1000
	dayMs    = 24 * 60 * minuteMs
)

// bundleState is a state with pool p, its worker w, and the clients ci and pr.
type bundleState struct {
	*fsm.State
	t      *testing.T
	holder *pb.Holder
	budget int64
	ids    int
}

func newBundleState(t *testing.T, config *pb.PoolConfig) *bundleState {
	level := &pb.Command{IssuedAtMs: 1, Op: &pb.Command_SetFeatureLevel{SetFeatureLevel: &pb.SetFeatureLevel{Level: fsm.BundleLevel}}}
	s := fsmtest.State(t, level, fsmtest.CreatePool("p", config), fsmtest.AddClient("ci", 1), fsmtest.AddClient("pr", 1), fsmtest.RegisterWorker("p", "w", 100))
	return &bundleState{State: s, t: t, holder: fsmtest.Holder("p", "w")}
}

func (s *bundleState) mustApply(c *pb.Command) fsm.Result {
	s.t.Helper()
	r := fsmtest.Apply(s.t, s.State, c)
	if err := s.Check(); err != nil {
		s.t.Fatal(err)
	}
	return r
}

func (s *bundleState) wantRefusal(c *pb.Command, kind fsm.Kind, text string) {
	s.t.Helper()
	if r := s.Apply(c).Refusal; r == nil || r.Kind != kind || !strings.Contains(r.Message, text) {
		s.t.Fatalf("got the refusal %v, want %s with %q", r, kind, text)
	}
}

func (s *bundleState) wantBundles(ids ...string) {
	s.t.Helper()
	var got []string
	for b := range s.Bundles("") {
		got = append(got, b.Id)
	}
	slices.Sort(ids)
	if !slices.Equal(got, ids) {
		s.t.Fatalf("the bundles are %v, want %v", got, ids)
	}
}

func (s *bundleState) startJob(client string, change ...func(*pb.SubmitJob)) fsm.Result {
	s.t.Helper()
	return s.mustApply(fsmtest.Submit(client, "p", "", append(change, func(c *pb.SubmitJob) { c.GrantTo = "w" })...))
}

func (s *bundleState) finishJob(job fsm.Result, kind pb.OutcomeKind) {
	s.t.Helper()
	s.mustApply(fsmtest.Finish(job.Lease, s.holder, kind))
}

func (s *bundleState) passTime(ms int64) {
	s.t.Helper()
	s.mustApply(fsmtest.At(s.Now()+ms, fsmtest.Tick()))
}

// beginCommand returns a BeginBundle command. A cache is named after the first word of content.
func (s *bundleState) beginCommand(kind pb.BundleKind, lease fsm.LeaseID, content string, size int64) *pb.Command {
	s.ids++
	return fsmtest.BeginBundle(&pb.Bundle{
		Id: fsmtest.BundleID(fmt.Sprint(s.ids)), Kind: kind, Lease: uint64(lease), Pool: "p", Client: "ci",
		CacheName: strings.ReplaceAll(strings.Fields(content)[0], "+", " "), Manifest: fsmtest.Manifest(content, size),
	}, s.holder, s.budget)
}

func (s *bundleState) storeBundle(kind pb.BundleKind, lease fsm.LeaseID, content string, size int64) string {
	s.t.Helper()
	id := s.mustApply(s.beginCommand(kind, lease, content, size)).ID
	s.mustApply(fsmtest.CommitBundle(id, s.holder))
	return id
}

func withInput(job fsm.JobID) func(*pb.SubmitJob) {
	return func(c *pb.SubmitJob) { c.Inputs = []uint64{uint64(job)} }
}

func TestArtifactsBelongToTheAttemptWithTheResult(t *testing.T) {
	s := newBundleState(t, nil)
	job := s.startJob("ci")
	s.storeBundle(pb.BundleKind_BUNDLE_ARTIFACTS, job.Lease, "first", 10)
	s.wantRefusal(fsmtest.Submit("ci", "p", "", withInput(job.Job)), fsm.Refused, "has not finished")
	s.mustApply(fsmtest.Expire(job.Lease, pb.OutcomeKind_OUTCOME_EVICTED, ""))
	s.wantBundles()

	job = s.mustApply(fsmtest.Grant(job.Job, "w"))
	id := s.storeBundle(pb.BundleKind_BUNDLE_ARTIFACTS, job.Lease, "second", 10)
	s.wantRefusal(s.beginCommand(pb.BundleKind_BUNDLE_ARTIFACTS, job.Lease, "other", 10), fsm.Conflict, "already stored")
	s.finishJob(job, pb.OutcomeKind_OUTCOME_FAILED)
	if b, r := s.ArtifactsOf(job.Job); r != nil || b.Id != id {
		t.Fatalf("the failed job has the artifacts %v, %v", b, r)
	}
}

// Older nodes drop the mark, so all nodes do until the cluster has its level.
func TestArtifactsKeepTheMarkOfASecretFromItsLevel(t *testing.T) {
	s := newBundleState(t, nil)
	for _, level := range []uint32{fsm.SecretReportLevel - 1, fsm.SecretReportLevel} {
		s.mustApply(&pb.Command{Op: &pb.Command_SetFeatureLevel{SetFeatureLevel: &pb.SetFeatureLevel{Level: level}}})
		begin := s.beginCommand(pb.BundleKind_BUNDLE_ARTIFACTS, s.startJob("ci").Lease, "a", 10)
		begin.GetBeginBundle().Bundle.Manifest.SecretInReports = true
		if b, _ := s.Bundle(s.mustApply(begin).ID); b.Manifest.SecretInReports != (level == fsm.SecretReportLevel) {
			t.Errorf("at level %d, the manifest is %v", level, b.Manifest)
		}
	}
}

func TestUnevictableStorageLeavesOutSavedCaches(t *testing.T) {
	s := newBundleState(t, nil)
	for i, client := range []string{"ci", "pr", "ci"} {
		s.mustApply(s.beginCommand(pb.BundleKind_BUNDLE_ARTIFACTS, s.startJob(client).Lease, "a", []int64{30, 50, 40}[i]))
	}
	cache := s.beginCommand(pb.BundleKind_BUNDLE_CACHE, s.startJob("pr").Lease, "c", 500)
	cache.GetBeginBundle().Bundle.CacheName = "build"
	s.mustApply(fsmtest.CommitBundle(s.mustApply(cache).ID, s.holder))
	if got, want := s.UnevictableStorage(), (fsm.UnevictableUse{Bytes: 120, TopClient: "ci", TopClientBytes: 70}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

// Older nodes drop the count, so no worker may leave files out until the cluster has its level.
func TestArtifactsCountLeftOutFilesFromTheirLevel(t *testing.T) {
	s := newBundleState(t, nil)
	for _, level := range []uint32{fsm.LeftOutLevel - 1, fsm.LeftOutLevel} {
		s.mustApply(&pb.Command{Op: &pb.Command_SetFeatureLevel{SetFeatureLevel: &pb.SetFeatureLevel{Level: level}}})
		begin := s.beginCommand(pb.BundleKind_BUNDLE_ARTIFACTS, s.startJob("ci").Lease, "a", 10)
		begin.GetBeginBundle().Bundle.Manifest.LeftOutFiles = 1
		b, _ := s.Bundle(s.mustApply(begin).ID)
		job, _ := s.Job(fsm.JobID(b.Job))
		if want := level == fsm.LeftOutLevel; (b.Manifest.LeftOutFiles == 1) != want || s.GrantFiles(job).CountsLeftOut != want {
			t.Errorf("at level %d, the manifest is %v, and the grant has %v", level, b.Manifest, s.GrantFiles(job))
		}
	}
}

func TestArtifactsOfAFencedAttemptAreRefused(t *testing.T) {
	s := newBundleState(t, nil)
	job := s.startJob("ci")
	id := s.mustApply(s.beginCommand(pb.BundleKind_BUNDLE_ARTIFACTS, job.Lease, "a", 10)).ID
	s.wantRefusal(fsmtest.CommitBundle(id, fsmtest.Holder("p", "other")), fsm.Fenced, "does not belong")
	s.mustApply(fsmtest.Expire(job.Lease, pb.OutcomeKind_OUTCOME_WORKER_LOST, ""))
	s.wantRefusal(fsmtest.CommitBundle(id, s.holder), fsm.Expired, "lease has ended")
	s.wantRefusal(s.beginCommand(pb.BundleKind_BUNDLE_ARTIFACTS, job.Lease, "a", 10), fsm.Fenced, "already ended")
	s.wantBundles()
}

func TestArtifactsOutliveTheirTimeAndJobWhileAnotherNeedsThem(t *testing.T) {
	s := newBundleState(t, &pb.PoolConfig{KeepFilesForMs: minuteMs, KeepForMs: dayMs})
	job := s.startJob("ci")
	id := s.storeBundle(pb.BundleKind_BUNDLE_ARTIFACTS, job.Lease, "a", 10)
	s.passTime(2 * minuteMs) // the retention period starts when the job finishes
	s.finishJob(job, pb.OutcomeKind_OUTCOME_SUCCEEDED)
	user := s.startJob("ci", withInput(job.Job))
	s.passTime(2 * dayMs)
	s.mustApply(fsmtest.Trim(job.Job))
	s.passTime(1)
	s.wantBundles(id)
	s.finishJob(user, pb.OutcomeKind_OUTCOME_SUCCEEDED)
	s.passTime(1)
	s.wantBundles()
}

func TestArtifactsExpireByThePoolsCurrentSetting(t *testing.T) {
	s := newBundleState(t, nil)
	job := s.startJob("ci")
	s.storeBundle(pb.BundleKind_BUNDLE_ARTIFACTS, job.Lease, "a", 10)
	s.finishJob(job, pb.OutcomeKind_OUTCOME_SUCCEEDED)
	s.mustApply(&pb.Command{Op: &pb.Command_UpdatePool{UpdatePool: &pb.UpdatePool{Name: "p", Config: &pb.PoolConfig{KeepFilesForMs: minuteMs}}}})
	if due := s.Due(); due != s.Now()+minuteMs {
		t.Errorf("due at %d, and it is %d", due, s.Now())
	}
	s.passTime(minuteMs)
	s.wantRefusal(fsmtest.Submit("ci", "p", "", withInput(job.Job)), fsm.Expired, "--keep-files-for")
}

func TestSourceIsStoredOnceAndStaysADayAfterItsJobs(t *testing.T) {
	s := newBundleState(t, nil)
	id := s.storeBundle(pb.BundleKind_BUNDLE_SOURCE, 0, "tree", 10)
	if again := s.storeBundle(pb.BundleKind_BUNDLE_SOURCE, 0, "tree", 10); again != id {
		t.Errorf("the same tree is stored as %s and %s", id, again)
	}
	b, _ := s.Bundle(id)
	withSource := func(c *pb.SubmitJob) { c.Upload = b.Digest }
	s.wantRefusal(fsmtest.Submit("pr", "p", "", withSource), fsm.NotFound, "upload it again")
	job := s.startJob("ci", withSource)
	s.passTime(3 * dayMs)
	s.finishJob(job, pb.OutcomeKind_OUTCOME_SUCCEEDED)
	s.passTime(dayMs - 1)
	s.wantBundles(id)
	s.passTime(1)
	s.wantBundles()
}

func TestCacheOfTheNewestLeaseWins(t *testing.T) {
	s := newBundleState(t, nil)
	first, second, third, failed := s.startJob("ci"), s.startJob("ci"), s.startJob("ci"), s.startJob("ci")
	s.finishJob(failed, pb.OutcomeKind_OUTCOME_FAILED)
	s.wantRefusal(s.beginCommand(pb.BundleKind_BUNDLE_CACHE, failed.Lease, "go 4", 10), fsm.Fenced, "failed")
	s.finishJob(second, pb.OutcomeKind_OUTCOME_SUCCEEDED)
	older := s.storeBundle(pb.BundleKind_BUNDLE_CACHE, second.Lease, "go 2", 10)
	s.wantRefusal(s.beginCommand(pb.BundleKind_BUNDLE_CACHE, first.Lease, "go 1", 10), fsm.Refused, "newer")
	newer := s.storeBundle(pb.BundleKind_BUNDLE_CACHE, third.Lease, "go 3", 10)
	ci, _ := s.Client("ci")
	if b, ok := s.SavedCache("p", ci.CacheScope(), "go"); !ok || b.Id != newer {
		t.Errorf("the saved cache is %v", b)
	}
	s.wantBundles(older, newer)
	s.passTime(10 * minuteMs)
	s.wantBundles(newer)
}

func TestClearCachesByName(t *testing.T) {
	s := newBundleState(t, nil)
	job := s.startJob("ci")
	clearOne := func(name string) *pb.Command {
		c := fsmtest.ClearCaches("p", "ci")
		c.GetClearCaches().Name = name
		return c
	}
	s.storeBundle(pb.BundleKind_BUNDLE_CACHE, job.Lease, "linux/amd64+host+./build+of+app", 10)
	other := s.storeBundle(pb.BundleKind_BUNDLE_CACHE, job.Lease, "linux/amd64+host+~/.npm", 10)
	s.mustApply(clearOne("build"))
	s.wantBundles(other)
	s.wantRefusal(s.beginCommand(pb.BundleKind_BUNDLE_CACHE, job.Lease, "linux/amd64+host+./build+of+blog", 10), fsm.Refused, "cleared")
	s.storeBundle(pb.BundleKind_BUNDLE_CACHE, job.Lease, "linux/amd64+host+./target+of+app", 10)
	j, _ := s.Job(job.Job)
	if f := s.GrantFiles(j); f.ClearedAtLease != 0 || len(f.Cleared) != 1 || f.Cleared[0].Name != "build" || f.Cleared[0].Lease != uint64(job.Lease) {
		t.Errorf("the worker is told %v", f)
	}
	for i := range 63 {
		s.mustApply(clearOne(fmt.Sprint("other", i)))
	}
	s.wantRefusal(clearOne("one more"), fsm.Full, "clear all of them")
	s.mustApply(clearOne(""))
	if f := s.GrantFiles(j); f.ClearedAtLease == 0 || len(f.Cleared) != 0 {
		t.Errorf("after all were cleared, the worker is told %v", f)
	}
}

func TestClearCachesVoidsWhatRunningJobsWouldSave(t *testing.T) {
	s := newBundleState(t, nil)
	s.mustApply(fsmtest.SetCacheReader("pr", "ci"))
	job, reader := s.startJob("ci"), s.startJob("pr")
	s.storeBundle(pb.BundleKind_BUNDLE_CACHE, job.Lease, "go", 10)
	own := s.storeBundle(pb.BundleKind_BUNDLE_CACHE, reader.Lease, "go", 10)
	s.mustApply(fsmtest.ClearCaches("p", "ci"))
	s.wantBundles(own)
	s.wantRefusal(s.beginCommand(pb.BundleKind_BUNDLE_CACHE, job.Lease, "go", 10), fsm.Refused, "cleared")
	j, _ := s.Job(reader.Job)
	if f := s.GrantFiles(j); f.ClearedAtLease != 0 || f.ReadClearedAtLease != uint64(reader.Lease) || !strings.HasPrefix(f.ReadScope, "client/ci/") {
		t.Errorf("the reader's worker is told %v", f)
	}
	s.mustApply(&pb.Command{Op: &pb.Command_RemoveClient{RemoveClient: &pb.RemoveClient{Name: "ci"}}})
	s.mustApply(fsmtest.AddClient("ci", 1))
	if scope := s.ReadScope(j); scope != "" {
		t.Errorf("pr reads %s of a new client with the old name", scope)
	}
}

func TestBundleLimitsEvictCachesAndThenRefuse(t *testing.T) {
	s := newBundleState(t, &pb.PoolConfig{MaxUploadBytes: 80, MaxStoredPerClientBytes: 100})
	job, other := s.startJob("ci"), s.startJob("pr")
	s.wantRefusal(s.beginCommand(pb.BundleKind_BUNDLE_ARTIFACTS, job.Lease, "a", 81), fsm.Full, "--max-upload")
	othersCache := s.storeBundle(pb.BundleKind_BUNDLE_CACHE, other.Lease, "go", 40)
	used := s.storeBundle(pb.BundleKind_BUNDLE_CACHE, job.Lease, "go", 30)
	s.storeBundle(pb.BundleKind_BUNDLE_CACHE, job.Lease, "npm", 30)
	s.passTime(1)
	s.mustApply(fsmtest.UseBundle(used))
	artifacts := s.storeBundle(pb.BundleKind_BUNDLE_ARTIFACTS, job.Lease, "a", 60)
	s.wantRefusal(s.beginCommand(pb.BundleKind_BUNDLE_SOURCE, 0, "tree", 41), fsm.Full, "--max-stored-per-client")
	s.budget = 100
	s.wantRefusal(s.beginCommand(pb.BundleKind_BUNDLE_ARTIFACTS, other.Lease, "b", 41), fsm.Full, "--files-budget")
	s.wantBundles(othersCache, used, artifacts) // a refusal evicts nothing
	s.wantBundles(artifacts, s.storeBundle(pb.BundleKind_BUNDLE_ARTIFACTS, other.Lease, "b", 40))
}

func TestUnusedUploadsGoBeforeCachesBeyondTheirShare(t *testing.T) {
	for _, limits := range []struct{ quota, budget int64 }{{100, 0}, {1000, 100}} {
		s := newBundleState(t, &pb.PoolConfig{MaxStoredPerClientBytes: limits.quota})
		s.useNewestLevel()
		s.budget = limits.budget
		job := s.startJob("ci")
		cache := s.storeBundle(pb.BundleKind_BUNDLE_CACHE, job.Lease, "go", 40)
		var uploads []string
		for i := range 6 {
			s.passTime(10 * 60 * 1000)
			uploads = append(uploads, s.storeBundle(pb.BundleKind_BUNDLE_SOURCE, 0, fmt.Sprint("tree", i), 20))
		}
		s.wantBundles(cache, uploads[3], uploads[4], uploads[5])
		s.passTime(10 * 60 * 1000)
		s.wantBundles(uploads[5], s.storeBundle(pb.BundleKind_BUNDLE_CACHE, job.Lease, "npm", 60))
	}
}

func TestTinyPiecesCannotFillTheState(t *testing.T) {
	s := newBundleState(t, nil)
	for i := 0; ; i++ {
		c := s.beginCommand(pb.BundleKind_BUNDLE_SOURCE, 0, fmt.Sprint(i), 1)
		m := c.GetBeginBundle().Bundle.Manifest
		m.Pieces = slices.Repeat(m.Pieces, fsm.MaxPieces)
		if i == fsm.MaxStoredPieces/fsm.MaxPieces {
			s.wantRefusal(c, fsm.Full, "stored pieces")
			return
		}
		fsmtest.Apply(t, s.State, c)
	}
}

// Random commands keep the state's invariants, and a node that restores a snapshot then behaves
// like the other nodes.
func TestBundlesUnderRandomCommands(t *testing.T) {
	reached := map[string]bool{}
	for seed := range testenv.Shrink(t, uint64(12), 1) {
		s, restored, g := fsm.New(), fsm.New(), fsmtest.NewGenerator(seed)
		for i := range 1500 {
			c := g.NextWithBundles(s)
			same := proto.CloneOf(c)
			if got, want := fsmtest.Render(restored.Apply(same)), fsmtest.Render(s.Apply(c)); got != want {
				t.Fatalf("seed %d, command %d: after a restore, %v gives %s and not %s", seed, i, c, got, want)
			}
			if i%10 != 0 {
				continue
			}
			if err := s.Check(); err != nil || s.Hash() != restored.Hash() {
				t.Fatalf("seed %d, by command %d: the states differ, or %v", seed, i, err)
			}
			if err := restored.Restore(bytes.NewReader(snapshot(t, s))); err != nil {
				t.Fatalf("seed %d, command %d: %v", seed, i, err)
			}
			for b := range s.Bundles("") {
				reached[fmt.Sprint(b.Kind, b.Committed, b.Replaced)] = true
			}
		}
	}
	if !testenv.IsShrunk(t) && len(reached) != 7 {
		t.Errorf("the commands reach only these states of bundles: %v", reached)
	}
}

func TestSourceLeavesTheBucketWhenItIsSentAgain(t *testing.T) {
	s := newBundleState(t, nil)
	begin := s.beginCommand(pb.BundleKind_BUNDLE_SOURCE, 0, "a", 10)
	begin.GetBeginBundle().Bundle.InBucket = true
	id := s.mustApply(begin).ID
	s.mustApply(fsmtest.CommitBundle(id, nil))
	b, _ := s.Bundle(id)
	s.startJob("ci", func(c *pb.SubmitJob) { c.Upload = b.Digest })
	for _, c := range []struct{ level, wantOnNodes int }{{fsm.LeaveBucketLevel - 1, 0}, {fsm.LeaveBucketLevel, 1}} {
		s.mustApply(&pb.Command{Op: &pb.Command_SetFeatureLevel{SetFeatureLevel: &pb.SetFeatureLevel{Level: uint32(c.level)}}})
		if r := s.mustApply(s.beginCommand(pb.BundleKind_BUNDLE_SOURCE, 0, "a", 10)); r.ID != id || !r.Repeat || s.NodeStorage().Bundles != c.wantOnNodes {
			t.Errorf("level %d: got %+v, and the nodes keep %+v", c.level, r, s.NodeStorage())
		}
	}
}

func TestMoveFromTheBucketIsFinalOnlyOnceCommitted(t *testing.T) {
	for _, kind := range []pb.BundleKind{pb.BundleKind_BUNDLE_SOURCE, pb.BundleKind_BUNDLE_CACHE, pb.BundleKind_BUNDLE_ARTIFACTS} {
		s := newBundleState(t, nil)
		s.useNewestLevel()
		lease := s.startJob("ci").Lease
		begin := func(inBucket bool) *pb.Command {
			c := s.beginCommand(kind, lease, "a", 10)
			c.GetBeginBundle().Bundle.InBucket = inBucket
			return c
		}
		id := s.mustApply(begin(true)).ID
		commit := fsmtest.CommitBundle(id, s.holder)
		undo := &pb.Command{Op: &pb.Command_UseBundle{UseBundle: &pb.UseBundle{Id: id, ReturnsToBucket: true}}}
		for i, step := range []struct {
			command  *pb.Command
			inBucket bool
		}{{commit, true}, {begin(false), false}, {undo, true}, {begin(false), false}, {begin(true), true}, {begin(false), false}, {commit, false}, {undo, false}} {
			s.mustApply(step.command)
			if b, _ := s.Bundle(id); b.InBucket != step.inBucket {
				t.Errorf("%v after step %d: %v", kind, i, b.Bundle)
			}
		}
	}
}

func (s *bundleState) useNewestLevel() {
	s.mustApply(&pb.Command{Op: &pb.Command_SetFeatureLevel{SetFeatureLevel: &pb.SetFeatureLevel{Level: fsm.FeatureLevel}}})
}
