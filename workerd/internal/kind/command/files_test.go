//go:build linux

package command

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/weirbuild/weir/internal/owndir"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/jobdir"
	files "github.com/weirbuild/weir/workerd/internal/jobfiles/jobfilestest"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/transfer"
	"github.com/weirbuild/weir/workerd/supervise"
)

var errNoLeader = files.NewRefusal(codes.Unavailable, reason.NoLeader, "no leader")

// newFilesWorker returns a worker with its executor and the directory of its caches.
func newFilesWorker(t *testing.T, cluster *files.Cluster) (*files.Worker, *Executor, string) {
	r := &supervise.Runner{Mode: supervise.Subreaper}
	t.Cleanup(r.Close)
	e, dir := newExecutor(t, r), filepath.Join(t.TempDir(), "files")
	t.Cleanup(func() { _ = owndir.RemoveAll(dir) }) // the caches contain read-only directories
	return cluster.NewWorker(t, e, dir), e, dir
}

func withArtifacts(text string, patterns ...string) *pb.JobSpec {
	spec := script(text)
	spec.Artifacts = patterns
	return spec
}

func withCaches(text string, paths ...string) *pb.JobSpec {
	spec := script(text)
	spec.Caches = paths
	return spec
}

func TestArtifactsFollowTheOutcome(t *testing.T) {
	w, e, dir := newFilesWorker(t, new(files.Cluster))
	r := w.Run(withArtifacts("mkdir out; echo 1 > out/a; echo 2 > out/b.o; ln -s /etc out/l; mkfifo out/p; printf unfinished",
		"out", "!**/*.o", "none", "out/l/passwd")).
		Want(files.Succeeded, "out/a=1 out/l->/etc", "unfinished\nArtifacts: --artifact \"none\" matched nothing\n",
			"Stored the artifacts: 2 files, 2 B\nJob succeeded\n")
	if !strings.Contains(r.Message, `"none" matched nothing`) || !strings.Contains(r.Message, `skipped "out/p"`) {
		t.Errorf("message %q", r.Message)
	}
	w.Run(withArtifacts("echo 1 > a; exit 3", "a")).Want(files.Failed, "a=1", "Job failed: the program exited with code 3\n")
	w.Run(withArtifacts("exit 3", "a")).Want(files.Failed, "", "matched nothing\n", "Job failed: the program exited with code 3\n")
	w.Run(withArtifacts("mkdir -p b/x; touch b/x/app; ln -s x b/l", "b/l/a*")).Want(files.Succeeded, "", `matched nothing: "b/l" is a link to "x"`)
	w.Run(withArtifacts("true", "a")).Want(files.Succeeded, "", "Artifacts: --artifact \"a\" matched nothing\nJob succeeded")
	w.Run(withArtifacts("cd ..; rm -r checkout; ln -s /etc checkout", "passwd")).Want(files.Succeeded, "", "the working directory is gone")
	w.Run(withArtifacts("echo started", "/etc/passwd")).Want(files.Failed, "", "Building on w\nJob failed: --artifact")

	waits := withArtifacts("echo 1 > a; echo ready; sleep 1000", "a")
	w.RunUntil(waits, "ready", func(stop context.CancelCauseFunc) { stop(executor.ErrCancelled) }).Want(files.Cancelled, "")
	if r := w.RunUntil(waits, "ready",
		func(stop context.CancelCauseFunc) { stop(executor.ErrFenced) }); !errors.Is(r.Err, executor.ErrFenced) || r.Artifacts != "" {
		t.Errorf("fenced: %+v", r)
	}
	wantNothingLeft(t, e)
	if err := os.Remove(filepath.Join(dir, "artifacts")); err != nil {
		t.Errorf("packed artifacts are left: %v", err)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("scratch files: %v, %v", left, err)
	}
}

func TestArtifactsOutlastTheTimeLimit(t *testing.T) {
	cluster := new(files.Cluster)
	w, _, _ := newFilesWorker(t, cluster)
	spec := withArtifacts("echo 1 > a; echo ready; sleep 1000", "a")
	for w.TimeLimit = 200 * time.Millisecond; ; w.TimeLimit *= 2 {
		// Double the time limit until the program gets far enough before it.
		cluster.FailNext(errNoLeader)
		if r := w.Run(spec); strings.Contains(r.Log, "ready\n") {
			r.Want(files.TimedOut, "a=1", "Waiting for the cluster to store the artifacts: no leader\n")
			return
		}
	}
}

func TestRefusedArtifactsFailTheJob(t *testing.T) {
	cluster := new(files.Cluster)
	w, _, _ := newFilesWorker(t, cluster)
	cluster.FailNext(files.NewRefusal(codes.ResourceExhausted, reason.Full, "raise --max-stored-per-client"))
	w.Run(withArtifacts("touch a", "a")).Want(files.Failed, "", "Job failed: the artifacts were not stored: raise --max-stored-per-client\n")
	w.Files = &pb.GrantFiles{MaxUploadBytes: 4, MaxUploadFiles: 2}
	w.Run(withArtifacts("touch a b c", "*")).Want(files.Failed, "", "limit of 2 files", "--max-upload-files")
	if r := w.Run(withArtifacts("echo 12345 > a; exit 3", "a")).Want(files.Failed, "",
		"code 3; the artifacts were not stored", "--max-upload\n"); r.ExitCode != 3 {
		t.Errorf("exit code %d", r.ExitCode)
	}
}

// After an error, the cluster may run the job again.
func TestUnstoredArtifactsHideNoFailure(t *testing.T) {
	cluster := new(files.Cluster)
	w, _, _ := newFilesWorker(t, cluster)
	runWithoutStore := func(script string) files.Result {
		cluster.FailNext(files.NewRefusal(codes.NotFound, reason.NotFound, "broken"))
		return w.Run(withArtifacts(script, "a"))
	}
	if r := runWithoutStore("touch a"); r.Err == nil {
		t.Errorf("a sound build is not repeated: %v", r.Outcome)
	}
	runWithoutStore("touch a; exit 3").Want(files.Failed, "", "code 3; the artifacts were not stored", "broken")
}

// The cluster ends such a job as a worker error, and says that its command succeeded.
func TestRefusedArtifactsHideNoDeployment(t *testing.T) {
	w, _, _ := newFilesWorker(t, new(files.Cluster))
	w.Files.MaxUploadBytes = 4
	spec := withArtifacts("echo 12345 > a", "a")
	w.Run(spec).Want(files.Failed, "", "over pool p's limit")
	spec.AtMostOnce = true
	if r := w.Run(spec); r.Err == nil || !strings.Contains(r.Err.Error(), "over pool p's limit") {
		t.Errorf("the deployment ends with %v, %v", r.Outcome, r.Err)
	}
}

func TestUploadAndInputs(t *testing.T) {
	cluster := new(files.Cluster)
	w, _, _ := newFilesWorker(t, cluster)
	first := w.Run(withArtifacts("echo first | tee a > b", "*")).Job
	second := w.Run(withArtifacts("echo second > b", "*")).Job
	spec := withArtifacts(`cat a b c; test -O a -a -O c`, "b")
	spec.Upload, spec.Inputs, spec.GetCommand().Dir = cluster.Upload(t,
		map[string]string{"sub/a": "old\n", "sub/c": "source\n"}), []uint64{first, second}, "sub"
	cluster.FailNext(errNoLeader)
	w.Run(spec).Want(files.Succeeded, "b=second", "file store is unavailable: no leader", "first\nsecond\nsource\n")

	cluster.FailNext(files.NewRefusal(codes.Internal, "", "broken"))
	if r := w.Run(spec); r.Err == nil {
		t.Errorf("a node's fault became the job's: %v", r.Outcome)
	}
	cluster.FailNext(files.NewRefusal(codes.NotFound, reason.Expired, "no node has it"))
	w.Run(spec).Want(files.Failed, "", "Job failed: could not get the uploaded directory: no node has it")
	cluster.FailNext(files.NewRefusal(codes.Unavailable, reason.FilesAway, "start n2"))
	if r := w.Run(spec); !errors.Is(r.Err, transfer.ErrFilesAway) {
		t.Errorf("files that may come back: %v, %v", r.Outcome, r.Err)
	}
	if r := w.Run(spec); r.GetArtifactsBundle() == "" {
		t.Errorf("the result does not name its artifacts: %v", r.Outcome)
	}
	intoGit := script("true")
	intoGit.Inputs = []uint64{w.Run(withArtifacts("mkdir .git; touch .git/config", ".git")).Job}
	w.Run(intoGit).Want(files.Failed, "", "files in .git")
	cluster.DamageAll()
	w.Run(spec).Want(files.Failed, "", "Job failed: could not unpack the uploaded directory", "damaged")
}

// countRuns prints how many jobs have used the cache ~/go/mod, which is read-only like Go's.
const countRuns = `cd ~/go/mod; chmod u+w .; d=$(mktemp -d -p .); touch $d/f; chmod a-w $d . ..; echo runs $(ls | wc -l)`

func TestCachesStayWarm(t *testing.T) {
	cluster := new(files.Cluster)
	w, e, dir := newFilesWorker(t, cluster)
	count := withCaches(countRuns, "~/go/mod", "~/go/mod/inner")
	left := w.Run(count).Want(files.Succeeded, "", "Cache ~/go/mod: starts empty, since no job has saved one\n",
		"inner: part of the cache ~/go/mod\n", "runs 1").LeftCache
	w.Run(count).Want(files.Succeeded, "", "Cache ~/go/mod: kept on this worker\n", "runs 2")
	w.Run(withCaches("cat ~/go/mod/*/f", "~/go/mod")).Want(files.Succeeded, "")
	w.Run(withCaches(countRuns+"; false", "~/go/mod")).Want(files.Failed, "", "runs 3")
	if n := cluster.CountCaches(); n != 2 {
		t.Errorf("saved %d times, want only after the two successful jobs that changed it", n)
	}
	w = cluster.NewWorker(t, e, dir)
	w.Run(count).Want(files.Succeeded, "", "kept on this worker", "runs 4")

	fresh, _, _ := newFilesWorker(t, cluster)
	fresh.Run(count).Want(files.Succeeded, "", "restored as job 5 saved it", "runs 5")
	fresh.Scope = "other"
	fresh.Run(count).Want(files.Succeeded, "", "runs 1")

	w.Files = &pb.GrantFiles{ShareCaches: pb.CacheSharing_CACHE_SHARING_OFF, ClearedAtLease: 7}
	again := w.Run(count).Want(files.Succeeded, "", "runs 1").LeftCache
	if w.HasCache(left) || !w.HasCache(again) || cluster.CountCaches() != 5 {
		t.Errorf("after clearing: old %v, new %v, %d saves", w.HasCache(left), w.HasCache(again), cluster.CountCaches())
	}
	if err := w.Prune(t.Context(), 0, func() bool { return false }); err != nil || w.HasCache(again) {
		t.Errorf("not pruned: %v", err)
	}
	if entries, _ := os.ReadDir(dir); len(entries) > 0 {
		t.Errorf("left after pruning: %v", entries)
	}
}

func TestCachesAreNotPoisoned(t *testing.T) {
	cluster := new(files.Cluster)
	w, e, dir := newFilesWorker(t, cluster)
	count, waits := withCaches(countRuns, "~/go/mod"), withCaches(countRuns+"; echo ready; sleep 1000", "~/go/mod")
	w.Run(count)
	w.RunUntil(waits, "ready", func(stop context.CancelCauseFunc) { stop(executor.ErrCancelled) }).Want(files.Cancelled, "", "runs 2")
	w.Run(withCaches(countRuns+"; kill -9 $$", "~/go/mod")).Want(files.Failed, "", "restored", "runs 2")
	w.Run(count).Want(files.Succeeded, "", "restored", "runs 2")

	w.RunUntil(waits, "ready", func(stop context.CancelCauseFunc) {
		defer stop(executor.ErrKilled)
		w.Run(count).Want(files.Succeeded, "", "another job is using this worker's copy", "runs 3")
		cluster.NewWorker(t, e, dir) // as after a crash
		if entries, _ := os.ReadDir(dir); len(entries) != 1 {
			t.Errorf("a restart has kept %v, want only the idle copy", entries)
		}
	})

	cluster.DamageAll()
	fresh, _, _ := newFilesWorker(t, cluster)
	fresh.Run(count).Want(files.Succeeded, "", "could not be restored", "damaged", "runs 1")
	cluster.FailNext(errNoLeader)
	fresh.Run(withCaches("true", "a", "b")).Want(files.Succeeded, "", "Cache b: starts empty, since it could not be restored: the cluster does not answer")
}

func TestReadScopeIsNeverWritten(t *testing.T) {
	cluster := new(files.Cluster)
	w, _, _ := newFilesWorker(t, cluster)
	fresh, _, _ := newFilesWorker(t, cluster)
	count := withCaches(countRuns, "~/go/mod")
	w.Run(count)
	w.Scope, w.Files.ReadScope = "pull requests", "scope"
	w.Run(count).Want(files.Succeeded, "", "copied on this worker, from the client", "runs 2")
	w.Run(count).Want(files.Succeeded, "", "runs 3")
	fresh.Scope, fresh.Files.ReadScope = "more pull requests", "scope"
	fresh.Run(count).Want(files.Succeeded, "", "restored as job 1", "runs 2")
	w.Scope, w.Files.ReadScope = "scope", ""
	w.Run(count).Want(files.Succeeded, "", "kept on this worker", "runs 2")
}

func TestCachesInTheCheckout(t *testing.T) {
	cluster := new(files.Cluster)
	w, _, _ := newFilesWorker(t, cluster)
	spec := withCaches("rm -rf deps && mkdir -p deps/d && echo old | tee deps/d/a > deps/d/b", "deps")
	spec.CacheHint, spec.Artifacts = "project", []string{"deps"}
	w.Run(spec).Want(files.Succeeded, "deps/d/a=old deps/d/b=old")
	spec.GetCommand().Argv[2], spec.Upload = "true", cluster.Upload(t, map[string]string{"deps/d/a": "new", "file": ""})
	w.Run(spec).Want(files.Succeeded, "deps/d/a=new deps/d/b=old")
	spec.CacheHint, spec.Caches = "another", []string{"deps", "file", "file/x"}
	w.Run(spec).Want(files.Succeeded, "deps/d/a=new", "Cache file: not used: it is a symbolic link or a file")

	outside := openDir(t)
	if err := os.Mkdir(filepath.Join(outside, "b"), 0o755); err != nil {
		t.Fatal(err)
	}
	link := withCaches("rm -r a; ln -s "+outside+" a", "a/b")
	link.Artifacts = []string{"a"}
	link.Inputs = []uint64{w.Run(link).Want(files.Succeeded, "a->"+outside, "Cache a/b: not kept").Job}
	w.Run(link).Want(files.Succeeded, "a->"+outside, "Cache a/b: not used")
	if entries, err := os.ReadDir(outside); err != nil || len(entries) != 1 {
		t.Errorf("a link was followed: %v, %v", entries, err)
	}
	for _, bad := range []string{"/var/cache", "~/../checkout", "../home", ".", ".git/lfs"} {
		w.Run(withCaches("true", bad)).Want(files.Failed, "", "--cache \""+bad)
	}
}

func TestNoFilesWhereJobsCanLinkForeignOnes(t *testing.T) {
	_, e, _ := newFilesWorker(t, new(files.Cluster))
	sysctl := filepath.Join(t.TempDir(), "protected_hardlinks")
	for value, want := range map[string]jobkind.Features{"0\n": 0, "1\n": jobkind.Artifacts | jobkind.Caches} {
		if err := os.WriteFile(sysctl, []byte(value), 0o600); err != nil {
			t.Fatal(err)
		}
		e.canLinkForeignFiles = findLinkHazard(Config{Settings: jobdir.Settings{JobUser: &supervise.User{UID: nobody}}, Runner: e.runner}, sysctl)
		if got := e.Features() & (jobkind.Artifacts | jobkind.Caches); got != want {
			t.Errorf("with %q: got %v, want %v", value, got, want)
		}
	}
}

func TestNewerSavedCacheReplacesLocalCopy(t *testing.T) {
	cluster := new(files.Cluster)
	one, _, _ := newFilesWorker(t, cluster)
	two, _, _ := newFilesWorker(t, cluster)
	count := withCaches(countRuns, "~/go/mod")
	one.Run(count)
	two.Run(withCaches(countRuns+"; false", "~/go/mod")).Want(files.Failed, "", "runs 2")
	two.Run(count).Want(files.Succeeded, "", "kept on this worker\n", "runs 3")
	one.Run(count).Want(files.Succeeded, "", "restored as job 3", "newer than this worker's", "runs 4")

	cluster.DamageAll()
	saves := cluster.CountCaches()
	two.Run(withCaches("echo has $(ls ~/go/mod | wc -l)", "~/go/mod")).Want(files.Succeeded, "", "although job 4 has saved a newer one", "has 3")
	if cluster.CountCaches() != saves {
		t.Error("an old copy that the job did not change was saved")
	}
}

func TestLogSaysWhyCacheIsNotSaved(t *testing.T) {
	cluster := new(files.Cluster)
	w, _, _ := newFilesWorker(t, cluster)
	fill := withCaches("echo 12345 > c/f; echo ready", "c")
	w.Files.MaxUploadBytes = 4
	w.Run(fill).Want(files.Succeeded, "", "Cache c: kept on this worker, but not saved for others: its files are over pool p's limit of 4 B")
	w.Files.MaxUploadBytes = 0
	w.RunUntil(fill, "ready", func(context.CancelCauseFunc) {
		// Let the first two calls succeed: they only look the cache up.
		cluster.FailNext(nil, nil, files.NewRefusal(codes.ResourceExhausted, reason.Full, "raise --max-stored-per-client"))
	})
	w.Run(fill).Want(files.Succeeded, "", "after job 2 it was not saved for other workers: raise --max-stored-per-client\n")
}
