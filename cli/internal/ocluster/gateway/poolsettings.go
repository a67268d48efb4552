package gateway

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"golang.org/x/sync/semaphore"

	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/seal"
)

// poolSettings are the settings of a pool that go into a job's spec.
type poolSettings struct {
	timeLimitMs int64
	recipient   string
}

// poolReads lets a burst of submits share one read of their pool.
type poolReads struct {
	begun atomic.Uint64 // how many reads have begun

	lock   *semaphore.Weighted // also held during a read
	latest map[string]poolRead
}

type poolRead struct {
	settings poolSettings
	number   uint64 // from poolReads.begun
}

func newPoolReads() *poolReads {
	return &poolReads{lock: semaphore.NewWeighted(1), latest: map[string]poolRead{}}
}

// readPoolSettings returns the result of a read that began after this call. With older settings a job
// could be refused, or get a time limit that its operator has just raised.
func (a *account) readPoolSettings(ctx context.Context, pool string) (poolSettings, error) {
	reads := a.poolReads
	begunBefore := reads.begun.Load()
	if err := reads.lock.Acquire(ctx, 1); err != nil {
		return poolSettings{}, context.Cause(ctx)
	}
	defer reads.lock.Release(1)
	if read := reads.latest[pool]; read.number > begunBefore {
		return read.settings, nil
	}
	number := reads.begun.Add(1)
	p, err := a.client.Admin().GetPool(ctx, &pb.GetPoolRequest{Name: pool})
	if err != nil {
		return poolSettings{}, err
	}
	a.gateway.leaseTimes.recordPool(p)
	settings := poolSettings{timeLimitMs: p.Config.GetTimeLimitMs(), recipient: p.Config.GetRecipient()}
	reads.latest[pool] = poolRead{settings, number}
	return settings, nil
}

// applyPoolSettings sets the job's time limit, capped by the pool's, and seals its secrets with the
// pool's key.
func (a *account) applyPoolSettings(d *jobRequest, settings poolSettings) error {
	d.spec.TimeLimitMs = a.gateway.TimeLimit.Milliseconds()
	if settings.timeLimitMs > 0 {
		d.spec.TimeLimitMs = min(d.spec.TimeLimitMs, settings.timeLimitMs)
	}
	if len(d.secrets) == 0 {
		return nil
	}
	if err := seal.Check(d.secrets); err != nil {
		return err
	}
	if err := a.checkSealKey(d.pool, settings.recipient); err != nil {
		return err
	}
	return seal.Seal(settings.recipient, d.pool, d.spec, d.secrets)
}

// checkSealKey checks the key that the cluster reports against those pinned in the capability, since a
// compromised node could substitute its own.
func (a *account) checkSealKey(pool, recipient string) error {
	if recipient == "" {
		return fmt.Errorf("pool %s has no key to encrypt secrets to: ask its operator to make one with `weir pool rotate-key`", pool)
	}
	key := seal.KeyID(recipient)
	if slices.Contains(a.credential.Values(capability.ParamSeal), pool+":"+key) {
		return nil
	}
	known := slices.ContainsFunc(a.credential.Values(capability.ParamSeal), func(s string) bool { return strings.HasPrefix(s, pool+":") })
	if known {
		return fmt.Errorf("the cluster names key %s for the secrets of pool %s, but the capability trusts another one: "+
			"make a new capability with `weir cap ocluster` if the key was changed", key, pool)
	}
	return errors.New("the capability names no key for the secrets of pool " + pool + ": make a new one with `weir cap ocluster`")
}
