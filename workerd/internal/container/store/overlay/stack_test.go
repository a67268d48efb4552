//go:build linux && !quick

package overlay_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/container/store/overlay"
	"github.com/weirbuild/weir/workerd/internal/container/store/storetest"
)

// sharingFixture is a store with the tree "shared", which has the directory "hidden".
type sharingFixture struct {
	*testing.T
	store *overlay.Store
}

// writeFiles defines a shell function that writes the shared files into the directory $1.
const writeFiles = `write() { mkdir -p $1/a/deep $1/b $1/c; echo 1 >$1/a/deep/f; echo 2 >$1/b/f; ln -s b/f $1/link; chown -hR 9:9 $1; chmod -R a+rX,go-w,g-s $1; }; `

func forEachMount(t *testing.T, test func(sharingFixture)) {
	testenv.NeedRoot(t)
	for name, open := range map[string]func(string) (*overlay.Store, error){"fsopen": overlay.Open, "legacy": overlay.OpenLegacy} {
		t.Run(name, func(t *testing.T) {
			s, err := open(t.TempDir())
			testenv.Must(t, err)
			t.Cleanup(func() { testenv.Must(t, s.Close()) })
			f := sharingFixture{t, s}
			f.commitStep("shared", "", writeFiles+"write hidden")
			test(f)
		})
	}
}

func (f sharingFixture) commitDraft(d container.Draft, script string) {
	f.Helper()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = d.Dir()
	if out, err := cmd.CombinedOutput(); err != nil {
		f.Errorf("%s: %v: %s", script, err, out)
	}
	testenv.Must(f, d.Commit())
}

func (f sharingFixture) commitStep(id, base, script string) {
	f.Helper()
	d, err := f.store.Create(id, base)
	testenv.Must(f, err)
	f.commitDraft(d, script)
}

func (f sharingFixture) commitSharing(id, base, target string) {
	f.Helper()
	d, err := f.store.CreateSharing(id, base, "shared")
	testenv.Must(f, err)
	// mv would fall back on a copy.
	testenv.Must(f, os.Rename(filepath.Join(d.Dir(), "hidden"), filepath.Join(d.Dir(), target)))
	testenv.Must(f, d.Commit())
}

func (f sharingFixture) listTree(id string) storetest.Listing {
	f.Helper()
	v, err := f.store.Open(id)
	testenv.Must(f, err)
	defer func() { testenv.Must(f, v.Close()) }()
	return storetest.List(f, v.Dir())
}

func TestSharedFilesEqualOwnFiles(t *testing.T) {
	const edits = `cd %s; echo more >>b/f; ln a/deep/f hard; rm -r c; mkdir c; mv a moved`
	forEachMount(t, func(f sharingFixture) {
		for i, c := range []struct{ image, step, target string }{
			{"true", "true", "r"},
			{"mkdir -p home/r/old; chown -R 7:8 home; chmod 751 .", "rm -r home/r", "home/r"},
			{"mkdir -p p/r/old", "rm -r p; mkdir p", "p/r"},
			{"mkdir -p x/y; chmod 1777 x; chmod 751 x/y", "mv x z; ln -s z/y l", "l/r"},
		} {
			id := func(name string) string { return fmt.Sprint(name, i) }
			f.commitStep(id("image"), "", c.image)
			f.commitStep(id("base"), id("image"), c.step)
			f.commitStep(id("own"), id("base"), writeFiles+"write "+c.target)
			f.commitSharing(id("sharing"), id("base"), c.target)
			for _, tree := range []string{id("own"), id("sharing")} {
				f.commitStep(tree+"+", tree, fmt.Sprintf(edits, c.target))
				f.commitStep(tree+"++", tree+"+", fmt.Sprintf("mv %[1]s/moved/deep top; mv %[1]s all; mkdir %[1]s", c.target))
			}
			for _, later := range []string{"", "+", "++"} {
				if difference := f.listTree(id("sharing") + later).DescribeDifference(f.listTree(id("own") + later)); difference != "" {
					f.Errorf("%+v, after %d more steps:\n%s", c, len(later), difference)
				}
			}
			if !f.store.CanShare(id("own")+"+") || f.store.CanShare(id("sharing")) || f.store.CanShare(id("sharing")+"+") {
				f.Error("a stack must have room for exactly one shared tree")
			}
		}
	})
}

func TestSharedLayerDoesNotLowerTheLimit(t *testing.T) {
	forEachMount(t, func(f sharingFixture) {
		// Empty layers are written by hand, since hundreds of deep mounts take long.
		addLayers := func(base, name string, count int) (top string) {
			for i := range count {
				top = fmt.Sprint(name, i)
				testenv.Must(f, os.MkdirAll(filepath.Join(f.store.Tree(top), "fs"), 0o755))
				testenv.Must(f, os.WriteFile(filepath.Join(f.store.Tree(top), "base"), []byte(base), 0o600))
				base = top
			}
			return top
		}
		f.commitStep("image", "", "mkdir -p home/r/old")
		f.commitStep("base", "image", "rm -r home/r")
		f.commitSharing("sharing", "base", "home/r")
		f.commitStep("edited", "sharing", "mv home/r/a moved; rm home/r/link")
		below := addLayers("edited", "empty", overlay.MaxLayers-5)
		f.commitStep("full", below, "true")
		if difference := f.listTree("full").DescribeDifference(f.listTree(below)); difference != "" {
			f.Error(difference)
		}
		f.commitStep("last", "full", "grep -qx 1 moved/deep/f; grep -qx 2 home/r/b/f")
		if _, err := f.store.Create("beyond", "last"); err == nil || !strings.Contains(err.Error(), "more than 500 steps") {
			f.Errorf("beyond the limit: %v", err)
		}

		plain := addLayers("base", "plain", overlay.MaxLayers-3)
		if !f.store.CanShare(plain) || f.store.CanShare(addLayers(plain, "top", 1)) {
			f.Error("sharing must end at a base that has all layers")
		}
		f.commitSharing("late", plain, "home/r")
		if file := f.listTree("late")["/home/r/b/f"]; file != f.listTree("sharing")["/home/r/b/f"] {
			f.Errorf("at the limit, a shared file is %q", file)
		}
	})
}

func TestNothingIsSharedWithoutRedirects(t *testing.T) {
	testenv.NeedRoot(t)
	s, err := overlay.OpenWithoutRedirects(t.TempDir())
	testenv.Must(t, err)
	defer s.Close()
	sharingFixture{t, s}.commitStep("base", "", "true")
	if s.CanShare("base") {
		t.Error("the store shares trees")
	}
}
