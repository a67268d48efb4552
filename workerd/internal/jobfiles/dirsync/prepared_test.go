//go:build unix

package dirsync

import (
	"slices"
	"testing"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/jobkind"
)

func newPreparingFixture(t *testing.T, files, prepare string) *fixture {
	f := newFixture(t, "echo deps >.gitignore; mkdir sub; "+files)
	if !hasAccessTimes(f.scratch) {
		t.Skip("the temporary directory has no access times")
	}
	f.prepare = prepare
	return f
}

// beginPrepared begins a command, and runs its prepare script if that is due. It reports whether it was.
func (f *fixture) beginPrepared(hasSucceeded bool) bool {
	f.Helper()
	f.beginCommand()
	isDue, _ := f.BeginPrepare(f.prepare)
	if isDue {
		endWatch := f.WatchReads(f.root)
		f.runThere(f.prepare)
		f.EndPrepare(f.root, f.prepare, hasSucceeded, endWatch())
	}
	return isDue
}

// checkPrepare edits the user's tree, and runs a command that reads all sources.
func (f *fixture) checkPrepare(edit string, wantsRun bool) {
	f.Helper()
	f.runHere(edit)
	if got := f.beginPrepared(true); got != wantsRun {
		f.Errorf("after %q, prepare runs: %v, want %v", edit, got, wantsRun)
	}
	f.runThere("grep -rq nothing . || true")
	f.endCommand()
}

func TestPrepareRunsAgainWhenWhatItHasReadChanges(t *testing.T) {
	f := newPreparingFixture(t, "echo 1 | tee sub/lock other new >target; ln -s target link; : >empty", "cat sub/lock link empty .git/HEAD >deps || true")
	f.checkPrepare("true", true)
	f.checkPrepare("echo 2 >other; echo 2 >new; touch sub/lock; echo more >>.gitignore; git checkout -qb other", false)
	f.checkPrepare("echo 2 >sub/lock", true)
	f.checkPrepare("echo 3 >other", false)
	f.checkPrepare("echo 2 >target", true)
	f.checkPrepare("echo 2 >empty", true)
	f.checkPrepare("ln -sf new link", true)
	f.checkPrepare("rm sub/lock", true)
	f.checkPrepare("true", false)
	f.checkPrepare("echo 2 >sub/lock", true)
}

func TestPrepareRunsAgainForOtherNeighbours(t *testing.T) {
	f := newPreparingFixture(t, "mkdir patches; echo 1 | tee patches/1 patches/unread sub/a >top", "cat patches/[0-9] >deps")
	f.checkPrepare("true", true)
	f.checkPrepare("echo 2 | tee sub/b patches/unread >top; rm sub/a; mkdir patches/deps; touch patches/deps/ignored", false)
	for _, c := range [][2]string{
		{"echo 2 >patches/2", `"patches/2" is new`},
		{"rm patches/unread", `"patches/unread" is gone`},
		{"echo 1 >zzz", `"zzz" is new`},
		{"rm top", `"top" is gone`},
		{"echo 3 >patches/2", `"patches/2" has changed`},
	} {
		f.runHere(c[0])
		f.beginCommand()
		if isDue, why := f.BeginPrepare(f.prepare); !isDue || why != c[1] {
			t.Errorf("after %q, prepare is due: %v, since %s", c[0], isDue, why)
		}
		f.endCommand()
		f.checkPrepare("true", true)
		f.checkPrepare("true", false)
	}
}

func TestPrepareIgnoresNeighboursThatAreGoneAgain(t *testing.T) {
	f := newPreparingFixture(t, "echo 1 | tee lock >other", "cat lock >deps")
	f.beginPrepared(true)
	f.runThere("touch scratch; rm other") // This is not written back.
	f.endCommand()
	f.checkPrepare("true", false)

	f.beginPrepared(true)
	f.saveFile("draft", "1\n")
	f.endCommand()
	f.checkPrepare("rm draft", false)
}

func TestPrepareKeepsTheReadsOfEarlierRuns(t *testing.T) {
	f := newPreparingFixture(t, "echo 1 | tee a b >c", "cat a; test -e deps || cat b >deps")
	f.beginPrepared(false)
	f.endCommand()
	f.checkPrepare("true", true)
	f.checkPrepare("echo 2 >a", true)
	f.checkPrepare("echo 2 >b", true)
	f.checkPrepare("echo 2 >c", false)
}

func TestPrepareRunsAgainAfterAChangeThatIsUndone(t *testing.T) {
	f := newPreparingFixture(t, "echo 1 >lock", "cat lock >deps")
	f.beginPrepared(true)
	f.runThere("echo 2 | tee lock >deps")
	f.endCommand()
	if f.IsPrepared(f.prepare) {
		t.Error("release 0.12.0 would take the stored record for prepared")
	}
	f.checkPrepare("true", true)

	f.beginPrepared(true)
	f.saveFile("lock", "2\n")
	f.saveFile("lock", "1\n")
	if !f.IsPrepared(f.prepare) {
		t.Error("no command could join after an edit")
	}
	f.endCommand()
	f.checkPrepare("true", true)
}

func TestPreparesOwnChangesDoNotRunItAgain(t *testing.T) {
	f := newPreparingFixture(t, "echo 1 >manifest", "cat manifest; echo 2 >manifest; test -e lock || echo 1 >lock")
	f.checkPrepare("true", true)
	f.request.WrittenBack = 1
	f.checkPrepare("echo 2 >manifest; echo 1 >lock", false)
	f.checkPrepare("echo 2 >lock", true)
}

func TestPrepareThatReadsMostSourcesDependsOnItsDirectory(t *testing.T) {
	const files = "mkdir sub/src; echo 1 | tee top sub/lock >sub/notes; for i in $(seq 100); do echo 1 >sub/src/$i; done"
	f := newPreparingFixture(t, files, jobkind.JoinPrepare("sub", "cat ../top; test -e deps || cat src/* >deps"))
	f.checkPrepare("true", true)
	f.checkPrepare("echo 2 | tee top >sub/src/1", false)
	f.checkPrepare("echo 2 >sub/notes", true)
	f.checkPrepare("echo 3 | tee top >sub/src/1", false)
	f.checkPrepare("echo 1 >sub/new", true)
	f.prepare = jobkind.JoinPrepare("sub", "cat ../top")
	f.checkPrepare("true", true)
	f.checkPrepare("echo 4 >top", true)
}

func TestGitInPrepareReadsNoCleanSource(t *testing.T) {
	f := newPreparingFixture(t, "echo 1 | tee lock >sub/a; touch -t 202001010000 sub/a", "cat lock; git status")
	f.checkPrepare("true", true)
	f.checkPrepare("echo 2 >lock", true)
	f.checkPrepare("echo 2 >sub/a", false)
}

func TestPrepareWithoutRecordedInputsRunsOnce(t *testing.T) {
	f := newPreparingFixture(t, "echo 1 >lock", "cat lock")
	f.beginPrepared(true)
	f.PrepareInputs = nil
	f.endCommand()
	f.checkPrepare("true", true)
	f.beginPrepared(true)
	f.PrepareInputs["."].Neighbours, f.PrepareInputs["."].HasNeighbours = nil, false // as release 0.13.0 stores it
	f.endCommand()
	f.checkPrepare("true", true)
	f.checkPrepare("true", false)
}

func TestPrepareInputsWithoutAccessTimesAreItsDirectory(t *testing.T) {
	files := []tree.File{
		{Name: ".git", Type: tree.Directory}, {Name: ".git/HEAD", Type: tree.Regular},
		{Name: "a", Type: tree.Directory}, {Name: "a/b", Type: tree.Regular}, {Name: "lock", Type: tree.Regular},
	}
	var inputs prepareInputs
	inputs.addRun(".", "script", nil, false, files)
	for i, f := range files {
		edited := slices.Clone(files)
		edited[i].Digest[0]++
		trial := inputs
		trial.noteChange(edited)
		if got := len(trial.Changed) > 0; got != (f.Name == "lock") {
			t.Errorf("a change of %s counts: %v", f.Name, got)
		}
	}
}
