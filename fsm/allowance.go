package fsm

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/weirbuild/weir/proto/pb"
)

// Allowance is what a client may use in a pool. If a limit is 0, the pool's limit applies.
type Allowance struct {
	Rate             float64 // jobs that the client should be able to run at once
	MaxQueued        int
	MaxRunning       int
	MaxUrgentPerHour int64
}

// PoolAllowance is a client's allowance in one pool. If a field is 0, the value from the client's
// general allowance applies.
type PoolAllowance struct {
	Pool string
	Allowance
}

// In returns the client's allowance in a pool: the general allowance, overridden by any values that
// are set for that pool.
func (c *Client) In(pool string) Allowance {
	a := c.Allowance
	if i, ok := c.poolIndex(pool); ok {
		own := c.Pools[i].Allowance
		a.Rate = cmp.Or(own.Rate, a.Rate)
		a.MaxQueued = cmp.Or(own.MaxQueued, a.MaxQueued)
		a.MaxRunning = cmp.Or(own.MaxRunning, a.MaxRunning)
		a.MaxUrgentPerHour = cmp.Or(own.MaxUrgentPerHour, a.MaxUrgentPerHour)
	}
	return a
}

func (c *Client) poolIndex(pool string) (int, bool) {
	return slices.BinarySearchFunc(c.Pools, pool, func(p PoolAllowance, name string) int { return cmp.Compare(p.Pool, name) })
}

// withPoolAllowance returns the client's per-pool allowances with p added or replaced. An empty
// allowance is removed, because the general one then applies.
func (c *Client) withPoolAllowance(p PoolAllowance) []PoolAllowance {
	pools := slices.Clone(c.Pools)
	i, had := c.poolIndex(p.Pool)
	switch kept := p.Allowance != (Allowance{}); {
	case had && kept:
		pools[i] = p
	case had:
		pools = slices.Delete(pools, i, i+1)
	case kept:
		pools = slices.Insert(pools, i, p)
	}
	return pools
}

// limitsIn is like In, but uses the pool's limits where the client has none.
func (c *Client) limitsIn(p *Pool) Allowance {
	a := c.In(p.Name)
	l := p.Limits()
	a.MaxQueued = cmp.Or(a.MaxQueued, int(l.MaxQueuedPerClient))
	a.MaxRunning = cmp.Or(a.MaxRunning, int(l.MaxRunningPerClient))
	a.MaxUrgentPerHour = cmp.Or(a.MaxUrgentPerHour, l.MaxUrgentPerHour)
	return a
}

// setAllowance changes a client's rate and limits, in general or for one pool. Waiting jobs keep
// their places in the queue, but a new limit on running jobs applies to them too.
func (s *State) setAllowance(c *pb.SetAllowance) Result {
	old, ok := s.Client(c.GetClient())
	if !ok {
		return Result{Refusal: noClient(c.GetClient())}
	}
	next := *old
	if c.GetPool() == "" {
		next.Allowance = next.withChanges(c)
	} else {
		p, ok := s.Pool(c.GetPool())
		if !ok {
			return Result{Refusal: noPool(c.GetPool())}
		}
		own := PoolAllowance{Pool: p.Name}
		if i, had := old.poolIndex(p.Name); had {
			own = old.Pools[i]
		}
		own.Allowance = own.withChanges(c)
		next.Pools = old.withPoolAllowance(own)
	}
	if err := next.validateAllowances(); err != nil {
		return refuse(Invalid, "set allowance of client %s: %v", old.Name, err)
	}
	if next.Allowance == old.Allowance && slices.Equal(next.Pools, old.Pools) {
		return Result{Repeat: true}
	}
	s.setClient(&next)
	return Result{}
}

// withChanges returns the allowance with the values that a command sets.
func (a Allowance) withChanges(c *pb.SetAllowance) Allowance {
	if c.Rate != nil {
		a.Rate = c.GetRate()
	}
	if c.MaxQueued != nil {
		a.MaxQueued = int(c.GetMaxQueued())
	}
	if c.MaxRunning != nil {
		a.MaxRunning = int(c.GetMaxRunning())
	}
	if c.MaxUrgentPerHour != nil {
		a.MaxUrgentPerHour = c.GetMaxUrgentPerHour()
	}
	return a
}

// validateAllowances checks the client's allowances.
func (c *Client) validateAllowances() error {
	if err := ValidateRate(c.Rate); err != nil {
		return err
	}
	if err := c.Allowance.validateLimits(); err != nil {
		return err
	}
	for i, p := range c.Pools {
		if (i > 0 && c.Pools[i-1].Pool >= p.Pool) || p.Allowance == (Allowance{}) {
			return fmt.Errorf("pool %s is repeated, out of order or has no settings of its own", quote(p.Pool))
		}
		if p.Rate != 0 {
			if err := ValidateRate(p.Rate); err != nil {
				return fmt.Errorf("pool %s: %w", p.Pool, err)
			}
		}
		if err := p.validateLimits(); err != nil {
			return fmt.Errorf("pool %s: %w", p.Pool, err)
		}
	}
	return nil
}

func (a Allowance) validateLimits() error {
	for _, l := range []struct {
		what  string
		limit int64
	}{{"queued", int64(a.MaxQueued)}, {"running", int64(a.MaxRunning)}, {"urgent", a.MaxUrgentPerHour}} {
		if l.limit < 0 || l.limit > MaxQueued {
			return fmt.Errorf("limit of %d %s jobs is out of range: 0 (the pool's limit) to %d", l.limit, l.what, MaxQueued)
		}
	}
	return nil
}

// dropAllowances removes a deleted pool's allowances, so that they do not apply to a later pool
// with the same name.
func (s *State) dropAllowances(pool string) {
	for _, c := range slices.Collect(s.clients.values()) {
		if _, had := c.poolIndex(pool); had {
			next := *c
			next.Pools = c.withPoolAllowance(PoolAllowance{Pool: pool})
			s.clients.set(next.Name, &next)
		}
	}
}

func allowancesPB(pools []PoolAllowance) []*pb.ClientInPool {
	var out []*pb.ClientInPool
	for _, p := range pools {
		out = append(out, &pb.ClientInPool{
			Pool: p.Pool, Rate: p.Rate, MaxQueued: int64(p.MaxQueued), MaxRunning: int64(p.MaxRunning), MaxUrgentPerHour: p.MaxUrgentPerHour,
		})
	}
	return out
}

func allowancesOf(pools []*pb.ClientInPool) []PoolAllowance {
	var out []PoolAllowance
	for _, p := range pools {
		out = append(out, PoolAllowance{p.GetPool(), Allowance{
			Rate: p.GetRate(), MaxQueued: int(p.GetMaxQueued()), MaxRunning: int(p.GetMaxRunning()), MaxUrgentPerHour: p.GetMaxUrgentPerHour(),
		}})
	}
	return out
}
