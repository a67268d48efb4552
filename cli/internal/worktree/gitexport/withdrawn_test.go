package gitexport_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/worktree/upload/uploadtest"
	"github.com/weirbuild/weir/internal/testenv"
)

// nextCommit begins a commit on the branch of newRepository, for git fast-import.
const nextCommit = "commit refs/heads/b9\ncommitter a <a@localhost> 2000000000 +0000\ndata 0\n"

func importCommits(t *testing.T, dir, commits string) {
	t.Helper()
	mustRunGit(t, dir, nextCommit+"from b9^0\n"+commits, "fast-import", "--quiet")
}

func mustRunGit(t *testing.T, dir, input string, args ...string) string {
	t.Helper()
	out := askGit(dir, input, args...)
	if out == "failed" {
		t.Fatalf("git %q has failed", args)
	}
	return strings.TrimSpace(out)
}

func describeWrite(name, lastLine string) string {
	return "M 644 inline " + name + "\ndata <<END\n" + strings.Repeat("setting\n", 20) + lastLine + "\nEND\n"
}

func hasSecret(dir string) bool {
	return strings.Contains(askGit(dir, "", "cat-file", "--batch-all-objects", "--batch"), "secret")
}

func checkGitsAnswers(t *testing.T, export, dir string, questions ...string) {
	t.Helper()
	for _, question := range questions {
		args := strings.Fields(question)
		if got, want := askGit(export, "", args...), mustRunGit(t, dir, "", args...); strings.TrimSpace(got) != want {
			t.Errorf("git %s says %q, want %q", question, got, want)
		}
	}
}

func TestExportHoldsBackFileOfParentOnlyIfAddedAndIgnored(t *testing.T) {
	const pushed = "reset refs/remotes/origin/b9\nfrom refs/heads/b9\n"
	const side = "commit refs/heads/side\ncommitter a <a@localhost> 2000000000 +0000\ndata 0\nfrom refs/heads/b9\n"
	secret, remove := describeWrite(".env", "secret"), nextCommit+"D .env\n"
	for name, c := range uploadtest.SelectCases(t, map[string]struct {
		commits, ignored string
		isHeldBack       bool
	}{
		"deleted":                 {commits: secret + remove},
		"deleted and ignored":     {commits: secret + remove, ignored: ".env", isHeldBack: true},
		"edited, then ignored":    {commits: describeWrite(".env", "none") + nextCommit + secret + remove, ignored: ".env", isHeldBack: true},
		"in an ignored directory": {commits: describeWrite("keys/a", "secret") + nextCommit + "D keys\n", ignored: "keys/", isHeldBack: true},
		"replaced and ignored":    {commits: secret + remove + describeWrite("example", "none"), ignored: ".env", isHeldBack: true},
		"renamed, then ignored":   {commits: describeWrite("a", "secret") + nextCommit + "R a .env\n" + remove, ignored: ".env", isHeldBack: true},
		"left out of a merge":     {commits: side + secret + nextCommit + "merge refs/heads/side\n", ignored: ".env", isHeldBack: true},
		"pushed":                  {commits: secret + pushed + remove, ignored: ".env"},
		"pushed, then edited":     {commits: describeWrite(".env", "none") + pushed + nextCommit + secret + remove, ignored: ".env"},
		"beside an ignored file":  {commits: secret + "M 644 inline a.o\ndata 1\no\n" + nextCommit + "D a.o\n" + remove, ignored: "*.o"},
		"equal to an ignored file": {
			commits: secret + describeWrite("example", "secret") + remove + nextCommit + describeWrite("example", "none"), ignored: ".env",
		},
	}, "deleted", "deleted and ignored") {
		t.Run(name, func(t *testing.T) {
			store, dir := uploadtest.NewStore(t), newRepository(t)
			importCommits(t, dir, c.commits)
			testenv.Must(t, os.WriteFile(filepath.Join(dir, ".gitignore"), []byte(c.ignored), 0o644))
			export := exportRepository(t, store, dir)
			if !hasSecret(dir) || hasSecret(export) == c.isHeldBack {
				t.Errorf("the user has the file: %v; the job has it: %v", hasSecret(dir), hasSecret(export))
			}
			if !c.isHeldBack {
				checkGitsAnswers(t, export, dir, "show --stat --patch", "diff HEAD~1 HEAD")
			}
		})
	}
}

func TestExportHasDeletedFileOfUnpushedDefaultBranch(t *testing.T) {
	store, dir := uploadtest.NewStore(t), newRepository(t)
	importCommits(t, dir, describeWrite("old.c", "old")+nextCommit+"D old.c\n"+nextCommit+nextCommit)
	mustRunGit(t, dir, "", "branch", "main", "HEAD~3")
	checkGitsAnswers(t, exportRepository(t, store, dir), dir, "diff main HEAD", "diff --stat main...HEAD")
}

func TestExportTakesNoFetchedCommitForUnpushed(t *testing.T) {
	origin := newRepository(t)
	importCommits(t, origin, describeWrite("old.c", "old")+nextCommit+"D old.c\n"+nextCommit+nextCommit)
	mustRunGit(t, origin, "", "config", "uploadpack.allowAnySHA1InWant", "true")
	url, head := "file://"+filepath.ToSlash(origin), mustRunGit(t, origin, "", "rev-parse", "HEAD")
	for name, fetches := range uploadtest.SelectCases(t, map[string][][]string{
		"by hash":               {{url, head}},
		"without a name":        {{url}},
		"from a directory":      {{origin, "b9:refs/pull/1/head"}},
		"shallow, then another": {{"--depth=4", url, head}, {"--depth=1", url, "b1"}},
	}, "by hash") {
		t.Run(name, func(t *testing.T) {
			store, dir := uploadtest.NewStore(t), t.TempDir()
			mustRunGit(t, dir, "", "init", "--quiet")
			for _, args := range fetches {
				mustRunGit(t, dir, "", append([]string{"fetch", "--quiet", "--no-tags"}, args...)...)
			}
			mustRunGit(t, dir, "", "checkout", "--quiet", head)
			checkGitsAnswers(t, exportRepository(t, store, dir), dir, "log --patch")
		})
	}
}

func TestExportHoldsBackFileAfterFetchOfOwnCommits(t *testing.T) {
	for name, prepare := range uploadtest.SelectCases(t, map[string]func(t *testing.T, dir string){
		"a local branch": func(t *testing.T, dir string) { mustRunGit(t, dir, "", "fetch", ".", "b9") },
		"its own path":   func(t *testing.T, dir string) { mustRunGit(t, dir, "", "fetch", filepath.Join(dir, ".git")) },
		"a worktree": func(t *testing.T, dir string) {
			other := t.TempDir()
			mustRunGit(t, dir, "", "worktree", "add", "--detach", other)
			mustRunGit(t, dir, "", "fetch", other, "b9")
		},
		"a pruned commit": func(t *testing.T, dir string) {
			entry := strings.Repeat("1", 40) + "\t\tbranch 'gone' of https://example.invalid/a\n"
			testenv.Must(t, os.WriteFile(filepath.Join(dir, ".git", "FETCH_HEAD"), []byte(entry), 0o644))
		},
	}, "a local branch") {
		t.Run(name, func(t *testing.T) {
			store, dir := uploadtest.NewStore(t), newRepository(t)
			importCommits(t, dir, describeWrite("key", "secret")+nextCommit+"D key\n"+nextCommit)
			prepare(t, dir)
			export := exportRepository(t, store, dir)
			if !hasSecret(dir) || hasSecret(export) {
				t.Errorf("the user has the file: %v; the job has it: %v", hasSecret(dir), hasSecret(export))
			}
		})
	}
}

func TestExportHasHeldBackFileAfterPush(t *testing.T) {
	for _, remote := range uploadtest.SelectFirst(t, []string{"origin", "fork"}) {
		t.Run(remote, func(t *testing.T) {
			store, dir, server := uploadtest.NewStore(t), newRepository(t), t.TempDir()
			mustRunGit(t, server, "", "init", "--quiet", "--bare")
			mustRunGit(t, dir, "", "remote", "add", remote, server)
			importCommits(t, dir, describeWrite("notes", "secret")+nextCommit+"D notes\n"+nextCommit)
			if hasSecret(exportRepository(t, store, dir)) {
				t.Error("the job has the file before the push")
			}
			mustRunGit(t, dir, "", "push", "--quiet", remote, "b9") // sets no upstream, so the job's refs stay the same
			checkGitsAnswers(t, exportRepository(t, store, dir), dir, "log --patch")
		})
	}
}
