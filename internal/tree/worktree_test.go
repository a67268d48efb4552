//go:build unix

package tree

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

// makeWithShell returns a new directory in which a script has run.
func makeWithShell(t *testing.T, script string) *os.Root {
	t.Helper()
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	root, err := os.OpenRoot(t.TempDir())
	testenv.Must(t, err)
	t.Cleanup(func() { root.Close() })
	runInDir(t, root.Name(), script)
	return root
}

func runInDir(t *testing.T, dir, script string) string {
	t.Helper()
	shell := exec.Command("sh", "-ec", script)
	shell.Dir = dir
	out, err := shell.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return string(out)
}

func listWorkingTree(t *testing.T, root *os.Root, allDirs bool) string {
	t.Helper()
	var names []string
	working := &WorkingTree{Root: root, AllDirs: allDirs, Visit: func(name string, _ fs.FileInfo, _ bool) error {
		names = append(names, name)
		return nil
	}}
	testenv.Must(t, working.List(t.Context()))
	slices.SortFunc(names, CompareNames)
	return strings.Join(names, " ")
}

func TestAllDirsAddsOnlyDirectories(t *testing.T) {
	root := makeWithShell(t, `
git init -q; printf '*.o\nbuild/\nout/*\n' >.gitignore
mkdir -p emptied/deep src; touch was-file emptied/deep/a src/a; ln -s src was-link; git add .
rm was-file was-link emptied/deep/a
mkdir -p was-file/empty was-link build/sub out/sub new/objects/deep src/empty src/build ':(odd)'
touch was-file/test was-link/test new/objects/deep/a.o
git init -q nested; mkdir -p nested/build nested/private; echo private >nested/.gitignore`)
	for allDirs, want := range map[bool]string{
		false: ".gitignore nested nested/.gitignore src src/a was-file was-file/test was-link was-link/test",
		true: ".gitignore :(odd) emptied emptied/deep nested nested/.gitignore nested/build new new/objects new/objects/deep out " +
			"src src/a src/empty was-file was-file/empty was-file/test was-link was-link/test",
	} {
		if got := listWorkingTree(t, root, allDirs); got != want {
			t.Errorf("all directories: %v\n got %s\nwant %s", allDirs, got, want)
		}
	}
}

func TestListingRemovesOnlyAbandonedTemporaryFiles(t *testing.T) {
	inUse := NewTempName()
	abandoned := strings.Replace(inUse, fmt.Sprint(os.Getpid()), "999999999", 1)
	root := makeWithShell(t, fmt.Sprint("git init -q; touch .weir-mine.tmp ", inUse, " ", abandoned))
	if got := listWorkingTree(t, root, true); got != ".weir-mine.tmp" {
		t.Errorf("got %s", got)
	}
	runInDir(t, root.Name(), fmt.Sprintf("test -e %s; test ! -e %s", inUse, abandoned))
}

// git warns if a directory is replaced between its reading the name and opening it.
func TestListingOutlastsAVanishedDirectory(t *testing.T) {
	root := makeWithShell(t, "git init -q; touch file")
	want := listWorkingTree(t, root, false)
	realGit, err := exec.LookPath("git")
	testenv.Must(t, err)
	bin := t.TempDir()
	script := `#!/bin/sh
case "$*" in *ls-files*--others*)
	mkdir "$0.warned" 2>/dev/null && echo "warning: could not open directory 'dir/': Not a directory" >&2
esac
exec ` + realGit + ` "$@"
`
	testenv.Must(t, os.WriteFile(bin+"/git", []byte(script), 0o755))
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))
	if got := listWorkingTree(t, root, false); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if _, err := os.Stat(bin + "/git.warned"); err != nil {
		t.Errorf("git has not warned: %v", err)
	}
}
