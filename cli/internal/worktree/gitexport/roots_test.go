//go:build unix

package gitexport_test

import (
	"encoding/json"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/worktree/gitexport"
	"github.com/weirbuild/weir/cli/internal/worktree/upload/uploadtest"
	"github.com/weirbuild/weir/internal/testenv"
)

// keptExport is a runner's repository, and the export that it keeps between jobs.
type keptExport struct {
	forge
	runner, state string
}

func newKeptExport(f forge) keptExport { return keptExport{f, f.TempDir(), f.TempDir()} }

func (k keptExport) findJobDir() string { return filepath.Join(k.state, "export") }

func (k keptExport) updateAfter(script string) gitexport.Summary {
	k.Helper()
	k.runScript(k.runner, script)
	repositories, err := gitexport.ReadRepositories(k.Context(), k.runner, []string{""})
	testenv.Must(k, err)
	_, summary, err := gitexport.Update(k.Context(), k.findJobDir(), repositories, gitexport.Scope{RefFiles: true, UnpushedRefs: true}, nil)
	testenv.Must(k, err)
	return summary
}

// rewriteMemoryAsOf0100 removes the keys that release 0.10.0 did not write.
func (k keptExport) rewriteMemoryAsOf0100() {
	names, err := fs.Glob(os.DirFS(k.state), "*-refs")
	testenv.Must(k, err)
	file := filepath.Join(k.state, names[0])
	text, err := os.ReadFile(file)
	testenv.Must(k, err)
	all, known := map[string]json.RawMessage{}, map[string]json.RawMessage{}
	testenv.Must(k, json.Unmarshal(text, &all))
	for key := range strings.FieldsSeq("origins refs roots fetched_at dropped_roots dropped_fetches") {
		known[key] = all[key]
	}
	text, err = json.Marshal(known)
	testenv.Must(k, err)
	testenv.Must(k, os.WriteFile(file, text, 0o600))
}

func TestRemovedRefTakesOnlyItsOwnRoots(t *testing.T) {
	// "at REF COMMIT" moves a remote-tracking branch, and "get COMMIT" fetches by hash and overwrites FETCH_HEAD.
	const prelude = `hash() { git -C "${URL#file://}" rev-parse "$1"; }
		at() { git fetch -q --no-tags --depth 1 origin "+$(hash $2):refs/remotes/origin/$1"; }
		get() { git fetch -q --no-tags --depth 1 origin $(hash $1); git fetch -q --no-tags --depth 1 origin main; }
		clone() { rm -rf .git ./*; git clone -q --no-tags --depth 1 -b $1 $URL .; }
		drop() { git branch -rd origin/$1; }
	`
	const upgrade = "upgrade"
	f := newForge(t)
	for name, c := range uploadtest.SelectCases(t, map[string]struct {
		steps      []string
		kept, gone string
	}{
		"base by hash":         {[]string{"clone main; get release; at a fix~", "at a fix", "drop a"}, "release", "fix fix~"},
		"new clone":            {[]string{"clone release", "clone fix; get release"}, "release", ""},
		"dropped, then cloned": {[]string{"clone main; at a fix", "drop a", "clone main; get fix"}, "fix", ""},
		"tip of another ref":   {[]string{"clone main; at a fix~; at b fix~", "at b release; drop a"}, "fix~", ""},
		"both refs removed":    {[]string{"clone main; at a fix~; at b fix~", "at b release; drop a", "drop b"}, "", "fix~ release"},
		"merged after removal": {[]string{"clone main; at a fix~", "drop a", "at b fix~", "at b fix"}, "fix~", ""},
		"base, then a ref":     {[]string{"clone main; get release", "at a release", "drop a"}, "release", ""},
		"unseen earlier tip":   {[]string{"clone main; at a fix~; at a fix", "drop a"}, "", "fix fix~"},
		"removed twin":         {[]string{"clone main; at a fix~", "at a fix; at b fix", "drop a"}, "fix", "fix~"},
		"another origin":       {[]string{"clone main; get stale; at a fix~", "git remote set-url origin $URL/.git; at a fix"}, "fix", "stale fix~"},
		"0.10.0, removed":      {[]string{"clone main; at a fix~", "at a fix", upgrade, "drop a"}, "", "fix fix~"},
		"0.10.0, dropped":      {[]string{"clone main; at a fix", "drop a", upgrade, "get release"}, "release", "fix"},
		"0.10.0, other ref":    {[]string{"clone main; at a fix; at b release~", "at b release", upgrade, "true", "drop a"}, "release~", "fix"},
		"0.10.0, new clone":    {[]string{"clone main; at a fix", "drop a", upgrade, "clone main; get fix"}, "fix", ""},
	}, "base by hash", "new clone") {
		k := newKeptExport(f)
		for _, script := range append(c.steps, "true") {
			if script == upgrade {
				k.rewriteMemoryAsOf0100()
			} else {
				k.updateAfter(prelude + script)
			}
		}
		objects := askGit(k.findJobDir(), "", "cat-file", "--batch-all-objects", "--batch-check")
		for revisions, want := range map[string]bool{c.kept: true, c.gone: false} {
			for revision := range strings.FieldsSeq(revisions) {
				for id := range strings.FieldsSeq(askGit(f.dir, "", "rev-parse", revision, revision+":in/a")) {
					if has := strings.Contains(objects, id); has != want {
						t.Errorf("%s: the job has object %s of %s: %v", name, id, revision, has)
					}
				}
			}
		}
	}
}
