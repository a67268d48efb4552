package dirstore

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestCopiesOfBranchesAreBoundedAndGoFirst(t *testing.T) {
	const size = maxBranchBytes / 4
	main := Key{Name: "c"}
	s := storeWithCopy(t, main)
	s.idle[0].Contents = &Contents{Bytes: size}
	s.idle[0].Used = time.Now().Add(-2 * branchTimeout)
	branches := []string{"a", "b", "c", "d", "e"}
	for i, branch := range branches {
		c, err := s.NewCopy(main.OnBranch(branch), 0)
		testenv.Must(t, err)
		c.Contents = &Contents{Bytes: size}
		testenv.Must(t, s.PutCopy(c))
		c.Used = time.Now().Add(time.Duration(i-9) * time.Minute)
	}
	isGone := func(branch string) bool { return !s.HasCache(main.OnBranch(branch).ID()) }
	expectLeft := func(want ...string) {
		t.Helper()
		s.DiscardSurplus()
		if left := slices.DeleteFunc(slices.Clone(branches), isGone); !slices.Equal(left, want) || !s.HasCache(main.ID()) {
			t.Fatalf("branches %q are left, want %q; main's copy is left: %v", left, want, s.HasCache(main.ID()))
		}
	}
	expectLeft("b", "c", "d", "e")
	s.listBestFirst()[1].Used = time.Now().Add(-branchTimeout - time.Hour)
	expectLeft("b", "c", "d")
	s.limit = 3 * size
	expectLeft("c", "d")
	s.PruneBranches(func() bool { return isGone("c") })
	expectLeft("d")
	s.PruneBranches(func() bool { return false })
	expectLeft()
}

func TestPruneUnreadBranchesSparesACopyWhileItIsCloned(t *testing.T) {
	s := storeWithCopy(t, Key{Name: "c"}.OnBranch("a"))
	never := func() bool { return false }
	testenv.Must(t, s.ReadCopy(t.Context(), func(*Copy) bool { return true }, func(context.Context, string) error {
		s.PruneUnreadBranches(never)
		return nil
	}))
	if !s.PruneUnreadBranches(never) {
		t.Error("the copy is still spared after it was read")
	}
}
