package dirstore

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/internal/testenv"
)

func storeWithCopy(t *testing.T, key Key) *Store {
	t.Helper()
	s, err := OpenStore(t.TempDir(), 0, nil, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	c, err := s.NewCopy(key, 0)
	if err == nil {
		err = errors.Join(os.Mkdir(c.TreeDir(), 0o755), s.PutCopy(c))
	}
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestJobTakesCopyFromItsReader(t *testing.T) {
	key := Key{Name: "c"}
	s := storeWithCopy(t, key)
	err := s.ReadCopy(t.Context(), func(*Copy) bool { return true }, func(_ context.Context, dir string) error {
		if s.TakeCopy(func(c *Copy) bool { return c.Key == key }) == nil || isDir(dir) {
			t.Error("the job has no copy, or the reader can still reach it")
		}
		return nil
	})
	if !errors.Is(err, ErrTaken) {
		t.Errorf("got %v, want the read to be void", err)
	}
}

// The space of a removed file is free only once its reader has closed it.
func TestPruneWaitsForTheReadersOfACopy(t *testing.T) {
	s := storeWithCopy(t, Key{Name: "c"})
	isReading, isPruned := make(chan struct{}), make(chan struct{})
	var pruning sync.WaitGroup
	defer pruning.Wait()
	pruning.Go(func() {
		defer close(isPruned)
		testenv.Receive(t, isReading)
		if err := s.Prune(t.Context(), time.Now().Add(time.Hour), func() bool { return false }); err != nil {
			t.Error(err)
		}
	})
	err := s.ReadCopy(t.Context(), func(*Copy) bool { return true }, func(ctx context.Context, _ string) error {
		close(isReading)
		<-ctx.Done()
		select {
		case <-isPruned:
			t.Error("Prune has returned while the copy was still being read")
		case <-time.After(100 * time.Millisecond):
		}
		return nil
	})
	if !errors.Is(err, ErrTaken) {
		t.Errorf("got %v, want the read to be void", err)
	}
}

func TestRebootKeepsOnlySyncedCopies(t *testing.T) {
	key := Key{Name: "c"}
	for _, isSynced := range []bool{false, true} {
		s := storeWithCopy(t, key)
		s.idle[0].Unsynced = "an earlier boot"
		err := s.idle[0].writeRecord()
		if isSynced {
			err = errors.Join(err, s.syncCopies())
		}
		next, openErr := OpenStore(s.dir, 0, nil, s.log)
		if err = errors.Join(err, openErr); err != nil || next.HasCache(key.ID()) != isSynced {
			t.Errorf("synced %v: wrong copies after a reboot; error %v", isSynced, err)
		}
	}
}

func TestCopyUsedDuringSyncStaysUnsynced(t *testing.T) {
	key := Key{Name: "workspace"}
	s := storeWithCopy(t, key)
	s.boot = "an earlier boot"
	unsynced := s.listUnsynced()
	used := s.RemoveIdle(func(*Copy) bool { return true })[0]
	if err := errors.Join(s.MarkInUse(used), s.PutCopy(used), s.markSynced(unsynced)); err != nil {
		t.Fatal(err)
	}
	next, err := OpenStore(s.dir, 0, nil, s.log)
	if err != nil || next.HasCache(key.ID()) {
		t.Errorf("the copy has survived a reboot, although no sync has seen its last job's files; error %v", err)
	}
}

func TestKeyKeepsItsID(t *testing.T) {
	text := `jobfiles.cacheKey{Cluster:"c", Pool:"p", Scope:"s", Name:"a \"b\"", Cleared:0x1f}`
	key := Key{Cluster: "c", Pool: "p", Scope: "s", Name: `a "b"`, Cleared: 31}
	if want := fmt.Sprintf("cache %x", sha256.Sum256([]byte(text))); key.ID() != want {
		t.Errorf("got %s, want %s as in earlier releases", key.ID(), want)
	}
}

func TestCopyStaysUnsyncedAfterFailedSync(t *testing.T) {
	key := Key{Name: "c"}
	s := storeWithCopy(t, key)
	dir := s.dir
	s.dir = dir + "-missing"
	if s.syncCopies() == nil {
		t.Fatal("the sync has not failed")
	}
	s.dir = dir
	if err := s.syncCopies(); err != nil || s.idle[0].Unsynced == "" {
		t.Errorf("a later sync has made the copy count as synced; error %v", err)
	}
}
