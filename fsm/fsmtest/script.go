package fsmtest

import (
	"fmt"
	"strconv"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// Parse builds a command from one line: a verb, then words "name=value" or, for flags, "name".
// A value with spaces is quoted as in Go.
//
//	pool NAME attempts=2 backoff_ms=1000 ..      any field of PoolConfig; pool-set too, pool-delete NAME
//	client NAME rate=2                           also client-rate NAME rate=2, client-remove NAME
//	worker POOL NAME slots=4 label=os=linux key=other replace
//	submit CLIENT POOL key=K made=1 hint=H urgent slots=2 label=os=linux grant=W renewal=MS wait=MS spec=TEXT
//	       concurrency=KEY most=N priority=N retry=1,2 sliding once
//	client-limit NAME most=N                     free LEASE
//	allow CLIENT POOL rate=R queued=N running=N urgent=N          POOL may be missing
//	cache-group CLIENT group=NAME
//	share CLIENT with=A,B access=N
//	pruned POOL WORKER HINT LEASE ..
//	grant JOB WORKER renewal=MS for=JOB                             forget POOL WORKER
//	finish LEASE POOL WORKER OUTCOME exit=1 message="no space" output=X key=other
//	report, like finish from level 17: command=failed fault=full_disk repeatable stores-files lacks-files
//	expire LEASE OUTCOME message=TEXT            cancel JOB reason=TEXT
//	seal LEASE [POOL WORKER] bytes=5 log=TEXT on=n1,n2
//	move JOB ATTEMPT on=n1,n2                    expire-log JOB ATTEMPT
//	trim JOB ..                                  tick
//	cap KIND token=T client=C pools=a,b note=N first      revoke ID
//	pause POOL WORKER .. reason=TEXT resume      pause-pool POOL reason=TEXT resume
//	level N                                      epoch above=LEASE                begun LEASE ..
//	set-time MS
func Parse(line string) (*pb.Command, error) {
	w, err := splitLine(line)
	if err != nil {
		return nil, err
	}
	verb, ok := verbs[w.verb]
	if !ok {
		return nil, fmt.Errorf("unknown command %q", w.verb)
	}
	c := verb(w)
	if w.err == nil && len(w.named) > 0 {
		w.err = fmt.Errorf("%s does not take %v", w.verb, w.named)
	}
	return c, w.err
}

var verbs = map[string]func(*words) *pb.Command{
	"pool": func(w *words) *pb.Command { return CreatePool(w.nextArg(), w.takePoolConfig()) },
	"pool-set": func(w *words) *pb.Command {
		return &pb.Command{
			Op: &pb.Command_UpdatePool{UpdatePool: &pb.UpdatePool{Name: w.nextArg(), Base: w.takeBaseConfig(), Config: w.takePoolConfig()}},
		}
	},
	"pool-delete": func(w *words) *pb.Command {
		return &pb.Command{Op: &pb.Command_DeletePool{DeletePool: &pb.DeletePool{Name: w.nextArg()}}}
	},
	"client": func(w *words) *pb.Command { return AddClient(w.nextArg(), w.takeFloat("rate")) },
	"client-rate": func(w *words) *pb.Command {
		return &pb.Command{Op: &pb.Command_SetClientRate{SetClientRate: &pb.SetClientRate{Name: w.nextArg(), Rate: w.takeFloat("rate")}}}
	},
	"client-remove": func(w *words) *pb.Command {
		return &pb.Command{Op: &pb.Command_RemoveClient{RemoveClient: &pb.RemoveClient{Name: w.nextArg()}}}
	},
	"worker": parseWorker,
	"forget": func(w *words) *pb.Command {
		return &pb.Command{Op: &pb.Command_ForgetWorker{ForgetWorker: &pb.ForgetWorker{Pool: w.nextArg(), Name: w.nextArg()}}}
	},
	"submit": parseSubmit,
	"grant": func(w *words) *pb.Command {
		c := Grant(fsm.JobID(w.nextID()), w.nextArg())
		c.GetGrantLease().LeashMs = w.takeNumber("renewal")
		c.GetGrantLease().InPlaceOf = uint64(w.takeNumber("for"))
		return c
	},
	"free": func(w *words) *pb.Command {
		return &pb.Command{Op: &pb.Command_FreePermit{FreePermit: &pb.FreePermit{Lease: w.nextID()}}}
	},
	"client-limit": func(w *words) *pb.Command {
		return &pb.Command{
			Op: &pb.Command_SetClientLimit{SetClientLimit: &pb.SetClientLimit{Name: w.nextArg(), MaxRunning: w.takeNumber("most")}},
		}
	},
	"allow": parseAllowance,
	"cache-group": func(w *words) *pb.Command {
		return &pb.Command{
			MinLevel: fsm.CacheGroupLevel,
			Op:       &pb.Command_SetCacheGroup{SetCacheGroup: &pb.SetCacheGroup{Client: w.nextArg(), Group: w.takeText("group")}},
		}
	},
	"share": func(w *words) *pb.Command {
		share := &pb.ShareJobs{Client: w.nextArg(), Viewers: w.takeList("with"), Access: pb.JobAccess(w.takeNumber("access"))}
		return &pb.Command{MinLevel: fsm.SharedJobsLevel, Op: &pb.Command_ShareJobs{ShareJobs: share}}
	},
	"pruned": func(w *words) *pb.Command {
		c := &pb.ForgetHints{Pool: w.nextArg(), Worker: w.nextArg()}
		for len(w.args) > 0 {
			c.Hints = append(c.Hints, &pb.PrunedHint{Hint: w.nextArg(), Lease: w.nextID()})
		}
		return &pb.Command{MinLevel: fsm.HintLevel, Op: &pb.Command_ForgetHints{ForgetHints: c}}
	},
	"finish": parseFinish,
	"report": parseReport,
	"expire": func(w *words) *pb.Command {
		return Expire(fsm.LeaseID(w.nextID()), w.nextOutcome(), w.takeText("message"))
	},
	"cancel": func(w *words) *pb.Command { return Cancel(fsm.JobID(w.nextID()), w.takeText("reason")) },
	"seal":   parseCompleteLog,
	"move": func(w *words) *pb.Command {
		return &pb.Command{Op: &pb.Command_MoveLog{MoveLog: &pb.MoveLog{Job: w.nextID(), Attempt: uint32(w.nextID()), Holders: w.takeList("on")}}}
	},
	"expire-log": func(w *words) *pb.Command {
		return &pb.Command{Op: &pb.Command_ExpireLog{ExpireLog: &pb.ExpireLog{Job: w.nextID(), Attempt: uint32(w.nextID())}}}
	},
	"trim": func(w *words) *pb.Command {
		c := &pb.Trim{}
		for len(w.args) > 0 {
			c.Jobs = append(c.Jobs, w.nextID())
		}
		return &pb.Command{Op: &pb.Command_Trim{Trim: c}}
	},
	"pause": func(w *words) *pb.Command {
		c := &pb.PauseWorkers{
			Pool:   w.nextArg(),
			Resume: w.takeFlag("resume"),
			Create: w.takeFlag("create"),
			Reason: w.takeText("reason"),
			Names:  w.args,
		}
		w.args = nil
		return &pb.Command{Op: &pb.Command_PauseWorkers{PauseWorkers: c}}
	},
	"pause-pool": func(w *words) *pb.Command {
		return &pb.Command{
			Op: &pb.Command_PausePool{PausePool: &pb.PausePool{Name: w.nextArg(), Resume: w.takeFlag("resume"), Reason: w.takeText("reason")}},
		}
	},
	"tick": func(*words) *pb.Command { return Tick() },
	"cap":  parseCapability,
	"revoke": func(w *words) *pb.Command {
		return &pb.Command{Op: &pb.Command_RevokeCapability{RevokeCapability: &pb.RevokeCapability{Id: w.nextArg()}}}
	},
	"level": func(w *words) *pb.Command {
		return &pb.Command{Op: &pb.Command_SetFeatureLevel{SetFeatureLevel: &pb.SetFeatureLevel{Level: uint32(w.nextID())}}}
	},
	"epoch": func(w *words) *pb.Command {
		return &pb.Command{Op: &pb.Command_BumpEpoch{BumpEpoch: &pb.BumpEpoch{Above: uint64(w.takeNumber("above"))}}}
	},
	"begun": func(w *words) *pb.Command {
		c := &pb.NoteBegun{}
		for len(w.args) > 0 {
			c.Leases = append(c.Leases, w.nextID())
		}
		return &pb.Command{MinLevel: fsm.BegunLevel, Op: &pb.Command_NoteBegun{NoteBegun: c}}
	},
	"set-web-url":   func(w *words) *pb.Command { return SetWebURL(w.nextArg()) },
	"set-autopilot": func(w *words) *pb.Command { return SetAutopilot(uint32(w.nextID()), w.nextArg()) },
	"set-time":      func(w *words) *pb.Command { return SetTime(int64(w.nextID())) },
}

func parseWorker(w *words) *pb.Command {
	c := RegisterWorker(w.nextArg(), w.nextArg(), uint32(w.takeNumber("slots")), w.takeLabels()...)
	op := c.GetRegisterWorker()
	if key := w.takeText("key"); key != "" {
		op.KeySha256 = Sum(key)
	}
	op.Replace = w.takeFlag("replace")
	return c
}

func parseAllowance(w *words) *pb.Command {
	c := &pb.SetAllowance{Client: w.nextArg()}
	if len(w.args) > 0 {
		c.Pool = w.nextArg()
	}
	if w.has("rate") {
		rate := w.takeFloat("rate")
		c.Rate = &rate
	}
	for name, limit := range map[string]**int64{"queued": &c.MaxQueued, "running": &c.MaxRunning, "urgent": &c.MaxUrgentPerHour} {
		if w.has(name) {
			maximum := w.takeNumber(name)
			*limit = &maximum
		}
	}
	return &pb.Command{MinLevel: fsm.AllowanceLevel, Op: &pb.Command_SetAllowance{SetAllowance: c}}
}

func parseSubmit(w *words) *pb.Command {
	return Submit(w.nextArg(), w.nextArg(), w.takeText("key"), func(c *pb.SubmitJob) {
		if spec := w.takeText("spec"); spec != "" {
			c.Spec = Spec(spec)
			c.SpecSha256 = Sum(string(c.Spec))
		}
		if made := w.takeNumber("made"); made != 0 {
			c.Key.CreatedMs = made
		}
		c.CacheHint = w.takeText("hint")
		c.Urgent = w.takeFlag("urgent")
		c.Slots = uint32(w.takeNumber("slots"))
		c.Labels = w.takeLabels()
		c.GrantTo = w.takeText("grant")
		c.Sealed = []byte(w.takeText("sealed"))
		c.WaitLimitMs = w.takeNumber("wait")
		c.LeashMs = w.takeNumber("renewal")
		c.SlidingHour = w.takeFlag("sliding")
		c.Priority = uint32(w.takeNumber("priority"))
		c.AtMostOnce = w.takeFlag("once")
		if key := w.takeText("concurrency"); key != "" {
			c.Concurrency = &pb.Concurrency{Key: key, Most: uint32(w.takeNumber("most"))}
		}
		for _, code := range w.takeList("retry") {
			n, _ := strconv.ParseInt(code, 10, 32)
			c.RetryExitCodes = append(c.RetryExitCodes, int32(n))
		}
	})
}

func parseFinish(w *words) *pb.Command {
	lease := fsm.LeaseID(w.nextID())
	holder := Holder(w.nextArg(), w.nextArg())
	c := Finish(lease, holder, w.nextOutcome())
	if key := w.takeText("key"); key != "" {
		holder.KeySha256 = Sum(key)
	}
	out := c.GetFinishAttempt().GetOutcome()
	out.ExitCode = int32(w.takeNumber("exit"))
	out.Signal = w.takeText("signal")
	out.Message = w.takeText("message")
	out.Output = w.takeText("output")
	return c
}

func parseReport(w *words) *pb.Command {
	c := parseFinish(w)
	finish := c.GetFinishAttempt()
	finish.Outcome.Command = pb.CommandState(pb.CommandState_value["COMMAND_STATE_"+strings.ToUpper(w.takeText("command"))])
	finish.Outcome.MachineFault = pb.MachineFault(pb.MachineFault_value["MACHINE_FAULT_"+strings.ToUpper(w.takeText("fault"))])
	finish.Facts = &pb.FinishFacts{
		IsRepeatable: w.takeFlag("repeatable"),
		StoresFiles:  w.takeFlag("stores-files"),
		LacksFiles:   w.takeFlag("lacks-files"),
	}
	c.MinLevel = fsm.FactsLevel
	return c
}

func parseCompleteLog(w *words) *pb.Command {
	c := CompleteLog(fsm.LeaseID(w.nextID()), nil, w.takeNumber("bytes"))
	op := c.GetSealLog()
	if len(w.args) > 0 {
		op.Holder = Holder(w.nextArg(), w.nextArg())
	}
	op.Sha256 = Sum(w.takeText("log"))
	op.Holders = w.takeList("on")
	return c
}

func parseCapability(w *words) *pb.Command {
	kind := pb.CapabilityKind_value["CAPABILITY_"+strings.ToUpper(w.nextArg())]
	return &pb.Command{Op: &pb.Command_CreateCapability{CreateCapability: &pb.CreateCapability{
		Capability: &pb.Capability{
			Kind: pb.CapabilityKind(kind), Client: w.takeText("client"), Pools: w.takeList("pools"), Note: w.takeText("note"),
		},
		TokenSha256: Sum(w.takeText("token")), FirstAdmin: w.takeFlag("first"),
	}}}
}

// takeBaseConfig parses base=SETTING:VALUE,SETTING:VALUE. It returns nil if there is no such word.
func (w *words) takeBaseConfig() *pb.PoolConfig {
	if _, ok := w.named["base"]; !ok {
		return nil
	}
	base := &words{verb: w.verb, named: map[string][]string{}}
	for _, knob := range w.takeList("base") {
		name, value, _ := strings.Cut(knob, ":")
		base.named[name] = []string{value}
	}
	c := base.takePoolConfig()
	if base.err != nil {
		w.err = base.err
	}
	return c
}

// takePoolConfig parses every remaining word as a field of PoolConfig.
func (w *words) takePoolConfig() *pb.PoolConfig {
	c := &pb.PoolConfig{}
	m := c.ProtoReflect()
	for name, values := range w.named {
		f := m.Descriptor().Fields().ByName(protoreflect.Name(name))
		if f != nil && f.Kind() == protoreflect.StringKind {
			m.Set(f, protoreflect.ValueOfString(values[0]))
			continue
		}
		n, err := strconv.ParseInt(values[0], 10, 64)
		if f == nil || err != nil {
			w.recordError("no such setting of a pool: %s=%s", name, values[0])
			continue
		}
		switch f.Kind() {
		case protoreflect.Uint32Kind:
			m.Set(f, protoreflect.ValueOfUint32(uint32(n)))
		case protoreflect.EnumKind:
			m.Set(f, protoreflect.ValueOfEnum(protoreflect.EnumNumber(n)))
		default:
			m.Set(f, protoreflect.ValueOfInt64(n))
		}
	}
	clear(w.named)
	return c
}
