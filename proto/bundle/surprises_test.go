//go:build unix

package bundle

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestMatchReportsWhatItLeavesOut(t *testing.T) {
	root := makeTree(t, `
mkdir -p dist/.git lib; touch top.pem dist/key.pem dist/a.o lib/app.so.1
ln -s app.so.1 lib/app.so; ln -s ../lib/app.so dist/twice; ln -s /etc dist/outside; ln -s . dist/here`)
	for patterns, want := range map[string]string{
		"dist !*.pem !**/*.o !dist/a.*": "[!*.pem] [dist/.git] dist/outside dist/twice",
		"dist lib !**/.git":             "[] [] dist/outside",
		"lib/app.so":                    "[] [] lib/app.so",
		"**/*.o !lib":                   "[] [] ",
	} {
		s, err := Match(root, strings.Fields(patterns), Limits{})
		check(t, err)
		if got := fmt.Sprint(s.UnusedExclusions, s.Ignored, " ", joinNames(s.DeadLinks())); got != want {
			t.Errorf("%s:\ngot  %s\nwant %s", patterns, got, want)
		}
	}
}

func TestWorkingTreeNamesIgnoredFiles(t *testing.T) {
	isolateGit(t)
	top := makeTree(t, `
git init -q repo; cd repo; printf 'dist/*\n*.log\nmodules/\n' > .gitignore
mkdir -p dist modules/a/b src; touch dist/.gitkeep dist/app.js modules/a/b/c modules/a/kept src/a.c src/a.log
git add -f dist/.gitkeep modules/a/kept
cd ..; mkdir -p plain/cache; echo cache > plain/.gitignore; touch plain/cache/x`).Name()
	for dir, want := range map[string]string{
		"repo": "[dist/app.js modules/a/b src/a.log]", "repo/dist": "[app.js]", "plain": "[cache]",
	} {
		s, err := selectWorkingTree(t.Context(), filepath.Join(top, dir), Limits{})
		check(t, err)
		if got := fmt.Sprint(s.Ignored); got != want {
			t.Errorf("%s: got %s, want %s", dir, got, want)
		}
	}
	if s, err := selectWorkingTree(t.Context(), filepath.Join(top, "repo/modules/a"), Limits{}); err != nil || len(s.Ignored) != 1 {
		t.Errorf("inside an ignored directory: %v, %v", s, err)
	}
}

func TestKeepLocalRespectsTheUsersFiles(t *testing.T) {
	packed := packTree(t, makeTree(t, `
mkdir build was-file; echo new | tee build/app was-file/a private to-dir to-file script > late; echo same > same
chmod 644 private same; chmod 755 script; ln -s same link`), PackOptions{})
	elsewhere := makeTree(t, "")
	root := makeTree(t, fmt.Sprintf(`
ln -s %[1]s build; ln -s %[1]s to-dir; ln -s same to-file; ln -s same link
echo same > same; echo old | tee private script was-file > late; chmod 600 private same script`, elsewhere.Name()))
	before, err := root.Lstat("same")
	check(t, err)
	newest, asked := time.Unix(1e9, 0), map[string]int{}
	result, err := openPacked(t, packed).Unpack(t.Context(), root, UnpackOptions{KeepLocal: true, NewestTime: newest, Skip: func(name string) string {
		asked[name]++
		if name == "was-file" || (name == "late" && asked[name] > 1) {
			return "edited"
		}
		return ""
	}})
	check(t, err)
	if after, err := root.Lstat("same"); err != nil || !os.SameFile(before, after) || !after.ModTime().Equal(before.ModTime()) || after.Mode() != 0o600 {
		t.Errorf("the file with equal content was touched: %v, %v", after, err)
	}
	if info, err := root.Lstat("private"); err != nil || info.Mode() != 0o600 || !info.ModTime().Equal(newest) {
		t.Errorf("the private file became %v, %v", info, err)
	}
	if got := runShell(t, root.Name(), "test -L build; test -L to-dir; cat private to-file late was-file"); got != "new\nnew\nold\nold\n" {
		t.Errorf("the files have %q", got)
	}
	wantNames(t, elsewhere, "")
	output := fmt.Sprint(result.Skipped, result.Notes)
	for _, want := range []string{`"build": it would replace your link`, `"to-dir": it would`, `"late": edited`,
		`"was-file": edited`, `replaced "to-file"`, `"script" is executable`} {
		if !strings.Contains(output, want) {
			t.Errorf("%s lacks %s", output, want)
		}
	}
	if result.Files != 3 || result.Unchanged != 2 {
		t.Errorf("%d files were written, and %d unchanged", result.Files, result.Unchanged)
	}
}

func TestUnpackNotesSurprises(t *testing.T) {
	packed := packTree(t, makeTree(t, "mkdir build; touch build/app.1; ln -s app.1 build/app"), PackOptions{})
	result, err := openPacked(t, packed).Unpack(t.Context(), makeTree(t, "ln -s elsewhere build"), UnpackOptions{Patterns: []string{"build/app", "!*.pem"}})
	check(t, err)
	const want = `["!*.pem" matched nothing; to leave out such files at any depth, write "!**/*.pem" ` +
		`replaced "build", which was a link to "elsewhere" "build/app" is a link to "app.1", which is not among these files]`
	if got := fmt.Sprint(result.Notes); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestKeepLocalNarrowsOnlyOneNameOfAFile(t *testing.T) {
	packed := packTree(t, makeTree(t, "echo new > a; chmod 755 a; ln a b"), PackOptions{})
	root := makeTree(t, "echo new > a; chmod 755 a; echo old > b; chmod 600 b")
	_, err := openPacked(t, packed).Unpack(t.Context(), root, UnpackOptions{KeepLocal: true})
	check(t, err)
	if got := runShell(t, root.Name(), "ls -l a b | cut -c 1-10; cat b"); got != "-rwxr-xr-x\n-rw-------\nnew\n" {
		t.Errorf("got %q", got)
	}
}
