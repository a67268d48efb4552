package model

import (
	"cmp"
	"fmt"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// allowanceIn returns a client's allowance in a pool, falling back to its general allowance.
func (m *Model) allowanceIn(client, pool string) fsm.Allowance {
	all := m.allowances[[2]string{client, ""}]
	own := m.allowances[[2]string{client, pool}]
	return fsm.Allowance{
		Rate:             cmp.Or(own.Rate, all.Rate),
		MaxQueued:        cmp.Or(own.MaxQueued, all.MaxQueued),
		MaxRunning:       cmp.Or(own.MaxRunning, all.MaxRunning),
		MaxUrgentPerHour: cmp.Or(own.MaxUrgentPerHour, all.MaxUrgentPerHour),
	}
}

// limitsFor returns a pool's limits, overridden by the client's allowance.
func (m *Model) limitsFor(client, pool string) *pb.PoolConfig {
	limits := m.poolLimits(pool)
	own := m.allowanceIn(client, pool)
	if own.MaxQueued > 0 {
		limits.MaxQueuedPerClient = int64(own.MaxQueued)
	}
	if own.MaxUrgentPerHour > 0 {
		limits.MaxUrgentPerHour = own.MaxUrgentPerHour
	}
	return limits
}

func (m *Model) setLimit(c *pb.SetClientLimit) fsm.Result {
	return m.changeAllowance(c.GetName(), "", func(a *fsm.Allowance) { a.MaxRunning = int(c.GetMaxRunning()) })
}

func (m *Model) setAllowance(c *pb.SetAllowance) fsm.Result {
	return m.changeAllowance(c.GetClient(), c.GetPool(), func(a *fsm.Allowance) {
		if c.Rate != nil {
			a.Rate = *c.Rate
		}
		if c.MaxQueued != nil {
			a.MaxQueued = int(*c.MaxQueued)
		}
		if c.MaxRunning != nil {
			a.MaxRunning = int(*c.MaxRunning)
		}
		if c.MaxUrgentPerHour != nil {
			a.MaxUrgentPerHour = *c.MaxUrgentPerHour
		}
	})
}

func (m *Model) changeAllowance(client, pool string, change func(*fsm.Allowance)) fsm.Result {
	if !m.clients[client] {
		return refuse(fsm.NotFound)
	}
	if _, ok := m.livePool(pool); pool != "" && !ok {
		return refuse(fsm.NotFound)
	}
	key := [2]string{client, pool}
	next := m.allowances[key]
	change(&next)
	switch {
	case next.Rate < 0, next.Rate == 0 && pool == "", next.MaxQueued < 0, next.MaxRunning < 0, next.MaxUrgentPerHour < 0:
		return refuse(fsm.Invalid)
	case next == m.allowances[key]:
		return fsm.Result{Repeat: true}
	}
	m.allowances[key] = next
	m.emitEvent(fsm.Event{Kind: fsm.ClientChanged, Client: client})
	return fsm.Result{}
}

func (m *Model) forgetHints(c *pb.ForgetHints) fsm.Result {
	if m.workers[[2]string{c.GetPool(), c.GetWorker()}] == nil {
		return refuse(fsm.NotFound)
	}
	before := len(m.hints)
	for _, p := range c.GetHints() {
		pair := [3]string{c.GetPool(), p.GetHint(), c.GetWorker()}
		if uint64(m.hints[pair].lease) <= p.GetLease() {
			delete(m.hints, pair)
		}
	}
	if len(m.hints) == before {
		return fsm.Result{Worker: c.GetWorker(), Repeat: true}
	}
	m.emitEvent(fsm.Event{
		Kind:    fsm.HintsForgotten,
		Pool:    c.GetPool(),
		Worker:  c.GetWorker(),
		Message: fmt.Sprintf("cache hints: %d", before-len(m.hints)),
	})
	return fsm.Result{Worker: c.GetWorker()}
}
