//go:build unix

package bundle

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func runShell(t testing.TB, dir, script string) string {
	t.Helper()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return string(out)
}

// makeTree returns a new directory in which script has run.
func makeTree(t testing.TB, script string) *os.Root {
	t.Helper()
	dir := t.TempDir()
	root, err := os.OpenRoot(dir)
	check(t, err)
	t.Cleanup(func() {
		_ = root.Close()
		unlockTree(dir)
	})
	if script != "" {
		runShell(t, dir, script)
	}
	return root
}

func unlockTree(dir string) {
	_ = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() {
			_ = os.Chmod(path, 0o700)
		}
		return nil
	})
}

func makeScratchFile(t testing.TB) *os.File {
	t.Helper()
	file, err := os.Create(filepath.Join(t.TempDir(), "scratch"))
	check(t, err)
	t.Cleanup(func() { _ = file.Close() })
	return file
}

func packTree(t testing.TB, root *os.Root, options PackOptions) *Packed {
	t.Helper()
	selection, err := All(root, Limits{})
	check(t, err)
	packed, err := Pack(t.Context(), root, selection, makeScratchFile(t), options)
	check(t, err)
	return packed
}

func openPacked(t testing.TB, packed *Packed) *Reader {
	t.Helper()
	r, err := NewReader(packed.Manifest, packed.ReadPiece)
	check(t, err)
	return r
}

func joinNames(entries []Entry) string {
	var names []string
	for _, e := range entries {
		if e.Type == Dir {
			e.Name += "/"
		}
		names = append(names, e.Name)
	}
	return strings.Join(names, " ")
}

func wantNames(t testing.TB, root *os.Root, want string) {
	t.Helper()
	selection, err := All(root, Limits{})
	check(t, err)
	if got := joinNames(selection.Entries); got != want {
		t.Errorf("the directory has\n%s, want\n%s", got, want)
	}
}

// describeTree returns one line for each file, directory and link in dir. It shares no code with
// the package under test.
func describeTree(t testing.TB, dir string) []string {
	t.Helper()
	var lines []string
	var infos []fs.FileInfo
	check(t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err != nil || path == dir {
			return err
		}
		content, _ := os.Readlink(path)
		if info.Mode().IsRegular() {
			data, err := os.ReadFile(path)
			check(t, err)
			content = fmt.Sprintf("%d %x", len(data), sha256.Sum256(data))
		}
		infos = append(infos, info)
		first := slices.IndexFunc(infos, func(other fs.FileInfo) bool { return os.SameFile(info, other) })
		lines = append(lines, fmt.Sprintf("%q %v %d %q #%d", path[len(dir):], info.Mode(), info.ModTime().UnixNano(), content, first))
		return nil
	}))
	return lines
}

func wantEqualTrees(t testing.TB, got, want string) {
	t.Helper()
	if got, want := describeTree(t, got), describeTree(t, want); !slices.Equal(got, want) {
		t.Fatalf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}
