//go:build linux

package fetch

import (
	"archive/tar"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/container/fetch/fetchtest"
)

// tree is the combined result of layers: files with their content, and directories.
type tree map[string]string

const directory = "/"

// apply applies a layer without links, entry by entry. It returns false if a file is in the way.
func (t tree) apply(layer []fetchtest.Entry) bool {
	made := map[string]bool{}
	for _, e := range layer {
		name := strings.Trim(path.Clean("/"+e.Name), "/")
		dir, base := path.Split(name)
		dir = strings.Trim(dir, "/")
		for at := dir; at != "" && at != "."; at = path.Dir(at) {
			if kind, there := t[at]; there && kind != directory {
				return false
			}
			t[at] = directory
		}
		below := func(of string) func(string, string) bool {
			return func(name, _ string) bool { return name == of || strings.HasPrefix(name, of+"/") }
		}
		hidden, whites := strings.CutPrefix(base, whiteout)
		switch {
		case base == opaque:
			maps.DeleteFunc(t, func(name, _ string) bool { return !made[name] && (dir == "" || strings.HasPrefix(name, dir+"/")) })
			continue
		case whites:
			maps.DeleteFunc(t, below(path.Join(dir, hidden)))
			continue
		case e.Typeflag == tar.TypeDir:
			t[name] = directory
		default:
			maps.DeleteFunc(t, below(name))
			t[name] = e.Content
		}
		for ; name != "" && name != "."; name = path.Dir(name) {
			made[name] = true
		}
	}
	return true
}

// treeIn reads the tree below a directory.
func treeIn(t *testing.T, dir string) tree {
	all := tree{}
	err := filepath.WalkDir(dir, func(file string, e fs.DirEntry, err error) error {
		name, _ := filepath.Rel(dir, file)
		if err != nil || name == "." {
			return err
		}
		all[name] = directory
		if !e.IsDir() {
			text, err := os.ReadFile(file)
			all[name] = string(text)
			return err
		}
		return nil
	})
	testenv.Must(t, err)
	return all
}

// FuzzLayers unpacks layers of a few names, each chosen by two bytes, and compares the tree with a model.
// If there are links as well, nothing outside the tree may change.
func FuzzLayers(f *testing.F) {
	testenv.NeedRoot(f)
	f.Add([]byte("\x01\x11\x12\x22\x83\x01\x31\x14\x05"), false)
	for seed := range byte(40) {
		choices := make([]byte, 40)
		rand.NewChaCha8([32]byte{seed}).Read(choices)
		f.Add(choices, seed%4 == 0)
	}
	f.Fuzz(func(t *testing.T, choices []byte, links bool) {
		var layers [][]fetchtest.Entry
		var layer []fetchtest.Entry
		for i := 0; i+1 < min(len(choices), 40); i += 2 {
			kind, c := choices[i], choices[i+1]
			dir := []string{"", "a/", "a/b/", "b/", "a/c/", "/../b/", "c/a/", "c/"}[c&7]
			base := []string{"a", "b", "c", "d", ".wh.a", ".wh.b", ".wh.c", opaque}[c>>3&7]
			switch {
			case strings.HasPrefix(base, whiteout):
				layer = append(layer, fetchtest.File(dir+base, "", 0))
			case links && kind&3 == 3:
				target := []string{"../../outside", "/a", "b", "..", "c", "/../outside"}[int(kind>>2)%6]
				layer = append(layer, fetchtest.Link([]byte{tar.TypeSymlink, tar.TypeLink}[kind>>7], dir+base, target))
			case kind&1 == 0:
				layer = append(layer, fetchtest.Dir(dir+base, 0o755))
			default:
				layer = append(layer, fetchtest.File(dir+base, string('0'+kind%10), 0o644))
			}
			if kind&0x1c == 0x1c {
				layers, layer = append(layers, layer), nil
			}
		}
		layers = append(layers, layer)
		above := t.TempDir()
		root, outside := filepath.Join(above, "root"), filepath.Join(above, "outside")
		testenv.Must(t, os.WriteFile(outside, []byte("as it was"), 0o644))
		testenv.Must(t, os.Mkdir(root, 0o755))
		err := unpackImage(t.Context(), fetchtest.Image(t, nil, layers...), root)
		if text, err := os.ReadFile(outside); err != nil || string(text) != "as it was" {
			t.Errorf("a file outside of the tree is %q, %v", text, err)
		}
		if links {
			return
		}
		want, fits := tree{}, true
		for _, l := range layers {
			fits = fits && want.apply(l)
		}
		if got := treeIn(t, root); fits != (err == nil) || (fits && !maps.Equal(got, want)) {
			t.Errorf("%v\nthe tree is %q\nand should be %q, %v", layers, got, want, err)
		}
	})
}

// An opaque whiteout may come after its own layer's entries in the directory. Those entries stay,
// and the lower layers' entries are removed at any depth. A whiteout that names no entry is
// refused.
func TestWhiteouts(t *testing.T) {
	testenv.NeedRoot(t)
	below := []fetchtest.Entry{fetchtest.File("a/b/old", "1", 0o644), fetchtest.File("a/c/old", "1", 0o644)}
	mark := func(names ...string) (layer []fetchtest.Entry) {
		for _, name := range names {
			layer = append(layer, fetchtest.File(name, "", 0o644))
		}
		return layer
	}
	dir := t.TempDir()
	testenv.Must(t, unpackImage(t.Context(), fetchtest.Image(t, nil, below, mark("a/b/new", "a/"+opaque)), dir))
	if got, want := treeIn(t, dir), (tree{"a": directory, "a/b": directory, "a/b/new": ""}); !maps.Equal(got, want) {
		t.Errorf("the tree is %q, want %q", got, want)
	}
	for _, name := range []string{"a/b/.wh.", "a/b/.wh..", "a/b/.wh..."} {
		if err := unpackImage(t.Context(), fetchtest.Image(t, nil, below, mark(name)), t.TempDir()); err == nil ||
			!strings.Contains(err.Error(), "does not name an entry") {
			t.Errorf("%s: %v", name, err)
		}
	}
}
