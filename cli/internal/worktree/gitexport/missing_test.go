package gitexport_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/worktree/gitexport"
	"github.com/weirbuild/weir/cli/internal/worktree/upload"
	"github.com/weirbuild/weir/cli/internal/worktree/upload/uploadtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/layers"
)

func TestOnlyObjectsOfTheSentHistoryAreALack(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	defer func(withNames, withFiles int) {
		*gitexport.MaxCommitsWithNames, *gitexport.MaxCommitsWithFiles = withNames, withFiles
	}(*gitexport.MaxCommitsWithNames, *gitexport.MaxCommitsWithFiles)
	*gitexport.MaxCommitsWithNames, *gitexport.MaxCommitsWithFiles = 4, 4
	var changes []string
	for i := range 6 {
		changes = append(changes, describeWrite("notes", fmt.Sprint(i)))
	}
	var history string
	for i, change := range append(changes, describeWrite("key", "secret"), "D key\n") {
		history += fmt.Sprintf("commit refs/heads/main\ncommitter a <a@localhost> %d +0000\ndata 0\n%s", 2000000000+i, change)
	}

	for _, format := range []string{"sha1", "sha256"} {
		store, dir := uploadtest.NewStore(t), t.TempDir()
		askGit(dir, "", "init", "--quiet", "--object-format="+format)
		askGit(dir, history, "fast-import", "--quiet")
		askGit(dir, "", "checkout", "--quiet", "main")
		testenv.Must(t, os.WriteFile(filepath.Join(dir, ".gitignore"), []byte("key\n"), 0o644))
		unknown := strings.Repeat("7", len(strings.TrimSpace(askGit(dir, "", "rev-parse", "HEAD"))))
		for _, c := range []struct {
			command         string
			allFiles        bool
			isMissed, lacks bool
		}{
			{command: "status"},
			{command: "log --oneline"},
			{command: "show HEAD~3:notes", isMissed: true, lacks: true}, // an older file
			{command: "ls-tree HEAD~6", isMissed: true, lacks: true},    // an older directory
			{command: "diff HEAD~3 HEAD~1", isMissed: true, lacks: true},
			{command: "show HEAD~1:key", isMissed: true, lacks: true},
			{command: "cat-file -e " + unknown, isMissed: true},
			{command: "fetch --depth=1 weir " + unknown, isMissed: true}, // git waits for an answer to this request
			{command: "show HEAD~3:notes", allFiles: true},
			{command: "log --patch", allFiles: true, isMissed: true, lacks: true},
		} {
			r, err := upload.Send(t.Context(), store, upload.Options{Dir: dir, WithGit: true, GitScope: gitexport.Scope{AllFiles: c.allFiles}})
			testenv.Must(t, err)
			git := exec.CommandContext(t.Context(), "git", strings.Fields(c.command)...)
			git.Dir = store.UnpackTree(t, r.Layers)
			git.Env = append(os.Environ(), "GIT_NO_LAZY_FETCH=0")
			said, err := git.CombinedOutput()
			_, missedErr := os.Stat(filepath.Join(git.Dir, ".git", layers.MissedHistory))
			_, lackedErr := os.Stat(filepath.Join(git.Dir, ".git", layers.LackedHistory))
			if (err != nil) != c.isMissed || (missedErr == nil) != c.isMissed || (lackedErr == nil) != c.lacks {
				t.Errorf("%s: %+v: git has ended with %v; the marks: %v, %v\n%s", format, c, err, missedErr, lackedErr, said)
			}
			needsWithheld := c.allFiles || strings.HasSuffix(c.command, ":key") || strings.HasPrefix(c.command, "diff")
			if c.isMissed && strings.Contains(string(said), "--git-history all") == needsWithheld {
				t.Errorf("%s: %+v: git has got the wrong advice:\n%s", format, c, said)
			}
		}
	}
}
