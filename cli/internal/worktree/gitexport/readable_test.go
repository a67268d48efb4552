//go:build unix

package gitexport_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/worktree/upload"
	"github.com/weirbuild/weir/cli/internal/worktree/upload/uploadtest"
	"github.com/weirbuild/weir/internal/testenv"
)

func TestDryRunFindsFilesThatGitHas(t *testing.T) {
	const start = `git init -q $FORMAT .; mkdir -p in out keys/deep; echo 1 >keys/other; printf '.env\nkeys\n' >.gitignore; commit 1; `
	const add, addDeep = "echo hush >.env; git add -f .env; ", "echo hush >keys/deep/a; git add -f keys/deep/a; "
	store := uploadtest.NewStore(t)
	for name, c := range uploadtest.SelectCases(t, map[string]struct {
		format, sent, then string // sent is the script before an earlier upload
		isOf0100           bool   // the earlier upload has recorded no staged names
		readable, withheld string
		hasSecret          bool // .git has the present content of .env
	}{
		"never committed":     {then: "echo hush >.env"},
		"empty":               {then: ": >.env; : >empty; commit 2"},
		"in HEAD":             {then: add + "commit 2; git rm --cached .env", readable: ".env", hasSecret: true},
		"SHA-256":             {format: "--object-format=sha256", then: add + addDeep + "commit 2; git rm -r --cached .env keys", readable: ".env keys/deep/a", hasSecret: true},
		"older version":       {then: add + "commit 2; git update-ref refs/remotes/origin/a HEAD; git rm --cached .env; commit 3; echo new >.env", readable: ".env"},
		"withdrawn":           {then: add + "commit 2; git rm --cached .env; commit 3", withheld: ".env"},
		"one version is kept": {sent: add + "commit 2", then: "echo new >.env; commit 3; git rm --cached .env; commit 4", readable: ".env"},
		"renamed":             {then: "echo hush >token; commit 2; mv token .env", readable: ".env", hasSecret: true},
		"staged copy":         {then: "echo hush | tee .env >copy; git add copy; rm copy", readable: ".env", hasSecret: true},
		"twin names":          {then: add + addDeep + "commit 2; git rm -r --cached .env keys; echo new | tee .env >keys/deep/a", readable: ".env keys/deep/a"},
		"amended":             {sent: add + "commit 2", then: "git rm --cached .env; git commit --amend -m 2; echo new >.env", readable: ".env"},
		"unstaged and edited": {sent: add + addDeep, then: "git reset; echo new | tee -a .env >>keys/deep/a", readable: ".env keys/deep/a"},
		"unstaged, 0.10.0":    {sent: add + addDeep, isOf0100: true, then: "git reset", readable: ".env keys/deep/a", hasSecret: true},
	}, "in HEAD", "unstaged and edited") {
		f := forge{t, t.TempDir()}
		f.runScript(f.dir, "FORMAT="+c.format+"; "+start+c.sent)
		o := upload.Options{Dir: f.dir, WithGit: true, ListsIgnored: true, SecretFiles: []string{filepath.Join(f.dir, ".env")}}
		if c.sent != "" {
			sendRepository(t, store, o)
		}
		if c.isOf0100 {
			removeStagedNames(t)
		}
		f.runScript(f.dir, c.then)
		o.IsDryRun = true
		r, err := upload.Send(t.Context(), store, o)
		testenv.Must(t, err)
		readable, withheld := strings.Join(r.Preview.Git[0].Readable, " "), strings.Join(r.Preview.Git[0].Withheld, " ")
		if readable != c.readable || withheld != c.withheld || (len(r.SecretsInGit) > 0) != c.hasSecret {
			t.Errorf("%s: %q is readable, %q is withheld, and .git has the secrets %q", name, readable, withheld, r.SecretsInGit)
		}
		o.IsDryRun = false
		if has := strings.Contains(readAllObjects(sendRepository(t, store, o)), "hush"); has != (c.readable != "") {
			t.Errorf("%s: the job can read the secret: %v", name, has)
		}
	}
}

func removeStagedNames(t *testing.T) {
	cache, err := os.UserCacheDir()
	testenv.Must(t, err)
	files, err := filepath.Glob(filepath.Join(cache, "weir", "*", "*", "*-staged"))
	if len(files) == 0 {
		t.Fatalf("no export has recorded staged names: %v", err)
	}
	for _, file := range files {
		testenv.Must(t, os.Remove(file))
	}
}
