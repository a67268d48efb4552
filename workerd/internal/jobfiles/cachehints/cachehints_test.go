package cachehints

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"

	"github.com/weirbuild/weir/proto/pb"
)

// cache stands in for the executors' caches.
type cache map[string]bool

func (c cache) kept(kind, name string) bool { return c[kind+" "+name] }

func open(t *testing.T, path string, c cache) *Record {
	t.Helper()
	b, err := Open(path, c.kept)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func prunedHints(b *Record) (all []string) {
	for _, p := range b.Pruned(100) {
		all = append(all, fmt.Sprintf("%s %d", p.Hint, p.Lease))
	}
	slices.Sort(all)
	return all
}

// A pruned hint is reported with its latest lease until it is acknowledged, even across a restart. The
// acknowledgement does not remove the entry of a later build.
func TestPrunedHintsAreReported(t *testing.T) {
	path, c := filepath.Join(t.TempDir(), "remains.json"), cache{"obuilder r1": true, "command clone": true}
	b := open(t, path, c)
	b.Ended("x", 1, "obuilder", "r1")
	b.Ended("x", 4, "obuilder", "") // this build failed before it left a cache
	b.Ended("y", 2, "command", "clone")
	b.Ended("z", 2, "command", "gone")
	// A job of another kind left an unknown cache, so the earlier entry for z is forgotten.
	b.Ended("z", 3, "docker", "")
	if b.CheckCaches() || len(prunedHints(b)) > 0 {
		t.Fatalf("told of %v while all is there", prunedHints(b))
	}
	delete(c, "obuilder r1")
	if !b.CheckCaches() || b.CheckCaches() {
		t.Error("it is no news, or twice")
	}
	if got := prunedHints(b); !slices.Equal(got, []string{"x 4"}) {
		t.Fatalf("told of %v", got)
	}
	if err := b.Store(); err != nil {
		t.Fatal(err)
	}
	b = open(t, path, c)
	if got := prunedHints(b); !slices.Equal(got, []string{"x 4"}) {
		t.Errorf("after a restart told of %v", got)
	}
	b.Ended("x", 7, "obuilder", "") // a later build ends before the cluster's acknowledgement
	b.Acknowledged([]*pb.PrunedHint{{Hint: "x", Lease: 4}, {Hint: "y", Lease: 9}})
	if got := prunedHints(b); !slices.Equal(got, []string{"x 7"}) {
		t.Errorf("what a later lease had is not told: %v", got)
	}
	b.Acknowledged([]*pb.PrunedHint{{Hint: "x", Lease: 7}})
	delete(c, "command clone")
	b.CheckCaches()
	if got := prunedHints(b); !slices.Equal(got, []string{"y 2"}) {
		t.Errorf("then told of %v", got)
	}
	c["command clone"] = true
	b.Ended("y", 8, "command", "clone")
	if got := prunedHints(b); len(got) > 0 {
		t.Errorf("it is there again, and told of: %v", got)
	}
}

func TestRecordKeepsLatestHints(t *testing.T) {
	b := open(t, filepath.Join(t.TempDir(), "remains.json"), cache{})
	for n := range uint64(3 * maxHints) {
		b.Ended(fmt.Sprint("hint ", n), n+1, "obuilder", "r")
	}
	if n := len(b.hints); n > maxHints || n < maxHints*8/10 {
		t.Errorf("%d hints are remembered, the limit is %d", n, maxHints)
	}
	if _, ok := b.hints[fmt.Sprint("hint ", 3*maxHints-1)]; !ok {
		t.Error("the latest is not")
	}
}
