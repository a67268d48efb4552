//go:build unix

package tree

import (
	"cmp"
	"errors"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

func openScratch(t *testing.T) (root *os.Root, runScript func(string)) {
	root, err := os.OpenRoot(t.TempDir())
	testenv.Must(t, err)
	t.Cleanup(func() { _ = root.Close() })
	return root, func(script string) {
		t.Helper()
		cmd := exec.Command("sh", "-ec", script)
		cmd.Dir = root.Name()
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", script, err, out)
		}
	}
}

func TestScanFindsEachKindOfChange(t *testing.T) {
	root, runScript := openScratch(t)
	belongs := func(name string, _ Type) bool { return !strings.HasSuffix(name, ".o") }
	var files []File
	for _, step := range []struct{ script, want string }{
		{"mkdir a; echo 1 >a/b; echo 1 >a.txt; echo >a/b.o; ln -s a link; mkfifo pipe", "a a/b a.txt link"},
		{"touch a/b", ""},
		{"echo 22 >a/b; chmod +x a.txt", "a/b a.txt"},
		{"rm link; ln -s a.txt link", "link"},
		{"rm a.txt; mkdir a.txt; echo >a.txt/c", "a.txt a.txt/c"},
		{"mv a z; ln -s z a", "a a/b z z/b"},
	} {
		runScript(step.script)
		next, err := Scan(root, files, belongs)
		testenv.Must(t, err)
		var changed []string
		for old, f := range Diff(files, next) {
			changed = append(changed, cmp.Or(old, f).Name)
		}
		if !slices.Equal(changed, strings.Fields(step.want)) {
			t.Errorf("after %q, the changes are %q, want %q", step.script, changed, step.want)
		}
		files = next
	}
	if Find(files, "z").Stamp != 0 || Find(files, "a.txt").Stamp == 0 {
		t.Errorf("only a directory whose entries are all listed may have a stamp: %+v", files)
	}
	if below := Below(files, "a.txt"); len(below) != 1 || below[0].Name != "a.txt/c" {
		t.Errorf("below a.txt are %+v", below)
	}
}

func TestCursorFollowsNoLinkAndWaitsForNoPipe(t *testing.T) {
	root, runScript := openScratch(t)
	runScript("mkdir dir; echo >dir/file; ln -s dir link; ln -s file dir/link; mkfifo pipe")
	c := NewCursor(root)
	defer c.Close()
	for _, name := range []string{"dir/link", "pipe", "dir"} {
		if _, err := c.Open(name); !errors.Is(err, ErrNotRegular) {
			t.Errorf("opening %s: %v", name, err)
		}
	}
	for name, want := range map[string]Type{"dir/file": Regular, "link": Symlink, "link/file": Absent, "pipe/file": Absent} {
		if f, _, err := c.Describe(name); err != nil || f.Type != want {
			t.Errorf("%s has type %q: %v", name, f.Type, err)
		}
	}
	for _, name := range []string{"..", "../x", "/etc", "dir/../../x"} {
		if _, err := c.Stat(name); err == nil {
			t.Errorf("%s is within reach", name)
		}
	}
}
