package fsmtest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// Generator produces an endless sequence of random commands. They use only a few names, so that
// they interact. Most are commands that a leader might propose in the given state; some are late,
// repeated or invalid.
type Generator struct {
	r        *rand.Rand
	now      int64
	epoch    uint64 // the state's time epoch at the previous call of Next
	total    int
	commands []weightedCommand
}

type weightedCommand struct {
	weight int
	make   func(*fsm.State) *pb.Command
}

// NewGenerator returns a generator with the given seed.
func NewGenerator(seed uint64) *Generator {
	g := &Generator{r: rand.New(rand.NewPCG(seed, 1)), now: 1_000_000_000}
	g.commands = []weightedCommand{
		{24, g.submitJob},
		{30, g.grantLease},
		{18, g.finishAttempt},
		{6, g.expireLease},
		{8, g.continueArtifactWait},
		{6, g.cancelJob},
		{8, g.completeLog},
		{3, g.moveLog},
		{2, g.expireLog},
		{6, g.trimJobs},
		{6, func(*fsm.State) *pb.Command { return Tick() }},
		{6, g.registerWorker},
		{2, g.forgetWorker},
		{4, g.createPool},
		{3, g.updatePool},
		{1, g.deletePool},
		{3, g.addClient},
		{1, g.removeClient},
		{2, g.setClientRate},
		{3, g.createCapability},
		{2, g.revokeCapability},
		{2, g.changeEpochOrLevel},
		{4, g.pauseWorkers},
		{2, g.pausePool},
		{3, g.freeConcurrencyKey},
		{1, g.setClientLimit},
		{2, g.setAllowance},
		{1, g.setCacheGroup},
		{3, g.forgetHints},
		{4, g.noteBegun},
		{1, g.recordChange},
		{2, g.emitHappenings},
		{1, g.setTime},
		{3, g.shareJobs},
		{1, g.setWebURL},
		{1, g.setAutopilot},
		{2, g.noteBackup},
		{3, g.stageSnapshot},
		{1, g.restoreSnapshot},
		{1, g.setFilesBudget},
		{1, g.createRule},
		{2, g.addLogin},
		{1, g.setIssuer},
		{1, g.setExpiry},
		{1, g.noteUsed},
	}
	for _, m := range g.commands {
		g.total += m.weight
	}
	return g
}

// Next makes a command to be applied to s, which is not changed.
func (g *Generator) Next(s *fsm.State) *pb.Command {
	late := g.epoch
	g.epoch = s.TimeEpoch()
	if g.epoch != late {
		// The time has just been set back. Simulate a command that was issued before that and
		// arrives late.
		g.now = s.Now()
		c := At(s.Now()+5000, g.pickCommand()(s))
		c.TimeEpoch = late
		return c
	}
	c := At(g.nextTime(), g.pickCommand()(s))
	c.TimeEpoch = g.epoch
	return c
}

// setAutopilot sometimes asks for too few voters.
func (g *Generator) setAutopilot(*fsm.State) *pb.Command {
	c := SetAutopilot(2+g.r.Uint32N(4), "a")
	if g.oneIn(2) {
		settings := c.GetSetAutopilot().Settings
		settings.LeaderZone = new("b")
		settings.LeaderZones = []string{"b", "a"}
	}
	return c
}

// setFilesBudget sometimes asks for no bytes, which is invalid.
func (g *Generator) setFilesBudget(*fsm.State) *pb.Command {
	return SetFilesBudget(g.r.Int64N(4) << 20)
}

// setWebURL sometimes uses an invalid URL.
func (g *Generator) setWebURL(*fsm.State) *pb.Command {
	return SetWebURL([]string{"https://ci.example.org", "http://[::1]:7080/weir", "ftp://x", ""}[g.r.IntN(4)])
}

// setTime sets the time back by at most half an hour. Sometimes it asks for a later time, which is invalid.
func (g *Generator) setTime(s *fsm.State) *pb.Command {
	return SetTime(s.Now() - g.r.Int64N(30*60*1000) + 60_000)
}

func (g *Generator) pickCommand() func(*fsm.State) *pb.Command {
	n := g.r.IntN(g.total)
	for _, m := range g.commands {
		n -= m.weight
		if n < 0 {
			return m.make
		}
	}
	panic("fsmtest: weights do not add up")
}

// nextTime usually advances a little, sometimes jumps far ahead, and sometimes goes back.
func (g *Generator) nextTime() int64 {
	switch g.r.IntN(200) {
	case 0:
		g.now += 61 * 60 * 1000
	case 1, 2, 3:
		g.now += 11 * 60 * 1000
	case 4, 5, 6:
		return g.now - int64(g.r.IntN(5000))
	default:
		g.now += int64(g.r.IntN(400))
	}
	return g.now
}

// randomName returns one of n names with the prefix.
func (g *Generator) randomName(prefix string, n int) string {
	return fmt.Sprintf("%s%d", prefix, 1+g.r.IntN(n))
}

func (g *Generator) poolName() string   { return g.randomName("pool", 3) }
func (g *Generator) clientName() string { return g.randomName("client", 3) }
func (g *Generator) workerName() string { return g.randomName("w", 3) }

// oneIn returns true with a probability of 1/n.
func (g *Generator) oneIn(n int) bool { return g.r.IntN(n) == 0 }

// anyJob usually returns the id of a submitted job, and sometimes an unused one.
func (g *Generator) anyJob(s *fsm.State) fsm.JobID {
	return fsm.JobID(g.r.Uint64N(uint64(s.LastJob()) + 2))
}

// recentJob usually returns one of the newest jobs.
func (g *Generator) recentJob(s *fsm.State) fsm.JobID {
	if last := uint64(s.LastJob()); last > 12 && !g.oneIn(4) {
		return fsm.JobID(last - g.r.Uint64N(12))
	}
	return g.anyJob(s)
}

func (g *Generator) pickLease(s *fsm.State) (fsm.LeaseID, *fsm.Job) {
	running := slices.Collect(s.Leases(""))
	if len(running) > 0 && !g.oneIn(5) {
		j := running[g.r.IntN(len(running))]
		return j.Lease, j
	}
	if j, err := s.Job(g.recentJob(s)); err == nil && len(j.Attempts) > 0 {
		return j.Attempts[g.r.IntN(len(j.Attempts))].Lease, j
	}
	return fsm.LeaseID(g.r.Uint64N(100)), &fsm.Job{Submission: &fsm.Submission{}}
}

func (g *Generator) pickHolder(j *fsm.Job) *pb.Holder {
	h := Holder(j.Pool, j.Worker())
	if g.oneIn(15) {
		h = Holder(g.poolName(), g.workerName())
	}
	if a := j.Last(); a != nil && !g.oneIn(15) {
		h.KeySha256 = a.Key[:]
	}
	return h
}

func (g *Generator) submitJob(s *fsm.State) *pb.Command {
	key := ""
	if !g.oneIn(3) {
		key = g.randomName("key", 60)
	}
	return Submit(g.clientName(), g.poolName(), key, func(c *pb.SubmitJob) {
		if key != "" {
			c.Key.CreatedMs = g.now - int64(g.r.IntN(90*60*1000)) + int64(g.r.IntN(10*60*1000))
		}
		if g.oneIn(30) {
			c.Spec = Spec("other")
			c.SpecSha256 = Sum(string(c.Spec))
		}
		if g.oneIn(2) {
			c.CacheHint = g.randomName("hint", 4)
		}
		if g.oneIn(4) {
			c.Sealed = []byte(g.randomName("box", 9))
		}
		if g.oneIn(4) {
			c.WaitLimitMs = int64(g.r.IntN(20_000))
		}
		c.Urgent = g.oneIn(5)
		c.Slots = uint32(g.r.IntN(3))
		if g.oneIn(5) {
			c.Labels = g.randomLabels()
		}
		if g.oneIn(3) {
			c.GrantTo = g.workerName()
		}
		if g.oneIn(5) {
			c.Concurrency = &pb.Concurrency{Key: g.randomName("key", 3), Most: 1 + uint32(g.r.IntN(8)/7)}
			c.LeashMs = int64(g.r.IntN(3)) * 1000
		}
		c.SlidingHour = !g.oneIn(5)
		if g.oneIn(3) {
			c.Interactive = true
			c.GoesFirst = !g.oneIn(4)
		}
		if g.oneIn(2) {
			c.Priority = uint32(g.r.IntN(3))
		}
		if g.oneIn(4) {
			c.RetryExitCodes = []int32{7}
		} else {
			c.AtMostOnce = g.oneIn(5)
		}
		if g.oneIn(3) {
			c.About = g.randomAbout()
		}
		c.SharedUse = g.randomSharedUse(s, c.Client)
		if g.oneIn(50) {
			c.CacheHint = "a\x00b"
		}
	})
}

// randomSharedUse returns a random use of another client's jobs, or nil. If the chosen owner does
// not share its jobs with viewer, the result is nearly always nil.
func (g *Generator) randomSharedUse(s *fsm.State, viewer string) *pb.SharedUse {
	owner := g.clientName()
	c, ok := s.Client(viewer)
	isShared := ok && c.AccessTo(owner) != pb.JobAccess_JOB_ACCESS_UNSPECIFIED
	switch {
	case !isShared && !g.oneIn(30):
		return nil
	case g.oneIn(3):
		return &pb.SharedUse{InputsOf: []string{owner}}
	}
	return &pb.SharedUse{SourceOf: owner, CopiesKept: g.oneIn(3)}
}

func (g *Generator) randomAbout() *pb.JobAbout {
	a := &pb.JobAbout{Name: g.randomName("tests ", 3), Ref: g.randomName("branch", 2), RerunOf: uint64(g.r.IntN(3))}
	if g.oneIn(2) {
		a.Link = g.randomName("https://ci.example.org/runs/", 9)
		a.CacheBranch = a.Ref
		a.Checkout = &pb.Checkout{Repository: "example.org:app", Commit: strings.Repeat("a", 40), Modified: a.RerunOf == 0}
	}
	if g.oneIn(20) {
		a.Link = "javascript:alert(1)"
	}
	return a
}

func (g *Generator) randomLabels() []*pb.Label {
	return []*pb.Label{{Name: "arch", Value: g.randomName("a", 2)}}
}

func (g *Generator) grantLease(s *fsm.State) *pb.Command {
	id := g.recentJob(s)
	var first fsm.JobID
	for j := range s.Queue(g.poolName()) {
		if first == 0 {
			first = j.ID
		}
		id = j.ID
		if g.oneIn(3) {
			break
		}
	}
	c := Grant(id, g.workerName())
	c.GetGrantLease().LeashMs = int64(1+g.r.IntN(9)) * 900
	c.GetGrantLease().InPlaceOf = uint64(first)
	if g.oneIn(4) {
		c.GetGrantLease().Reservation = &pb.Reservation{Slots: uint32(1 + g.r.IntN(3)), MemoryBytes: int64(g.r.IntN(7)) << 29}
	}
	return c
}

func (g *Generator) finishAttempt(s *fsm.State) *pb.Command {
	id, j := g.pickLease(s)
	for waiting := range s.InBackoff(g.poolName()) {
		if g.oneIn(3) { // a late result
			id = waiting.Last().Lease
			j = waiting
		}
	}
	return g.reportOn(id, j)
}

// reportOn returns a random report on a lease of a job.
func (g *Generator) reportOn(id fsm.LeaseID, j *fsm.Job) *pb.Command {
	kinds := []pb.OutcomeKind{
		pb.OutcomeKind_OUTCOME_SUCCEEDED, pb.OutcomeKind_OUTCOME_SUCCEEDED, pb.OutcomeKind_OUTCOME_FAILED,
		pb.OutcomeKind_OUTCOME_CANCELLED, pb.OutcomeKind_OUTCOME_TIMED_OUT, pb.OutcomeKind_OUTCOME_WORKER_RESTARTED,
		pb.OutcomeKind_OUTCOME_WORKER_ERROR, pb.OutcomeKind_OUTCOME_WORKER_ERROR, pb.OutcomeKind_OUTCOME_WORKER_LOST,
		pb.OutcomeKind_OUTCOME_EVICTED,
	}
	c := Finish(id, g.pickHolder(j), kinds[g.r.IntN(len(kinds))])
	c.GetFinishAttempt().GetOutcome().ExitCode = int32(g.r.IntN(2) * 7)
	c.GetFinishAttempt().GetOutcome().Message = g.randomName("because ", 3)
	if g.oneIn(3) {
		c.GetFinishAttempt().GetOutcome().Usage = &pb.Usage{PeakMemoryBytes: g.r.Int64N(1 << 30), CpuMs: g.r.Int64N(60_000)}
	}
	finish := c.GetFinishAttempt()
	finish.Outcome.Command = pb.CommandState(g.r.IntN(len(pb.CommandState_name)))
	if finish.Outcome.Kind == pb.OutcomeKind_OUTCOME_EVICTED && finish.Outcome.ExitCode == 0 {
		finish.Outcome.ServerWait = &pb.ServerWait{Subject: uint64(id), LimitMs: 60_000, HasWorked: true}
	}
	if finish.Outcome.Kind == pb.OutcomeKind_OUTCOME_SUCCEEDED && id%4 == 0 {
		finish.Outcome.ChangedSources = &pb.ChangedSources{Files: []*pb.ChangedSource{{Name: []byte("generated")}}, Unlisted: 1}
		finish.Outcome.UnchangedCaches = []string{"build"}
	}
	if g.oneIn(3) {
		finish.Outcome.MachineFault = pb.MachineFault_MACHINE_FAULT_HEALTH_CHECK
	}
	if !g.oneIn(4) {
		c.MinLevel = fsm.FactsLevel
		finish.Facts = &pb.FinishFacts{IsRepeatable: g.oneIn(2), StoresFiles: g.oneIn(3), LacksFiles: g.oneIn(10)}
		finish.Facts.OffersArtifacts = g.oneIn(3)
		finish.Facts.NamesArtifacts = g.oneIn(3)
	}
	return c
}

func (g *Generator) expireLease(s *fsm.State) *pb.Command {
	id, _ := g.pickLease(s)
	why := pb.OutcomeKind_OUTCOME_WORKER_LOST
	if g.oneIn(3) {
		why = pb.OutcomeKind_OUTCOME_WORKER_REVOKED
	} else if g.oneIn(3) {
		why = pb.OutcomeKind_OUTCOME_EVICTED
	}
	c := Expire(id, why, "silent")
	c.GetExpireLease().ForfeitsArtifacts = g.oneIn(2)
	return c
}

func (g *Generator) cancelJob(s *fsm.State) *pb.Command {
	return Cancel(g.recentJob(s), g.randomName("reason ", 2))
}

func (g *Generator) completeLog(s *fsm.State) *pb.Command {
	id, j := g.pickLease(s)
	holder := g.pickHolder(j)
	if g.oneIn(4) {
		holder = nil
	}
	c := CompleteLog(id, holder, int64(g.r.IntN(2)))
	c.GetSealLog().Times = make([]byte, []int{0, 8, 8, fsm.MaxLogTimesBytes + 1}[id%4])
	c.GetSealLog().Loss = pb.LogLoss(id % 3)
	return c
}

func (g *Generator) randomLogHolders() []string {
	return [][]string{{"n1", "n2"}, {"n2", "n3"}, {"n1"}, {}}[g.r.IntN(4)]
}

// pickLoggedAttempt usually returns an attempt with a complete log.
func (g *Generator) pickLoggedAttempt(s *fsm.State) (job uint64, attempt uint32) {
	page, _ := s.Jobs(fsm.Filter{Limit: 40})
	for _, j := range page {
		if a := j.Last(); a != nil && a.Log != nil && g.oneIn(3) {
			return uint64(j.ID), uint32(a.No)
		}
	}
	return uint64(g.recentJob(s)), uint32(g.r.IntN(3))
}

func (g *Generator) moveLog(s *fsm.State) *pb.Command {
	job, attempt := g.pickLoggedAttempt(s)
	return &pb.Command{Op: &pb.Command_MoveLog{MoveLog: &pb.MoveLog{Job: job, Attempt: attempt, Holders: g.randomLogHolders()}}}
}

func (g *Generator) expireLog(s *fsm.State) *pb.Command {
	job, attempt := g.pickLoggedAttempt(s)
	return &pb.Command{Op: &pb.Command_ExpireLog{ExpireLog: &pb.ExpireLog{Job: job, Attempt: attempt}}}
}

func (g *Generator) trimJobs(s *fsm.State) *pb.Command {
	ids := []fsm.JobID{g.anyJob(s), g.anyJob(s)}
	for name := range s.RetentionPools() {
		ids = append(ids, s.Trimmable(g.now, name, g.r.IntN(20))...)
	}
	return Trim(ids...)
}
