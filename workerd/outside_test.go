//go:build linux

package workerd

import (
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/weirbuild/weir/proto/seal"
	"github.com/weirbuild/weir/workerd/executor"
)

// leaning is an executor that needs a daemon.
type leaning struct {
	*script
	away atomic.Bool
}

func (l *leaning) Unready() string {
	if l.away.Load() {
		return "the daemon is unavailable"
	}
	return ""
}

// While a service that an executor needs is unavailable, the worker says that it is not ready, and
// why.
func TestWorkerIsNotReadyWithoutWhatItsJobsNeed(t *testing.T) {
	b := newFixture(t)
	e := &leaning{script: b.script}
	b.build = func(Env) (map[string]executor.Executor, error) {
		return map[string]executor.Executor{"command": e}, nil
	}
	b.start()
	b.until("a ready worker", func() bool { return host{b.worker}.Status().Ready })
	e.away.Store(true)
	if s := (host{b.worker}).Status(); s.Ready || !strings.Contains(s.Why, "the daemon is unavailable") {
		t.Errorf("without its daemon: %v", s)
	}
	e.away.Store(false)
	if s := (host{b.worker}).Status(); !s.Ready {
		t.Errorf("with it: %v", s)
	}
}

// Workers whose first key is the same have the same CacheKey. Other workers do not.
func TestCacheKey(t *testing.T) {
	one, two := newKey(t), newKey(t)
	of := func(keys ...seal.Key) []byte { return (&Config{keys: keys}).CacheKey() }
	if key := of(one); len(key) == 0 || !slices.Equal(key, of(one, two)) || slices.Equal(key, of(two)) || of() != nil ||
		strings.Contains(one.Reveal(), string(key)) {
		t.Errorf("the key is %x", key)
	}
}
