//go:build linux

package supervise

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestHiddenDirectories(t *testing.T) {
	root := t.TempDir()
	for _, dir := range []string{"mine", "theirs"} {
		if err := os.Mkdir(filepath.Join(root, dir), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(root, dir, "file"), []byte(dir), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	eachMode(t, func(t *testing.T, r *Runner) {
		if !r.Mode.HasNamespaces() {
			t.Skip("not in this mode")
		}
		c := shellCommand("m",
			"ls $ROOT; cat mine/file; echo changed > mine/new; touch $ROOT/new 2>/dev/null && echo writable; "+
				"umount $ROOT 2>/dev/null && echo unmounted; true")
		c.Env = append(c.Env, "ROOT="+root)
		c.Dir, c.Hide, c.Keep = root, []string{root}, []string{filepath.Join(root, "mine")}
		want := "mine\nmine"
		if os.Geteuid() == 0 {
			c.Argv[2] = strings.Replace(c.Argv[2], "umount $ROOT 2>/dev/null && echo unmounted;", "", 1)
		}
		if _, out := run(t, r, c); out != want {
			t.Errorf("got %q, want %q", out, want)
		}
		if _, err := os.Stat(filepath.Join(root, "mine", "new")); err != nil {
			t.Errorf("what it made in its own directory: %v", err)
		}
		entries, err := os.ReadDir(root)
		if err != nil || len(entries) != 2 {
			t.Errorf("outside: %v, %v", entries, err)
		}
	})
}

// A directory that was renamed while it was hidden is not hidden from the next command.
func TestHiddenDirectoryRenamed(t *testing.T) {
	eachMode(t, func(t *testing.T, r *Runner) {
		if !r.Mode.HasNamespaces() {
			t.Skip("not in this mode")
		}
		root := filepath.Join(t.TempDir(), "root")
		mine := filepath.Join(root, "mine")
		for _, dir := range []string{mine, filepath.Join(root, "next")} {
			if err := os.MkdirAll(dir, 0o755); err != nil {
				t.Fatal(err)
			}
		}
		c := shellCommand("m", "echo ready; while ! [ -e "+root+".moved/mine/end ]; do sleep 0.01; done; ls "+root)
		c.Dir, c.Hide, c.Keep = mine, []string{root}, []string{mine}
		move := func(from, to string) {
			if err := os.Rename(from, to); err != nil {
				t.Error(err)
			}
		}
		out := &atReady{do: func() {
			move(root, root+".moved")
			if err := os.WriteFile(filepath.Join(root+".moved", "mine", "end"), nil, 0o644); err != nil {
				t.Error(err)
			}
		}}
		if exit, err := r.Run(t.Context(), c, out); err != nil || exit.Ok() {
			t.Errorf("%v, %v: %s", exit, err, out)
		}
		move(root+".moved", root)
		next := shellCommand("m", "ls "+root)
		if _, output := run(t, r, next); output != "mine\nnext\n" {
			t.Errorf("the next command finds %q", output)
		}
	})
}

// atReady is an output that does something at its first write.
type atReady struct {
	bytes.Buffer
	do func()
}

func (w *atReady) Write(p []byte) (int, error) {
	if w.Len() == 0 {
		w.do()
	}
	return w.Buffer.Write(p)
}
