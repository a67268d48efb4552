package model

import (
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

func (m *Model) applyAdmin(c *pb.Command) fsm.Result {
	switch op := c.GetOp().(type) {
	case *pb.Command_RegisterWorker:
		return m.registerWorker(op.RegisterWorker)
	case *pb.Command_ForgetWorker:
		return m.forgetWorker(op.ForgetWorker)
	case *pb.Command_CreatePool:
		return m.createPool(op.CreatePool)
	case *pb.Command_UpdatePool:
		return m.updatePool(op.UpdatePool)
	case *pb.Command_DeletePool:
		return m.deletePool(op.DeletePool)
	case *pb.Command_AddClient:
		return m.addClient(op.AddClient)
	case *pb.Command_RemoveClient:
		return m.removeClient(op.RemoveClient)
	case *pb.Command_SetClientRate:
		return m.setRate(op.SetClientRate)
	case *pb.Command_CreateCapability:
		return m.createCapability(op.CreateCapability)
	case *pb.Command_RevokeCapability:
		return m.revokeCapability(op.RevokeCapability)
	case *pb.Command_AddLogin:
		return m.addLogin(op.AddLogin)
	case *pb.Command_SetIssuer:
		return m.setIssuer(op.SetIssuer)
	case *pb.Command_SetExpiry:
		return m.setExpiry(op.SetExpiry)
	case *pb.Command_NoteUsed:
		return m.noteUsed(op.NoteUsed)
	case *pb.Command_PauseWorkers:
		return m.pauseWorkers(op.PauseWorkers)
	case *pb.Command_FreePermit:
		return m.freeConcurrencyKey(op.FreePermit)
	case *pb.Command_SetClientLimit:
		return m.setLimit(op.SetClientLimit)
	case *pb.Command_SetAllowance:
		return m.setAllowance(op.SetAllowance)
	case *pb.Command_SetCacheGroup:
		return m.setCacheGroup(op.SetCacheGroup)
	case *pb.Command_ShareJobs:
		return m.shareJobs(op.ShareJobs)
	case *pb.Command_ForgetHints:
		return m.forgetHints(op.ForgetHints)
	case *pb.Command_PausePool:
		return m.pausePool(op.PausePool)
	case *pb.Command_RecordChange:
		if op.RecordChange.GetAction() == "" {
			return refuse(fsm.Invalid)
		}
		return fsm.Result{}
	case *pb.Command_Tell:
		return m.emitHappenings(op.Tell)
	}
	panic(fmt.Sprintf("model: unknown command %T", c.GetOp()))
}

func (m *Model) registerWorker(c *pb.RegisterWorker) fsm.Result {
	w := &fsm.Worker{
		Pool:       c.GetPool(),
		Name:       c.GetName(),
		Key:        fsm.Digest(c.GetKeySha256()),
		Slots:      max(c.GetSlots(), 1),
		Version:    c.GetVersion(),
		FirstSeen:  m.now,
		Capability: c.GetCapability(),
		ExtraSlots: c.GetExtraSlots(),
		Resources:  fsm.ResourcesOf(c.GetResources()),
	}
	for _, l := range c.GetLabels() {
		w.Labels = append(w.Labels, fsm.Label{Name: l.GetName(), Value: l.GetValue()})
	}
	if _, ok := m.livePool(w.Pool); !ok {
		return refuse(fsm.NotFound)
	}
	id := [2]string{w.Pool, w.Name}
	if old := m.workers[id]; old != nil && old.Key == w.Key {
		w.FirstSeen = old.FirstSeen
		w.Pause = old.Pause
		w.Begun = old.Begun
		hasSameSize := w.Slots == old.Slots && w.ExtraSlots == old.ExtraSlots && w.Resources == old.Resources
		if hasSameSize && w.Capability == old.Capability && slices.Equal(w.Labels, old.Labels) {
			return fsm.Result{Worker: w.Name, Repeat: true}
		}
	} else if old != nil {
		if !c.GetReplace() || len(m.jobsRunningOn(old)) > 0 {
			return refuse(fsm.Conflict)
		}
		w.Pause = old.Pause
		m.dropHints(w.Pool, w.Name)
	}
	m.workers[id] = w
	m.emitEvent(fsm.Event{Kind: fsm.WorkerRegistered, Pool: w.Pool, Worker: w.Name})
	return fsm.Result{Worker: w.Name}
}

func (m *Model) dropHints(pool, worker string) {
	maps.DeleteFunc(m.hints, func(pair [3]string, _ hintUse) bool { return pair[0] == pool && pair[2] == worker })
}

func (m *Model) forgetWorker(c *pb.ForgetWorker) fsm.Result {
	w := m.workers[[2]string{c.GetPool(), c.GetName()}]
	switch {
	case w == nil:
		return refuse(fsm.NotFound)
	case len(m.jobsRunningOn(w)) > 0:
		return refuse(fsm.Refused)
	}
	m.dropWorker(w)
	return fsm.Result{Worker: w.Name}
}

func (m *Model) dropWorker(w *fsm.Worker) {
	delete(m.workers, [2]string{w.Pool, w.Name})
	m.dropHints(w.Pool, w.Name)
	m.emitEvent(fsm.Event{Kind: fsm.WorkerForgotten, Pool: w.Pool, Worker: w.Name})
}

func (m *Model) configAtLevel(c *pb.PoolConfig) *pb.PoolConfig {
	if c == nil {
		return c
	}
	c = proto.CloneOf(c)
	if m.level < fsm.ShareRuleLevel {
		c.Shares = pb.ShareRule_SHARE_RULE_UNSPECIFIED
	}
	if m.level < fsm.HoldBackLevel {
		c.HoldBack = pb.Switch_SWITCH_UNSPECIFIED
	}
	if m.level < fsm.MemoryLevel {
		c.ReserveMemory = pb.Switch_SWITCH_UNSPECIFIED
	}
	return c
}

func (m *Model) createPool(c *pb.CreatePool) fsm.Result {
	if fsm.ValidatePoolConfig(c.GetConfig()) != nil {
		return refuse(fsm.Invalid)
	}
	if _, ok := m.livePool(c.GetName()); ok {
		return refuse(fsm.Conflict)
	}
	m.pools[c.GetName()] = &pool{config: m.configAtLevel(c.GetConfig()), created: m.now}
	m.emitEvent(fsm.Event{Kind: fsm.PoolChanged, Pool: c.GetName()})
	return fsm.Result{}
}

func (m *Model) updatePool(c *pb.UpdatePool) fsm.Result {
	p, ok := m.livePool(c.GetName())
	switch {
	case !ok:
		return refuse(fsm.NotFound)
	case fsm.ValidatePoolConfig(c.GetConfig()) != nil:
		return refuse(fsm.Invalid)
	case proto.Equal(p.config, m.configAtLevel(c.GetConfig())):
		return fsm.Result{Repeat: true}
	case c.Base != nil && !proto.Equal(p.config, c.Base):
		return refuse(fsm.Conflict)
	}
	p.config = m.configAtLevel(c.GetConfig())
	m.emitEvent(fsm.Event{Kind: fsm.PoolChanged, Pool: c.GetName()})
	return fsm.Result{}
}

func (m *Model) deletePool(c *pb.DeletePool) fsm.Result {
	name := c.GetName()
	p, ok := m.livePool(name)
	switch {
	case !ok:
		return refuse(fsm.NotFound)
	case m.countJobs(name, "", queued, backoff, running) > 0:
		return refuse(fsm.Refused)
	}
	for _, w := range m.workersByName() {
		if w.Pool == name {
			m.dropWorker(w)
		}
	}
	for _, cp := range m.caps {
		if cp.Kind == pb.CapabilityKind_CAPABILITY_WORKER && cp.Pools[0] == name {
			m.markRevoked(cp)
		}
	}
	maps.DeleteFunc(m.urgents, func(share [2]string, _ *urgentTimes) bool { return share[0] == name })
	maps.DeleteFunc(m.next, func(share [2]string, _ int64) bool { return share[0] == name })
	maps.DeleteFunc(m.used, func(share [2]string, _ int64) bool { return share[0] == name })
	maps.DeleteFunc(m.costs, func(key [3]string, _ *averages) bool { return key[0] == name })
	maps.DeleteFunc(m.allowances, func(key [2]string, _ fsm.Allowance) bool { return key[1] == name })
	p.deleted = true
	if m.countJobs(name, "", finished) == 0 {
		delete(m.pools, name)
	}
	m.emitEvent(fsm.Event{Kind: fsm.PoolDeleted, Pool: name})
	return fsm.Result{}
}

func (m *Model) addClient(c *pb.AddClient) fsm.Result {
	rate := c.GetRate()
	if rate == 0 {
		rate = 1
	}
	if _, ok := m.clients[c.GetName()]; ok {
		return refuse(fsm.Conflict)
	}
	m.clients[c.GetName()] = true
	if m.level >= fsm.OwnerLevel {
		m.firstJobs[c.GetName()] = m.lastJob + 1
	}
	m.allowances[[2]string{c.GetName(), ""}] = fsm.Allowance{Rate: rate}
	m.emitEvent(fsm.Event{Kind: fsm.ClientChanged, Client: c.GetName()})
	return fsm.Result{}
}

func (m *Model) removeClient(c *pb.RemoveClient) fsm.Result {
	if _, ok := m.clients[c.GetName()]; !ok {
		return refuse(fsm.NotFound)
	}
	for _, cp := range m.caps {
		if cp.Client == c.GetName() {
			m.markRevoked(cp)
		}
	}
	m.dropSharing(c.GetName())
	delete(m.clients, c.GetName())
	delete(m.cacheGroups, c.GetName())
	delete(m.firstJobs, c.GetName())
	if m.level >= fsm.OwnerLevel {
		maps.DeleteFunc(m.keys, func(id [2]string, _ *requestKey) bool { return id[0] == c.GetName() })
	}
	maps.DeleteFunc(m.allowances, func(key [2]string, _ fsm.Allowance) bool { return key[0] == c.GetName() })
	m.dropShares()
	m.emitEvent(fsm.Event{Kind: fsm.ClientChanged, Client: c.GetName()})
	return fsm.Result{}
}

func (m *Model) setCacheGroup(c *pb.SetCacheGroup) fsm.Result {
	switch {
	case !m.clients[c.GetClient()]:
		return refuse(fsm.NotFound)
	case c.GetGroup() != "" && fsm.ValidateName("cache group", c.GetGroup()) != nil:
		return refuse(fsm.Invalid)
	case m.cacheGroups[c.GetClient()] == c.GetGroup():
		return fsm.Result{Repeat: true}
	}
	m.cacheGroups[c.GetClient()] = c.GetGroup()
	m.emitEvent(fsm.Event{Kind: fsm.ClientChanged, Client: c.GetClient()})
	return fsm.Result{}
}

func (m *Model) setRate(c *pb.SetClientRate) fsm.Result {
	if m.clients[c.GetName()] && c.GetRate() == 0 {
		return refuse(fsm.Invalid)
	}
	return m.changeAllowance(c.GetName(), "", func(a *fsm.Allowance) { a.Rate = c.GetRate() })
}

func (m *Model) createCapability(c *pb.CreateCapability) fsm.Result {
	v := c.GetCapability()
	cp := &fsm.Capability{Kind: v.GetKind(), Client: v.GetClient(), Token: fsm.Digest(c.GetTokenSha256()), Created: m.now}
	cp.Pools = slices.Compact(slices.Sorted(slices.Values(v.GetPools())))
	cp.Trust = v.GetTrust()
	if !isWellFormed(cp, c.GetFirstAdmin()) || !m.setLifetime(cp, c.GetValidForMs()) {
		return refuse(fsm.Invalid)
	}
	for _, old := range m.caps {
		if old.Token != cp.Token {
			continue
		}
		hasSameRights := old.Kind == cp.Kind && old.Client == cp.Client && slices.Equal(old.Pools, cp.Pools)
		if old.Revoked == 0 && hasSameRights && proto.Equal(old.Trust, cp.Trust) && (old.Expires == 0) == (cp.Expires == 0) {
			return fsm.Result{ID: old.ID, Repeat: true}
		}
		return refuse(fsm.Conflict)
	}
	if c.GetFirstAdmin() && m.adminMade {
		return refuse(fsm.Refused)
	}
	if _, ok := m.clients[cp.Client]; cp.Client != "" && !ok {
		return refuse(fsm.NotFound)
	}
	for _, name := range cp.Pools {
		if _, ok := m.livePool(name); !ok {
			return refuse(fsm.NotFound)
		}
	}
	if cp.Trust != nil {
		if kind := m.admitRule(cp.Trust, c); kind != "" {
			return refuse(kind)
		}
	}
	m.caps = append(m.caps, cp)
	cp.ID = fmt.Sprintf("cap-%d", len(m.caps))
	m.adminMade = m.adminMade || cp.Kind == pb.CapabilityKind_CAPABILITY_ADMIN
	m.emitEvent(fsm.Event{Kind: fsm.CapabilityCreated, Capability: cp.ID, Client: cp.Client})
	return fsm.Result{ID: cp.ID}
}

func isWellFormed(c *fsm.Capability, first bool) bool {
	if c.Trust != nil && (len(c.Pools) == 0 || len(c.Trust.Owners) == 0) {
		return false
	}
	switch c.Kind {
	case pb.CapabilityKind_CAPABILITY_ADMIN:
		return len(c.Pools) == 0
	case pb.CapabilityKind_CAPABILITY_WORKER:
		return len(c.Pools) == 1 && !first
	case pb.CapabilityKind_CAPABILITY_SUBMIT, pb.CapabilityKind_CAPABILITY_OPERATOR, pb.CapabilityKind_CAPABILITY_READ:
		return !first
	}
	return false
}

func (m *Model) revokeCapability(c *pb.RevokeCapability) fsm.Result {
	admins := 0
	var found *fsm.Capability
	for _, cp := range m.caps {
		if cp.ID == c.GetId() {
			found = cp
		}
		if cp.Kind == pb.CapabilityKind_CAPABILITY_ADMIN && cp.Revoked == 0 {
			admins++
		}
	}
	switch {
	case found == nil:
		return refuse(fsm.NotFound)
	case found.Revoked != 0:
		return fsm.Result{ID: found.ID, Repeat: true}
	case found.Kind == pb.CapabilityKind_CAPABILITY_ADMIN && admins == 1:
		return refuse(fsm.Refused)
	}
	m.markRevoked(found)
	return fsm.Result{ID: found.ID}
}

func (m *Model) markRevoked(c *fsm.Capability) {
	if c.Revoked == 0 {
		c.Revoked = m.now
		m.dropUnusedIssuers()
		m.emitEvent(fsm.Event{Kind: fsm.CapabilityRevoked, Capability: c.ID, Client: c.Client})
	}
}

func (m *Model) emitHappenings(c *pb.Tell) fsm.Result {
	kinds := map[pb.HappeningKind]fsm.EventKind{
		pb.HappeningKind_HAPPENING_LEADER_CHANGED:      fsm.LeaderChanged,
		pb.HappeningKind_HAPPENING_WORKER_CONNECTED:    fsm.WorkerConnected,
		pb.HappeningKind_HAPPENING_WORKER_DISCONNECTED: fsm.WorkerDisconnected,
	}
	for _, h := range c.GetHappenings() {
		if kind, ok := kinds[h.GetKind()]; ok {
			m.emitEvent(fsm.Event{Kind: kind, Pool: h.GetPool(), Worker: h.GetWorker()})
		}
	}
	return fsm.Result{}
}
