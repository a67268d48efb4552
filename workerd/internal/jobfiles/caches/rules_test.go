package caches

import (
	"testing"
	"time"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/dirs/dirstore"
)

// newOwnCopy returns a cache whose copy of 100 bytes was just used, and is the saved version 5.
func newOwnCopy() *openCache {
	record := dirstore.Record{Key: dirstore.Key{Name: "usual"}, Used: time.Now(), Ancestors: []uint64{5}, Contents: &dirstore.Contents{Bytes: 100}}
	record.Filled = 5
	return &openCache{cachePath: cachePath{names: []string{"specific", "usual"}}, copy: &dirstore.Copy{Record: record}}
}

func TestSavedVersionReplacesOwnCopy(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*openCache, *offer)
		want   bool
	}{
		"newer":                    {func(*openCache, *offer) {}, true},
		"the same":                 {func(_ *openCache, s *offer) { s.lease = 5 }, false},
		"with unsaved work":        {func(o *openCache, _ *offer) { o.isChanged = true }, false},
		"large":                    {func(_ *openCache, s *offer) { s.bytes = 1 << 30 }, false},
		"large, after a long rest": {func(o *openCache, s *offer) { s.bytes, o.copy.Used = 1<<30, time.Time{} }, true},
		"older, but more specific": {func(_ *openCache, s *offer) { s.lease, s.key.Name = 1, "specific" }, true},
		"less specific":            {func(o *openCache, _ *offer) { o.copy.Key.Name = "specific" }, false},
		"after a failed download":  {func(o *openCache, s *offer) { s.lease, o.copy.IsPartial = 1, true }, true},
	} {
		o, saved := newOwnCopy(), offer{key: dirstore.Key{Name: "usual"}, lease: 6, bytes: 1000}
		c.change(o, &saved)
		if o.prefersSaved(saved) != c.want {
			t.Errorf("%s: want %v", name, c.want)
		}
	}
}

func TestChangesAreKeptUnlessHalfWritten(t *testing.T) {
	const failed = pb.OutcomeKind_OUTCOME_FAILED
	for _, c := range []struct {
		outcome          *pb.Outcome
		inCheckout, want string
	}{
		{&pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_SUCCEEDED}, "build", ""},
		{&pb.Outcome{Kind: failed}, "build", "the build failed after it had changed it"},
		{&pb.Outcome{Kind: failed}, "", "the disk was full"},
		{&pb.Outcome{Kind: failed, ExitCode: 137}, "", "the build was stopped after it had changed it"},
		{nil, "", "the build was stopped after it had changed it"},
	} {
		got := ""
		if err := (&Caches{wasDiskFull: true}).checkMayKeepChanges(&openCache{cachePath: cachePath{inCheckout: c.inCheckout}}, c.outcome); err != nil {
			got = err.Error()
		}
		if got != c.want {
			t.Errorf("after %v in %q: %q, want %q", c.outcome, c.inCheckout, got, c.want)
		}
	}
}

func TestSavingComparesWithTheClustersVersion(t *testing.T) {
	for _, c := range []struct {
		changed, saved      uint64
		isUnsaved, hasRival bool
	}{{5, 5, false, false}, {6, 5, true, false}, {5, 6, false, true}, {7, 6, true, true}} {
		o := newOwnCopy()
		o.copy.Changed = c.changed
		o.saved = &pb.Bundle{CacheName: "usual", Lease: c.saved}
		if o.isUnsaved() != c.isUnsaved || o.hasRival() != c.hasRival {
			t.Errorf("%+v: unsaved %v, rival %v", c, o.isUnsaved(), o.hasRival())
		}
	}
}

func TestCachesOfASetMustHaveExistedTogether(t *testing.T) {
	for seenVersion, isMismatch := range map[uint64]bool{5: false, 4: true} {
		x, y := newOwnCopy(), newOwnCopy()
		y.names = []string{"other"}
		x.copy.Siblings = map[string]uint64{"other": seenVersion}
		y.copy.Siblings = map[string]uint64{"usual": 3}
		c := &Caches{open: []*openCache{x, y}}
		if found, _ := c.findMismatch(c.open); (found != nil) != isMismatch {
			t.Errorf("with a sibling's version %d, want a mismatch: %v", seenVersion, isMismatch)
		}
	}
}
