package fsmtest

import (
	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

func (g *Generator) registerWorker(*fsm.State) *pb.Command {
	var labels []*pb.Label
	if g.oneIn(2) {
		labels = g.randomLabels()
	}
	c := RegisterWorker(g.poolName(), g.workerName(), uint32(g.r.IntN(5)), labels...)
	op := c.GetRegisterWorker()
	if g.oneIn(6) {
		op.KeySha256 = Sum(g.randomName("key", 2))
	}
	op.Replace = g.oneIn(3)
	op.ExtraSlots = uint32(g.r.IntN(3))
	if !g.oneIn(3) {
		op.Resources = &pb.WorkerResources{MemoryBytes: int64(4+g.r.IntN(3)) << 30, StepLimits: &pb.Limits{Pids: int64(g.r.IntN(2))}}
	}
	if g.oneIn(3) {
		op.Capability = g.randomName("cap-", 3)
	}
	return c
}

func (g *Generator) forgetWorker(*fsm.State) *pb.Command {
	return &pb.Command{Op: &pb.Command_ForgetWorker{ForgetWorker: &pb.ForgetWorker{Pool: g.poolName(), Name: g.workerName()}}}
}

func (g *Generator) randomPoolConfig() *pb.PoolConfig {
	recipient := ""
	if g.oneIn(3) {
		recipient = g.randomName("age1", 3)
	}
	return &pb.PoolConfig{
		Recipient: recipient,
		Attempts:  uint32(g.r.IntN(4)), BackoffMs: int64(g.r.IntN(3000)), MaxBackoffMs: int64(g.r.IntN(4000)),
		MaxQueued: int64(g.r.IntN(40)), MaxQueuedPerClient: int64(g.r.IntN(20)), KeepJobs: int64(g.r.IntN(10)),
		KeepForMs: int64(g.r.IntN(3600 * 1000)), CachedCostMs: int64(g.r.IntN(20_000)), UncachedCostMs: int64(g.r.IntN(1_000_000)) - 1000,
		Learn: pb.Switch(g.r.IntN(3)), Steal: pb.Switch(g.r.IntN(3)), Shares: pb.ShareRule(g.r.IntN(3)),
		ReserveMemory: pb.Switch(g.r.IntN(3)), HoldBack: pb.Switch(g.r.IntN(3)),
		WaitLimitMs: int64(g.r.IntN(2) * g.r.IntN(60_000)), MaxUrgentPerHour: int64(g.r.IntN(6)),
		MaxUrgentPerHourTotal: int64(g.r.IntN(2) * g.r.IntN(9)),
		MaxRunning:            int64(g.r.IntN(3) / 2 * g.r.IntN(8)),
		MaxRunningPerClient:   int64(g.r.IntN(3) / 2 * g.r.IntN(4)),
		WideAfterMs:           int64(g.r.IntN(2)),
	}
}

func (g *Generator) createPool(*fsm.State) *pb.Command {
	return CreatePool(g.poolName(), g.randomPoolConfig())
}

func (g *Generator) updatePool(s *fsm.State) *pb.Command {
	update := &pb.UpdatePool{Name: g.poolName(), Config: g.randomPoolConfig()}
	switch p, ok := s.Pool(update.Name); {
	case ok && g.oneIn(3):
		update.Base = p.Config
	case g.oneIn(6):
		update.Base = g.randomPoolConfig()
	}
	return &pb.Command{Op: &pb.Command_UpdatePool{UpdatePool: update}}
}

// deletePool prefers an idle pool, since deletions would rarely succeed otherwise.
func (g *Generator) deletePool(s *fsm.State) *pb.Command {
	name := g.poolName()
	for p := range s.Pools() {
		if p.Queued+p.Backoff+p.Running == 0 {
			name = p.Name
		}
	}
	return &pb.Command{Op: &pb.Command_DeletePool{DeletePool: &pb.DeletePool{Name: name}}}
}

func (g *Generator) addClient(*fsm.State) *pb.Command {
	return AddClient(g.clientName(), float64(g.r.IntN(5))/2)
}

func (g *Generator) removeClient(*fsm.State) *pb.Command {
	return &pb.Command{Op: &pb.Command_RemoveClient{RemoveClient: &pb.RemoveClient{Name: g.clientName()}}}
}

func (g *Generator) setClientRate(*fsm.State) *pb.Command {
	return &pb.Command{Op: &pb.Command_SetClientRate{SetClientRate: &pb.SetClientRate{
		Name: g.clientName(), Rate: float64(g.r.IntN(8)) / 3,
	}}}
}

func (g *Generator) setClientLimit(*fsm.State) *pb.Command {
	return &pb.Command{
		Op: &pb.Command_SetClientLimit{SetClientLimit: &pb.SetClientLimit{Name: g.clientName(), MaxRunning: int64(g.r.IntN(5)) - 1}},
	}
}

func (g *Generator) setAllowance(*fsm.State) *pb.Command {
	c := &pb.SetAllowance{Client: g.clientName()}
	if g.oneIn(2) {
		c.Pool = g.poolName()
	}
	if g.oneIn(2) {
		rate := float64(g.r.IntN(8)) / 3
		c.Rate = &rate
	}
	for _, limit := range []**int64{&c.MaxQueued, &c.MaxRunning, &c.MaxUrgentPerHour} {
		if maximum := int64(g.r.IntN(12)) - 1; g.oneIn(3) {
			*limit = &maximum
		}
	}
	return &pb.Command{MinLevel: fsm.AllowanceLevel, Op: &pb.Command_SetAllowance{SetAllowance: c}}
}

func (g *Generator) setCacheGroup(*fsm.State) *pb.Command {
	c := &pb.SetCacheGroup{Client: g.clientName()}
	if g.oneIn(2) {
		c.Group = g.randomName("group", 2)
	} else if g.oneIn(6) {
		c.Group = "no name"
	}
	return &pb.Command{MinLevel: fsm.CacheGroupLevel, Op: &pb.Command_SetCacheGroup{SetCacheGroup: c}}
}

// shareJobs sometimes names no viewer, the owner itself, or an unknown access.
func (g *Generator) shareJobs(*fsm.State) *pb.Command {
	c := &pb.ShareJobs{Client: g.clientName(), Access: pb.JobAccess(g.r.IntN(10) / 3)}
	for range []int{0, 1, 1, 1, 1, 2}[g.r.IntN(6)] {
		c.Viewers = append(c.Viewers, g.clientName())
	}
	return &pb.Command{MinLevel: fsm.SharedJobsLevel, Op: &pb.Command_ShareJobs{ShareJobs: c}}
}

// forgetHints names hints of a worker, usually with their latest lease.
func (g *Generator) forgetHints(s *fsm.State) *pb.Command {
	c := &pb.ForgetHints{Pool: g.poolName(), Worker: g.workerName()}
	for range 1 + g.r.IntN(3) {
		hint := g.randomName("hint", 4)
		for h := range s.HintWorkers(c.Pool, hint) {
			if h.Worker == c.Worker {
				c.Hints = append(c.Hints, &pb.PrunedHint{Hint: hint, Lease: uint64(h.Lease) - g.r.Uint64N(6)/5})
			}
		}
	}
	return &pb.Command{MinLevel: fsm.HintLevel, Op: &pb.Command_ForgetHints{ForgetHints: c}}
}

// freeConcurrencyKey usually names a lease that holds a key.
func (g *Generator) freeConcurrencyKey(s *fsm.State) *pb.Command {
	lease, _ := g.pickLease(s)
	for j := range s.AwaitingResults() {
		lease = j.Last().Lease
	}
	for _, a := range s.Holds() {
		lease = a.Lease
		if !g.oneIn(3) {
			break
		}
	}
	return &pb.Command{Op: &pb.Command_FreePermit{FreePermit: &pb.FreePermit{Lease: uint64(lease)}}}
}

func (g *Generator) createCapability(*fsm.State) *pb.Command {
	c := &pb.Capability{Kind: pb.CapabilityKind(g.r.IntN(7)), Note: g.randomName("note", 2)}
	if c.Kind == pb.CapabilityKind_CAPABILITY_SUBMIT {
		c.Client = g.clientName()
	}
	for range g.r.IntN(3) {
		c.Pools = append(c.Pools, g.poolName())
	}
	return &pb.Command{Op: &pb.Command_CreateCapability{CreateCapability: &pb.CreateCapability{
		Capability: c, TokenSha256: Sum(g.randomName("token", 200)), FirstAdmin: g.oneIn(4), ValidForMs: g.r.Int64N(5) / 4 * 60_000,
	}}}
}

func (g *Generator) revokeCapability(*fsm.State) *pb.Command {
	return &pb.Command{Op: &pb.Command_RevokeCapability{RevokeCapability: &pb.RevokeCapability{Id: g.randomName("cap-", 40)}}}
}

func (g *Generator) recordChange(*fsm.State) *pb.Command {
	return &pb.Command{
		MinLevel: fsm.AuditLevel, Actor: &pb.Actor{Capability: g.randomName("cap-", 40), From: "host"},
		Op: &pb.Command_RecordChange{RecordChange: &pb.RecordChange{Action: g.randomName("action", 3)[:7*g.r.IntN(2)], Target: g.workerName()}},
	}
}

func (g *Generator) emitHappenings(*fsm.State) *pb.Command {
	t := &pb.Tell{}
	for range g.r.IntN(3) {
		t.Happenings = append(t.Happenings, &pb.Happening{Kind: pb.HappeningKind(g.r.IntN(5)), Pool: g.poolName(), Worker: g.workerName()})
	}
	return &pb.Command{MinLevel: fsm.HappeningsLevel, Op: &pb.Command_Tell{Tell: t}}
}

// noteBegun names both running and other leases.
func (g *Generator) noteBegun(s *fsm.State) *pb.Command {
	c := &pb.NoteBegun{}
	for range g.r.IntN(4) {
		id, _ := g.pickLease(s)
		c.Leases = append(c.Leases, uint64(id))
	}
	return &pb.Command{MinLevel: fsm.BegunLevel, Op: &pb.Command_NoteBegun{NoteBegun: c}}
}

// changeEpochOrLevel bumps the epoch or sets the feature level.
func (g *Generator) changeEpochOrLevel(s *fsm.State) *pb.Command {
	if g.oneIn(2) {
		c := &pb.BumpEpoch{}
		if g.oneIn(2) { // pick a lease number that was granted, was lost, or is impossibly high
			c.Above = (s.Epoch()+uint64(g.r.IntN(3)))<<44 | uint64(g.r.IntN(300))
			if g.oneIn(4) {
				c.Above = 1<<64 - 1
			}
		}
		return &pb.Command{Op: &pb.Command_BumpEpoch{BumpEpoch: c}}
	}
	return &pb.Command{Op: &pb.Command_SetFeatureLevel{SetFeatureLevel: &pb.SetFeatureLevel{Level: fsm.FeatureLevel - uint32(g.r.IntN(6)/4)}}}
}

// pauseWorkers resumes more often than it pauses, since few jobs would run otherwise.
func (g *Generator) pauseWorkers(*fsm.State) *pb.Command {
	c := &pb.PauseWorkers{Pool: g.poolName(), Resume: !g.oneIn(3), Reason: g.randomName("why", 2)}
	for range g.r.IntN(3) {
		c.Names = append(c.Names, g.workerName())
	}
	return &pb.Command{Op: &pb.Command_PauseWorkers{PauseWorkers: c}}
}

func (g *Generator) pausePool(*fsm.State) *pb.Command {
	return &pb.Command{
		Op: &pb.Command_PausePool{PausePool: &pb.PausePool{Name: g.poolName(), Resume: !g.oneIn(5), Reason: g.randomName("why", 2)}},
	}
}

// noteBackup names a recent backup, sometimes with an invalid interval.
func (g *Generator) noteBackup(s *fsm.State) *pb.Command {
	return NoteBackup(s.Now()-g.r.Int64N(60_000), int64(g.r.IntN(8)-1)*60_000)
}

// stageSnapshot sends parts of files that are not snapshots, often out of sequence.
func (g *Generator) stageSnapshot(*fsm.State) *pb.Command {
	return &pb.Command{MinLevel: fsm.BackupLevel, Op: &pb.Command_StageSnapshot{StageSnapshot: &pb.StageSnapshot{
		Upload: uint64(g.r.IntN(9)+1) / 4, Part: uint64(g.r.IntN(3)), Data: []byte(g.randomName("no snapshot ", 9)),
	}}}
}

// restoreSnapshot returns a command that is always refused, because the generator never stages a
// valid snapshot.
func (g *Generator) restoreSnapshot(*fsm.State) *pb.Command {
	return &pb.Command{MinLevel: fsm.BackupLevel, Op: &pb.Command_RestoreSnapshot{RestoreSnapshot: &pb.RestoreSnapshot{
		Upload: uint64(1 + g.r.IntN(2)), Parts: uint64(1 + g.r.IntN(2)),
	}}}
}
