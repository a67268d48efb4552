//go:build linux

package command

import (
	"context"
	"testing"

	"github.com/weirbuild/weir/proto/pb"
	files "github.com/weirbuild/weir/workerd/internal/jobfiles/jobfilestest"
)

// runOnBranch runs a job that only reads the shared caches. With an empty branch, it keeps nothing.
func runOnBranch(w *files.Worker, branch string, spec *pb.JobSpec) files.Result {
	spec.OnlyReadsCaches = true
	w.Files.CacheBranch = branch
	defer func() { w.Files.CacheBranch = "" }()
	return w.Run(spec)
}

func TestBranchKeepsItsOwnCopy(t *testing.T) {
	for _, cache := range []string{"build", "~/build"} {
		t.Run(cache, func(t *testing.T) {
			f, w := newCacheFixture(t)
			w.Run(f.build("1 1", "", cache))
			runOnBranch(w, "a", f.build("1 2 3", "", cache)).Want(files.Succeeded, "", "built [b.src c.src ] into 1 2 3\n")
			runOnBranch(w, "b", f.build("1 1", "", cache)).Want(files.Succeeded, "", "built [] into 1 1\n")
			runOnBranch(w, "a", f.build("1 2 3", "", cache)).Want(files.Succeeded, "", "built [] into 1 2 3\n")
			runOnBranch(w, "a", f.build("1 2 3", "true", cache)).Want(files.Succeeded, "", "built [] into 1 2 3\n")
			runOnBranch(w, "", f.build("1 1", "", cache)).Want(files.Succeeded, "", "built [] into 1 1\n")
			last := w.Run(f.build("1 1", "", cache)).Want(files.Succeeded, "", "built [] into 1 1\n")
			if saves := f.CountCaches(); saves != 1 {
				t.Errorf("%d caches were saved, want only the first", saves)
			}
			left := runOnBranch(w, "a", f.build("1", "", "other")).LeftCache
			w.Files.ClearedAtLease = last.Job + 1
			w.Files.ShareCaches = pb.CacheSharing_CACHE_SHARING_OFF
			runOnBranch(w, "a", f.build("1 2", "", cache)).Want(files.Succeeded, "", "starts empty", "into 1 2\n")
			if left == "" || w.HasCache(left) {
				t.Errorf("the branch's copy %q has outlived the clearing", left)
			}
		})
	}
}

func TestFailedBuildLeavesTheBranchesPreviousCopy(t *testing.T) {
	f, w := newCacheFixture(t)
	const check = "! grep -q bad a.src"
	runOnBranch(w, "a", f.build("1 1", check, "build"))
	runOnBranch(w, "a", f.build("bad 1 1", check, "build")).Want(files.Failed, "", "not kept")
	runOnBranch(w, "a", f.build("1 1", check, "build")).Want(files.Succeeded, "", "built [] into 1 1\n")
}

func TestBranchReturnsToItsPath(t *testing.T) {
	f, w := newCacheFixture(t)
	w.RunUntil(withCaches("echo started; sleep 600"), "started", func(stop context.CancelCauseFunc) {
		runOnBranch(w, "a", f.build("1 1", "", "build"))
		stop(nil)
	})
	runOnBranch(w, "a", f.build("1 1", "", "build")).Want(files.Succeeded, "", "built [] into 1 1\n")
}

func TestReadersDownloadAVersionOnce(t *testing.T) {
	f, first := newCacheFixture(t)
	second := f.newWorker()
	for _, sources := range []string{"1 1", "1 2"} {
		first.Run(f.build(sources, "", "build"))
		runOnBranch(second, sources, f.build("3 3 3", "", "build")).Want(files.Succeeded, "", "restored")
		runOnBranch(second, "", f.build(sources, "", "build")).Want(files.Succeeded, "", "copied on this worker", "built [] into "+sources+"\n")
	}
	second.Run(f.build("1 2", "", "build")).Want(files.Succeeded, "", "kept on this worker", "built [] into 1 2\n")
}

func TestBranchCopyWithoutRoomIsNamedInTheLog(t *testing.T) {
	f, w := newCacheFixture(t)
	w.Run(f.build("1 1", "", "build"))
	w.Shortage = "little room"
	runOnBranch(w, "a", f.build("1 2", "", "build")).Want(files.Succeeded, "", "not kept for this branch: little room")
	w.Shortage = ""
	runOnBranch(w, "a", f.build("1 2", "", "build")).Want(files.Succeeded, "", "built [b.src ]")
	for _, spare := range w.ListSpares() {
		spare.Prune(func() bool { return false })
	}
	runOnBranch(w, "a", f.build("1 2", "", "build")).Want(files.Succeeded, "", "removed this branch's copy", "built [b.src ]")
}
