package jobfiles

import (
	"context"
	"errors"
	"os"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
)

func TestLargeCacheIsSavedOnlyForLargeOrOldChanges(t *testing.T) {
	start := time.Now()
	for _, c := range []struct {
		before, after int64
		age           time.Duration
		want          bool
	}{{1 << 20, 1<<20 + 1, 0, true}, {1 << 30, 1<<30 + 1, 0, false}, {1 << 30, 1<<30 + 1, resaveInterval, true}, {1 << 30, 5 << 28, 0, true}, {1 << 30, 3 << 28, 0, true}} {
		if got := (savedVersion{"a", c.before, start}).differsEnough(savedVersion{"b", c.after, start.Add(c.age)}); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func storeWithCopy(t *testing.T, key cacheKey) *cacheStore {
	t.Helper()
	s, err := openCacheStore(t.TempDir(), 0, nil, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	c, err := s.newCopy(key, 0)
	if err == nil {
		err = errors.Join(os.Mkdir(c.treeDir(), 0o755), s.putCopy(c))
	}
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestJobTakesCopyFromItsReader(t *testing.T) {
	key := cacheKey{Name: "c"}
	s := storeWithCopy(t, key)
	err := s.readCopy(t.Context(), func(*cacheCopy) bool { return true }, func(_ context.Context, dir string) error {
		if s.takeCopy(func(c *cacheCopy) bool { return c.Key == key }) == nil || isDir(dir) {
			t.Error("the job has no copy, or the reader can still reach it")
		}
		return nil
	})
	if !errors.Is(err, errTaken) {
		t.Errorf("got %v, want the read to be void", err)
	}
}

func TestRebootKeepsOnlySyncedCopies(t *testing.T) {
	key := cacheKey{Name: "c"}
	for _, isSynced := range []bool{false, true} {
		s := storeWithCopy(t, key)
		s.idle[0].Unsynced = "an earlier boot"
		err := s.idle[0].writeRecord()
		if isSynced {
			err = errors.Join(err, s.syncCopies())
		}
		next, openErr := openCacheStore(s.dir, 0, nil, s.log)
		if err = errors.Join(err, openErr); err != nil || next.hasCache(key.id()) != isSynced {
			t.Errorf("synced %v: wrong copies after a reboot; error %v", isSynced, err)
		}
	}
}

func TestCopyUsedDuringSyncStaysUnsynced(t *testing.T) {
	key := cacheKey{Name: "workspace"}
	s := storeWithCopy(t, key)
	s.boot = "an earlier boot"
	unsynced := s.listUnsynced()
	used := s.removeIdle(func(*cacheCopy) bool { return true })[0]
	if err := errors.Join(s.markInUse(used), s.putCopy(used), s.markSynced(unsynced)); err != nil {
		t.Fatal(err)
	}
	next, err := openCacheStore(s.dir, 0, nil, s.log)
	if err != nil || next.hasCache(key.id()) {
		t.Errorf("the copy has survived a reboot, although no sync has seen its last job's files; error %v", err)
	}
}
