package gitexport_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/worktree/gitexport"
	"github.com/weirbuild/weir/cli/internal/worktree/upload"
	"github.com/weirbuild/weir/cli/internal/worktree/upload/uploadtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
)

// describeRandomHistory returns input for git fast-import that creates random commits, with merges
// and tags.
func describeRandomHistory(random *rand.Rand, commits int) string {
	var text strings.Builder
	for i := 1; i <= commits; i++ {
		fmt.Fprintf(&text, "commit refs/heads/b%d\nmark :%[1]d\ncommitter a <a@localhost> %d +0000\ndata 0\n", i, 1e9+int64(i)*60)
		if first := i - 1 - random.IntN(4); i > 1 {
			fmt.Fprintf(&text, "from :%d\n", max(first, 1))
			if second := i - 1 - random.IntN(12); random.IntN(3) == 0 && second > 0 && second != max(first, 1) {
				fmt.Fprintf(&text, "merge :%d\n", second)
			}
		}
		fmt.Fprintf(&text, "M 644 inline f%d\ndata <<END\n%d\nEND\n", random.IntN(5), i)
		switch random.IntN(14) {
		case 0:
			fmt.Fprintf(&text, "tag v%d\nfrom :%[1]d\ntagger a <a@localhost> 1 +0000\ndata 0\n", i)
		case 1:
			fmt.Fprintf(&text, "reset refs/tags/light-%d\nfrom :%[1]d\n", i)
		}
	}
	return text.String()
}

func TestExportOfLongHistoryGivesGitsOwnAnswers(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	const commits = 80
	most, withNames, withFiles := *gitexport.MaxCommits, *gitexport.MaxCommitsWithNames, *gitexport.MaxCommitsWithFiles
	defer func() {
		*gitexport.MaxCommits, *gitexport.MaxCommitsWithNames, *gitexport.MaxCommitsWithFiles = most, withNames, withFiles
	}()
	*gitexport.MaxCommits, *gitexport.MaxCommitsWithNames, *gitexport.MaxCommitsWithFiles = 5, 2, 2
	store, rounds, shortened := uploadtest.NewStore(t), 12, 0
	for seed := range uint64(rounds) {
		dir, random := t.TempDir(), rand.New(rand.NewPCG(seed, 0))
		askGit(dir, "", "init", "--quiet", "--object-format="+[]string{"sha1", "sha1", "sha256"}[seed%3])
		if askGit(dir, describeRandomHistory(random, commits), "fast-import", "--quiet") == "failed" {
			t.Fatal("git fast-import has failed")
		}
		// Export several times, because later exports reuse the earlier ones.
		for range 3 {
			askGit(dir, "", "checkout", "--quiet", fmt.Sprint("b", commits-random.IntN(20)))
			askGit(dir, "", "branch", "--force", "main", fmt.Sprint("b", commits-random.IntN(20)))
			r, err := upload.Send(t.Context(), store, upload.Options{Dir: dir, WithGit: true})
			testenv.Must(t, err)
			export := store.UnpackTree(t, r.Layers)
			for _, question := range []string{"describe", "describe --tags --long", "merge-base --all HEAD main", "diff main HEAD", "diff main...HEAD",
				"rev-list --left-right --count main...HEAD", "show", "diff HEAD~1 HEAD", "branch --show-current"} {
				if got, want := askGit(export, "", strings.Fields(question)...), askGit(dir, "", strings.Fields(question)...); got != want {
					t.Errorf("seed %d: git %s says %q, want %q", seed, question, got, want)
				}
			}
			if askGit(export, "", "rev-list", "--count", "HEAD") != askGit(dir, "", "rev-list", "--count", "HEAD") {
				shortened++
			}
		}
	}
	if shortened == 0 {
		t.Error("every export has the whole history")
	}
}

func TestExportIsMadeAgainAfterDamage(t *testing.T) {
	store, dir := uploadtest.NewStore(t), newRepository(t)
	cache, err := os.UserCacheDir()
	testenv.Must(t, err)
	for range 2 {
		r, err := upload.Send(t.Context(), store, upload.Options{Dir: dir, WithGit: true})
		testenv.Must(t, err)
		if got, want := askGit(store.UnpackTree(t, r.Layers), "", "log", "-1"), askGit(dir, "", "log", "-1"); got != want {
			t.Fatalf("git log says %q, want %q", got, want)
		}
		packs, err := filepath.Glob(cache + "/weir/uploads/*/export/.git/objects/pack/*.pack")
		testenv.Must(t, err)
		testenv.Must(t, errors.Join(os.Chmod(packs[0], 0o600), os.Remove(packs[0])))
	}
}

// newRepository returns a working tree with some commits.
func newRepository(t *testing.T) string {
	dir := t.TempDir()
	askGit(dir, "", "init", "--quiet")
	askGit(dir, describeRandomHistory(rand.New(rand.NewPCG(1, 0)), 9), "-c", "fastimport.unpackLimit=0", "fast-import", "--quiet")
	askGit(dir, "", "checkout", "--quiet", "b9")
	return dir
}

func TestExportHasOlderFilesWhileTheyAreSmall(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	store, dir := uploadtest.NewStore(t), newRepository(t)
	export := func() string {
		r, err := upload.Send(t.Context(), store, upload.Options{Dir: dir, WithGit: true})
		testenv.Must(t, err)
		return store.UnpackTree(t, r.Layers)
	}
	whole := export()
	for _, question := range []string{"log --patch", "remote", "fetch", "bundle create " + filepath.Join(t.TempDir(), "all") + " HEAD"} {
		if got, want := askGit(whole, "", strings.Fields(question)...), askGit(dir, "", strings.Fields(question)...); got != want {
			t.Errorf("git %s says %q, want %q", question, got, want)
		}
	}
	large := make([]byte, gitexport.MaxOlderBytes+1)
	_, _ = rand.NewChaCha8([32]byte{}).Read(large)
	const commit = "commit refs/heads/b9\ncommitter a <a@localhost> 2000000000 +0000\ndata 0\n"
	askGit(dir, fmt.Sprintf("%sfrom b9^0\nM 644 inline large\ndata %d\n%s\n%[1]sD large\n%[1]s", commit, len(large), large), "fast-import", "--quiet")
	askGit(dir, "", "update-ref", "refs/remotes/fork/b9", "HEAD")
	partial := export()
	if askGit(partial, "", "fetch", "--tags") == "failed" || askGit(partial, "", "push", "--tags") != "failed" {
		t.Error("git fetches from, or pushes to, the remote that stands for what is missing")
	}
	if askGit(partial, "", "cat-file", "-s", "HEAD~2:large") != "failed" {
		t.Error("the export has the large file")
	}
	if _, err := os.Stat(filepath.Join(partial, ".git", layers.MissedHistory)); err != nil {
		t.Errorf("git has not marked that it lacks a file: %v", err)
	}
}

func TestExportHasDeletedFileOnceItWasPushed(t *testing.T) {
	const commit = "commit refs/heads/b9\ncommitter a <a@localhost> 2000000000 +0000\ndata 0\n"
	for _, isPushed := range []bool{false, true} {
		store, dir := uploadtest.NewStore(t), newRepository(t)
		askGit(dir, commit+"from b9^0\nM 644 inline key\ndata 6\nsecret\n"+commit+"D key\n"+commit, "fast-import", "--quiet")
		if isPushed {
			askGit(dir, "", "update-ref", "refs/remotes/origin/b9", "HEAD")
		}
		r, err := upload.Send(t.Context(), store, upload.Options{Dir: dir, WithGit: true})
		testenv.Must(t, err)
		export := store.UnpackTree(t, r.Layers)
		if got := askGit(export, "", "show", "HEAD~2:key"); (got == "secret") != isPushed {
			t.Errorf("pushed: %v; git show says %q", isPushed, got)
		}
		if got, want := askGit(export, "", "log", "--patch", "HEAD~3"), askGit(dir, "", "log", "--patch", "HEAD~3"); got != want {
			t.Errorf("pushed: %v; git log says %q, want %q", isPushed, got, want)
		}
	}
}

func TestExportHasTheIndexThatIsBeingCommitted(t *testing.T) {
	store, dir, other := uploadtest.NewStore(t), newRepository(t), newRepository(t)
	t.Chdir(dir)
	t.Setenv("GIT_INDEX_FILE", ".git/next-index")
	testenv.Must(t, os.WriteFile("staged", nil, 0o644))
	askGit(dir, "", "add", "staged")
	for top, isStaged := range map[string]bool{dir: true, other: false} {
		r, err := upload.Send(t.Context(), store, upload.Options{Dir: top, WithGit: true})
		testenv.Must(t, err)
		part, err := os.ReadFile(filepath.Join(store.UnpackTree(t, r.Layers), ".git", layers.IndexDir, "0"))
		testenv.Must(t, err)
		if strings.Contains(string(part), "staged") != isStaged {
			t.Errorf("the hook's own repository: %v; its index has %q", isStaged, part)
		}
	}
}

func TestGitIsLeftOutOnlyIfThereIsNoRepository(t *testing.T) {
	store := uploadtest.NewStore(t)
	o := upload.Options{Dir: t.TempDir(), WithGit: true, MayLackRepository: true}
	if r, err := upload.Send(t.Context(), store, o); err != nil || !r.LacksRepository {
		t.Errorf("without a repository: %+v, %v", r, err)
	}
	o.Dir = newRepository(t)
	o.AwaitLimits = func() (bundle.Limits, error) { return bundle.Limits{Files: 10}, nil }
	_, err := upload.Send(t.Context(), store, o)
	if unsent, ok := errors.AsType[*upload.UnsentGitError](err); !ok || !unsent.IsTooLarge() {
		t.Errorf("with a .git over the limit: %v", err)
	}
}

func TestExportOfPartialCloneFetchesNothing(t *testing.T) {
	store, origin := uploadtest.NewStore(t), newRepository(t)
	askGit(origin, "", "config", "uploadpack.allowFilter", "true")
	for _, filter := range uploadtest.SelectFirst(t, []string{"blob:none", "tree:0"}) {
		dir := t.TempDir()
		askGit(dir, "", "clone", "--quiet", "--filter="+filter, "file://"+filepath.ToSlash(origin), ".")
		before := askGit(dir, "", "count-objects", "-v")
		r, err := upload.Send(t.Context(), store, upload.Options{Dir: dir, WithGit: true})
		testenv.Must(t, err)
		if after := askGit(dir, "", "count-objects", "-v"); after != before {
			t.Errorf("%s: the clone had\n%sand now has\n%s", filter, before, after)
		}
		if got, want := askGit(store.UnpackTree(t, r.Layers), "", "log"), askGit(dir, "", "log"); got != want {
			t.Errorf("%s: git log says %q, want %q", filter, got, want)
		}
	}
}

func TestExportNamesFileThatIsHeldBack(t *testing.T) {
	const commit = "commit refs/heads/b9\ncommitter a <a@localhost> 2000000000 +0000\ndata 0\n"
	store, dir := uploadtest.NewStore(t), newRepository(t)
	askGit(dir, commit+"from b9^0\nM 644 inline it's a key\ndata 6\nsecret\n"+commit+"D it's a key\n"+commit, "fast-import", "--quiet")
	// This origin has the withheld file, but git must not fetch it from there.
	askGit(dir, "", "remote", "add", "origin", dir)
	log := exec.Command("git", "log", "--stat")
	log.Dir, log.Env = exportRepository(t, store, dir), append(os.Environ(), "GIT_NO_LAZY_FETCH=0")
	said, err := log.CombinedOutput()
	if err == nil || !strings.Contains(string(said), "weir: held back it's a key: a file that was committed and deleted again") {
		t.Errorf("git log has ended with %v and %q", err, said)
	}
}

func TestExportFollowsWithdrawnFileThroughRenamesAndMerges(t *testing.T) {
	const commit = "commit refs/heads/b9\ncommitter a <a@localhost> 2000000000 +0000\ndata 0\n"
	const side = "commit refs/heads/side\ncommitter a <a@localhost> 2000000000 +0000\ndata 0\nfrom b9^0\n"
	const first, merge = commit + "from b9^0\n", "merge refs/heads/side\n"
	toExample := first + describeWrite(`"k\303\251y"`, "secret") + commit + `D "k\303\251y"` + "\n" + describeWrite("example", "none")
	sideRenames := first + describeWrite("a", "secret") + strings.Replace(side, "b9^0", "refs/heads/b9", 1) + "D a\n" + describeWrite("b", "none")
	for name, c := range uploadtest.SelectCases(t, map[string]struct {
		history, ignored string
		isSent           bool
	}{
		"renamed, then deleted": {history: first + describeWrite("a", "secret") + commit + "R a b\n" + commit + "R b c\n" + commit + "D c\n"},
		"edited in a rename":    {history: first + describeWrite("a", "none") + commit + "D a\n" + describeWrite("b", "secret") + commit + "D b\n"},
		"added in a merge":      {history: side + first + merge + describeWrite("a", "secret") + commit + "D a\n"},
		"dropped in a merge":    {history: side + first + describeWrite("a", "secret") + commit + merge + "D a\n"},
		"left out of a merge":   {history: side + describeWrite("a", "secret") + first + merge},
		"renamed by the side":   {history: sideRenames + commit + merge + "D a\n" + describeWrite("b", "none"), isSent: true},
		"replaced and ignored":  {history: toExample, ignored: "k*y"},
		"only renamed":          {history: toExample, isSent: true},
	}, "renamed, then deleted") {
		store, dir := uploadtest.NewStore(t), newRepository(t)
		askGit(dir, c.history+commit, "fast-import", "--quiet") // the last commit makes the file an older one
		testenv.Must(t, os.WriteFile(filepath.Join(dir, ".gitignore"), []byte(c.ignored), 0o644))
		if !hasSecret(dir) {
			t.Fatalf("%s: the user's repository lacks the file", name)
		}
		if isSent := hasSecret(exportRepository(t, store, dir)); isSent != c.isSent {
			t.Errorf("%s: the old version is sent: %v, want %v", name, isSent, c.isSent)
		}
	}
}

func TestExportOfTwinBranchesFitsDiskThatIgnoresCase(t *testing.T) {
	store, dir := uploadtest.NewStore(t), newRepository(t)
	// Packed refs let this test run on a disk that ignores case, too.
	main, head := mustRunGit(t, dir, "", "rev-parse", "b1"), mustRunGit(t, dir, "", "rev-parse", "HEAD")
	packed := fmt.Sprintf("%s refs/heads/Main\n%s refs/heads/main\n", head, main)
	testenv.Must(t, os.WriteFile(filepath.Join(dir, ".git", "packed-refs"), []byte(packed), 0o644))
	mustRunGit(t, dir, "", "symbolic-ref", "HEAD", "refs/heads/Main")
	export := exportRepository(t, store, dir)
	loose, err := os.ReadDir(filepath.Join(export, ".git", "refs", "heads"))
	testenv.Must(t, err)
	if len(loose) != 1 || loose[0].Name() != "Main" {
		t.Fatalf("the branches with files are %v, want only Main", loose)
	}
	testenv.Must(t, os.Remove(filepath.Join(export, ".git", "refs", "heads", "Main"))) // as a worker on such a disk does
	checkGitsAnswers(t, export, dir, "rev-parse HEAD Main main", "branch --show-current")
}

// After git checkout Fix on a disk that ignores case, git lists only the branch fix. A ref outside
// refs/heads has the same effect on any disk.
func TestExportHasCurrentBranchThatGitDoesNotList(t *testing.T) {
	store, dir := uploadtest.NewStore(t), newRepository(t)
	mustRunGit(t, dir, "", "update-ref", "refs/other/fix", "HEAD")
	mustRunGit(t, dir, "", "symbolic-ref", "HEAD", "refs/other/fix")
	checkGitsAnswers(t, exportRepository(t, store, dir), dir, "rev-parse HEAD", "symbolic-ref HEAD")
}

// askGit runs git and returns its output, or "failed".
func askGit(dir, input string, args ...string) string {
	cmd := exec.Command("git", args...)
	cmd.Dir, cmd.Stdin = dir, strings.NewReader(input)
	out, err := cmd.Output()
	if err != nil {
		return "failed"
	}
	return string(out)
}
