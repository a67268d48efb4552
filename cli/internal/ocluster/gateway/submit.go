package gateway

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/internal/gatewayjob"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/proto/seal"
)

// digest identifies a job by its client, pool, spec and secrets.
type digest [sha256.Size]byte

// maxSpecBytes is the size of the largest spec that the cluster accepts.
const maxSpecBytes = 256 << 10

// submitOrResume submits a job, or finds the one that the same client submitted before it was
// disconnected. The caller becomes a holder of the build.
func (a *account) submitOrResume(ctx context.Context, d *jobRequest) (*build, error) {
	if err := a.omitUnsupportedOptions(ctx, d.spec); err != nil {
		return nil, err
	}
	if err := a.applyPoolSettings(ctx, d); err != nil {
		return nil, err
	}
	of, size, err := a.digestJob(d)
	if err != nil {
		return nil, err
	}
	if size > maxSpecBytes {
		advice := "keep large files in the repository"
		if d.spec.GetCustom() != nil {
			advice = "split the request, or have the job read its input from the repository"
		}
		return nil, fmt.Errorf("the job's spec is %d bytes, at most %d are allowed: %s", size, maxSpecBytes, advice)
	}
	if b := a.gateway.adoptOrphan(of); b != nil {
		return b, nil
	}
	claim := a.gateway.newClaim(of)
	id, err := a.submitWithRequestKey(ctx, d, of, claim)
	if err != nil {
		return nil, err
	}
	return a.watchJob(id, d, of, claim), nil
}

// omitUnsupportedOptions clears the Pull and BuildKit options if the cluster is too old to pass
// them to a worker, which then uses its defaults. Every Dockerfile job from OCluster asks for a
// pull and most ask for BuildKit, and those jobs must keep working.
func (a *account) omitUnsupportedOptions(ctx context.Context, spec *pb.JobSpec) error {
	job := spec.GetDocker()
	if job == nil {
		return nil
	}
	lacking, err := a.client.Unsupported(ctx, jobkind.Pull|jobkind.BuildKit)
	if lacking.Has(jobkind.Pull) {
		spec.Pull = false
		a.gateway.log.Warn(
			"a Dockerfile may be built on an outdated base image, " +
				"because the cluster is too old to ask its worker for a pull: upgrade the nodes")
	}
	if lacking.Has(jobkind.BuildKit) && job.Buildkit {
		job.Buildkit, job.Squash = false, false // older workers squash with the classic builder
		a.gateway.log.Warn("a job asks for BuildKit, but the cluster is too old to tell its worker: upgrade the nodes")
	}
	return err
}

// digestJob returns the job's digest and the size of its spec.
func (a *account) digestJob(d *jobRequest) (of digest, size int, err error) {
	spec, err := proto.MarshalOptions{Deterministic: true}.Marshal(seal.WithoutBox(d.spec))
	if err != nil {
		return of, 0, fmt.Errorf("encode the job's spec: %w", err)
	}
	text := fmt.Appendf(nil, "%s\n%s\n%s", a.credential.Token().Hash(), d.pool, spec)
	if len(d.secrets) > 0 { // The gateway's key keeps the nodes from guessing secrets by the digest.
		text = append(text, a.gateway.Key.DeriveSecret(fmt.Sprintf("secrets %q", d.secrets))...)
	}
	return sha256.Sum256(text), len(spec), nil
}

// submitWithRequestKey submits a job under a request key derived from its digest, this gateway's
// instance and a sequence number. A gateway that has just started does not know how many identical
// jobs there were in the last hour, so it tries successive numbers until it finds an unfinished job or
// creates a new one.
func (a *account) submitWithRequestKey(ctx context.Context, d *jobRequest, of digest, claim *pb.JobClaim) (uint64, error) {
	// If the key finds a job that was submitted after this time, this very call created the job and
	// its first response was lost. One second is subtracted because the cluster's clock may be
	// slightly behind.
	own := max(time.Now().Add(-time.Second).UnixMilli(), a.gateway.startedAt.UnixMilli())
	for {
		n := a.gateway.duplicates.next(of)
		key := sha256.Sum256(fmt.Appendf(nil, "%x %q %d", of, a.gateway.Instance, n))
		reply, err := a.client.Submit(ctx, &pb.SubmitRequest{Pool: d.pool, Spec: d.spec, Claim: claim, Key: &pb.RequestKey{
			Id: gatewayjob.KeyPrefix + hex.EncodeToString(key[:]), CreatedMs: time.Now().UnixMilli(),
		}})
		if err != nil || !reply.Repeat || reply.Claim == pb.ClaimResult_CLAIM_RESULT_GRANTED {
			return reply.GetJob(), err
		}
		if reply.Claim == pb.ClaimResult_CLAIM_RESULT_HELD_BY_OTHER {
			continue
		}
		j, err := a.client.Jobs().GetJob(ctx, &pb.GetJobRequest{Id: reply.Job})
		if why := client.Reason(err); why == reason.NotFound || why == reason.Expired { // finished and no longer retained
			continue
		}
		if err != nil {
			return 0, err
		}
		if (!isFinished(j) && !j.CancelRequested) || j.SubmittedMs >= own {
			return j.Id, nil
		}
	}
}

// duplicateCounter counts identical jobs for as long as the cluster remembers their request keys.
type duplicateCounter struct {
	mu                sync.Mutex
	since             time.Time
	current, previous map[digest]int
}

func (c *duplicateCounter) next(of digest) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.current == nil || time.Since(c.since) > time.Hour {
		c.since, c.current, c.previous = time.Now(), map[digest]int{}, c.current
	}
	n := max(c.current[of], c.previous[of])
	c.current[of] = n + 1
	return n
}

// applyPoolSettings sets the job's time limit, capped by the pool's, and seals its secrets with the
// pool's key.
func (a *account) applyPoolSettings(ctx context.Context, d *jobRequest) error {
	limit := a.gateway.TimeLimit.Milliseconds()
	if limit == 0 && len(d.secrets) == 0 {
		return nil
	}
	config, err := a.pools.get(ctx, a, d.pool)
	if err != nil {
		return err
	}
	if most := config.GetTimeLimitMs(); most > 0 && limit > most {
		limit = most
	}
	d.spec.TimeLimitMs = limit
	if len(d.secrets) == 0 {
		return nil
	}
	if err := seal.Check(d.secrets); err != nil {
		return err
	}
	if err := a.checkSealKey(d.pool, config.GetRecipient()); err != nil {
		return err
	}
	return seal.Seal(config.GetRecipient(), d.pool, d.spec, d.secrets)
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

// poolCache caches pool settings briefly, so that a submit needs only one call.
type poolCache struct {
	lock  *semaphore.Weighted // also held during a read, so that a burst of submits makes only one
	known map[string]poolSettings
}

type poolSettings struct {
	*pb.PoolConfig
	readAt time.Time
}

const poolCacheTTL = 30 * time.Second

func newPoolCache() poolCache {
	return poolCache{lock: semaphore.NewWeighted(1), known: map[string]poolSettings{}}
}

func (c *poolCache) get(ctx context.Context, a *account, pool string) (*pb.PoolConfig, error) {
	if err := c.lock.Acquire(ctx, 1); err != nil {
		return nil, context.Cause(ctx)
	}
	defer c.lock.Release(1)
	if s, ok := c.known[pool]; ok && time.Since(s.readAt) < poolCacheTTL {
		return s.PoolConfig, nil
	}
	p, err := a.client.Admin().GetPool(ctx, &pb.GetPoolRequest{Name: pool})
	if err != nil {
		return nil, err
	}
	a.gateway.leaseTimes.recordPool(p)
	c.known[pool] = poolSettings{p.Config, time.Now()}
	return p.Config, nil
}
