package fsm

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/proto/pb"
)

// Limits returns the pool's configuration with all defaults filled in. The caller must not change
// it. TimeLimitMs, LogLimitBytes and WaitLimitMs are also the most that a job may ask for, but only
// if the operator has set them in Config.
func (p *Pool) Limits() *pb.PoolConfig {
	if p.limits == nil { // the Pool was built by hand, and is not part of a State
		return withDefaults(p.Config)
	}
	return p.limits
}

func (p *Pool) setConfig(c *pb.PoolConfig) {
	p.Config = c
	p.limits = withDefaults(c)
}

func orDefault[N uint32 | int64](value, otherwise N) N {
	if value == 0 {
		return otherwise
	}
	return value
}

// createPool creates a pool. If a deleted pool of that name still has finished jobs, the new pool
// takes them over.
func (s *State) createPool(c *pb.CreatePool) Result {
	if err := ValidateName("pool", c.GetName()); err != nil {
		return refuse(Invalid, "create pool: %v", err)
	}
	config := s.configAtLevel(c.GetConfig())
	if err := ValidatePoolConfig(config); err != nil {
		return refuse(Invalid, "create pool %s: %v", c.GetName(), err)
	}
	p := Pool{Name: c.GetName()}
	if old, ok := s.pools.get(p.Name); ok {
		if !old.deleted {
			return refuse(Conflict, "pool %s already exists; change it with weir pool set", old.Name)
		}
		p = *old
		p.deleted = false
		p.Pause = nil
		p.hour = nil
	} else if s.pools.len() >= MaxPools {
		return refuse(Full, "the cluster has reached its limit of %d pools; delete unused ones with weir pool delete", s.pools.len())
	}
	p.setConfig(config)
	p.Created = s.now
	s.setPool(&p)
	return Result{}
}

func (s *State) updatePool(c *pb.UpdatePool) Result {
	old, ok := s.Pool(c.GetName())
	if !ok {
		return Result{Refusal: noPool(c.GetName())}
	}
	config := s.configAtLevel(c.GetConfig())
	if err := ValidatePoolConfig(config); err != nil {
		return refuse(Invalid, "update pool %s: %v", old.Name, err)
	}
	if proto.Equal(config, old.Config) {
		return Result{Repeat: true}
	}
	if base := c.GetBase(); base != nil && !proto.Equal(configOf(base), old.Config) {
		return refuse(Conflict, "update pool %s: someone else changed it in the meantime; check it (weir pool show) and try again", old.Name)
	}
	p := *old
	p.setConfig(config)
	s.setPool(&p)
	return Result{}
}

func (s *State) setPool(p *Pool) {
	s.pools.set(p.Name, p)
	s.updatePoolBundles(p.Name)
	s.emitEvent(Event{Kind: PoolChanged, Pool: p.Name})
}

// deletePool deletes a pool without waiting or running jobs. It removes the pool's workers,
// cache hints, shares and worker capabilities. Finished jobs remain readable until Trim removes
// them, after ten minutes at the earliest.
func (s *State) deletePool(c *pb.DeletePool) Result {
	p, ok := s.Pool(c.GetName())
	if !ok {
		return Result{Refusal: noPool(c.GetName())}
	}
	if waiting := p.Queued + p.Backoff; waiting+p.Running > 0 {
		return refuse(Refused, "pool %s has %d jobs waiting and %d running; "+
			"cancel them or let them finish, then delete the pool", p.Name, waiting, p.Running)
	}
	for _, w := range slices.Collect(s.Workers(p.Name)) {
		s.dropWorker(w)
	}
	for _, h := range slices.Collect(s.Shares(p.Name)) {
		s.shares.del(h)
	}
	for _, cp := range slices.Collect(s.caps.all()) {
		if cp.Kind == pb.CapabilityKind_CAPABILITY_WORKER && cp.Revoked == 0 && cp.Pools[0] == p.Name {
			s.markRevoked(cp)
		}
	}
	s.dropCosts(p.Name)
	s.dropAllowances(p.Name)
	s.dropPoolFiles(p.Name)
	left, _ := s.pools.get(p.Name)
	gone := *left
	gone.deleted = true
	s.pools.set(gone.Name, &gone)
	s.dropPoolIfEmpty(&gone)
	s.emitEvent(Event{Kind: PoolDeleted, Pool: p.Name})
	return Result{}
}

// dropPoolIfEmpty removes a deleted pool once its last finished job is gone.
func (s *State) dropPoolIfEmpty(p *Pool) {
	if p.deleted && p.Settled == 0 {
		s.pools.del(p.Name)
	}
}

func noPool(name string) *Refusal {
	return refusal(NotFound, "there is no pool %s; list the pools with weir pool list", quote(name))
}
