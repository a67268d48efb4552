//go:build unix

package gitexport_test

import (
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/worktree/gitexport"
	"github.com/weirbuild/weir/cli/internal/worktree/upload"
	"github.com/weirbuild/weir/cli/internal/worktree/upload/uploadtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/bundle"
)

func TestWholeClonesAreSentWithinTheLimits(t *testing.T) {
	omitOlderFiles(t)
	defer func(bytes int64) { *gitexport.MaxRefFilesBytes = bytes }(*gitexport.MaxRefFilesBytes)
	store, f := uploadtest.NewStore(t), newForge(t)
	f.runScript(f.dir, "head -c 400000 /dev/urandom >large; commit large; rm large; commit 4; commit 5")
	for name, c := range uploadtest.SelectCases(t, map[string]struct {
		clone     string
		own, pool int64 // limits
		isWhole   bool
	}{
		"all fits":            {"", 1e7, 1e7, true},
		"weir's own limit":    {"", 3e5, 1e7, false},
		"the pool's limit":    {"", 1e7, 3e5, false},
		"a mirror":            {"--reference " + f.dir, 1e7, 1e7, true},
		"a mirror over limit": {"--reference " + f.dir, 3e5, 1e7, false},
		"a partial clone":     {"--filter=blob:none", 1e7, 1e7, false},
	}, "all fits") {
		*gitexport.MaxRefFilesBytes = c.own
		o := upload.Options{
			Dir: f.checkOut("git clone " + c.clone + " $URL ."), WithGit: true, NeedsStableID: true, GitScope: pullRequestScope,
			AwaitLimits: func() (bundle.Limits, error) { return bundle.Limits{Files: 1000, Bytes: c.pool}, nil },
		}
		usual, err := upload.Send(t.Context(), store, o)
		testenv.Must(t, err)
		o.GitScope.WholeClones = true
		r, err := upload.Send(t.Context(), store, o)
		testenv.Must(t, err)
		if r.ID != usual.ID {
			t.Errorf("%s: a retry would not find the job of an earlier release", name)
		}
		job := store.UnpackTree(t, r.Layers)
		if isWhole := askGit(job, "", "log", "--all", "--stat") != "failed"; isWhole != c.isWhole {
			t.Errorf("%s: the job has the whole history: %v", name, isWhole)
		}
		compareAnswers(t, job, o.Dir, "for-each-ref", "diff HEAD origin/release")
	}
}

func TestHeadMayCountAsPushed(t *testing.T) {
	store := uploadtest.NewStore(t)
	runner := newForge(t).checkOut("git clone $URL .; echo draft >notes; commit added; rm notes; commit removed; commit later")
	for _, isPushed := range []bool{false, true} {
		scope := gitexport.Scope{RefFiles: true, UnpushedRefs: true, WholeClones: true, IsHeadPushed: isPushed}
		job := sendRepository(t, store, upload.Options{Dir: runner, GitScope: scope})
		if has := strings.Contains(readAllObjects(job), "draft"); has != isPushed {
			t.Errorf("with %+v, the job has the deleted file: %v", scope, has)
		}
	}
}
