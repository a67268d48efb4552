//go:build linux

package workerd

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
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

// breaking is an executor whose daemon goes away during a job.
type breaking struct{ leaning }

func (b *breaking) Run(context.Context, executor.Task, io.Writer) (*pb.Outcome, error) {
	b.away.Store(true)
	return nil, errors.New("the daemon has gone")
}

func TestWorkerErrorFollowsTheStatusThatExplainsIt(t *testing.T) {
	b := newFixture(t)
	b.build = func(Env) (map[string]executor.Executor, error) {
		return map[string]executor.Executor{"command": &breaking{leaning{script: b.script}}}, nil
	}
	b.start()
	b.grant(1, "ok")
	why := ""
	for hasResult := false; !hasResult; {
		m := testenv.Receive(t, b.Ups)
		if m.Status != nil {
			why = m.Status.Why
		}
		hasResult = len(m.Finished) > 0
	}
	if why != "the daemon is unavailable" {
		t.Errorf("the result has arrived while the worker's status is %q", why)
	}
}

// briefOutage is an executor whose daemon is away for one question only.
type briefOutage struct {
	*script
	isAway atomic.Bool
}

func (b *briefOutage) Unready() string {
	if b.isAway.Swap(false) {
		return "the daemon is unavailable"
	}
	return ""
}

// The cluster learns of the end of an outage that only one status message has seen.
func TestStatusIsCorrectedAfterABriefOutage(t *testing.T) {
	b := newFixture(t)
	e := &briefOutage{script: b.script}
	b.build = func(Env) (map[string]executor.Executor, error) {
		return map[string]executor.Executor{"command": e}, nil
	}
	b.start()
	receiveStatus := func() (status *pb.WorkerStatus) {
		for status == nil {
			status = testenv.Receive(t, b.Ups).Status
		}
		return status
	}
	receiveStatus()                 // each session begins with one
	for isReady := true; isReady; { // the worker's own check may meet the outage first
		e.isAway.Store(true)
		b.worker.StatusChanged()
		isReady = receiveStatus().Ready
	}
	for isReady := false; !isReady; {
		isReady = receiveStatus().Ready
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
