//go:build unix

package bundle

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/tree"
)

func TestNamesThatFoldAlike(t *testing.T) {
	const script = "mkdir A a B; touch A/x A/y a/X a/z B/f b Makefile makefile e\u0301 \u00e9"
	selection, err := All(makeTree(t, script), Limits{})
	check(t, err)
	u := &unpacker{entries: selection.Entries, selected: slices.Repeat([]bool{true}, len(selection.Entries))}
	bad, ok := errors.AsType[*NameError](u.findBadNames(tree.FoldName))
	if !ok || bad.Twin != "A/x" || strings.Join(bad.Names, " ") != "a/X b makefile \u00e9" {
		t.Errorf("got %#v", bad)
	}
	target := makeTree(t, "") // this file system tells the names apart
	_, err = unpackScript(t, script, target, UnpackOptions{})
	check(t, err)
	wantNames(t, target, joinNames(selection.Entries))
}

func TestModesWhereTheSystemHasNone(t *testing.T) {
	isolateGit(t)
	root := makeTree(t, `
git init -q; mkdir d; touch d/run plain; git add .; git add --chmod=+x d/run; touch new
git init -q sub; touch sub/run; git -C sub add --chmod=+x run
chmod 666 d/run plain new sub/run; chmod 777 d sub`)
	s := newSelector(root, Limits{})
	defer s.cursor.close()
	s.lacksModes = true
	check(t, s.addWorkingTree(t.Context(), root, TreeOptions{}))
	var got string
	for _, e := range s.selection.Entries {
		got += fmt.Sprintf("%s=%o ", e.Name, e.Mode)
	}
	if got != "d=755 d/run=755 new=644 plain=644 sub=755 sub/run=755 " {
		t.Errorf("got %s", got)
	}
}
