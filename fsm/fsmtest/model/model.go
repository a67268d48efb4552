// Package model is a naive second implementation of the replicated state: one list of jobs, no
// indexes, and a full scan for every query. It is easy to read, and must agree with package fsm on
// every result, event and view. It is slow, and omits the limits that take a million records to reach.
package model

import (
	"maps"
	"slices"
	"strings"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// Model is the whole state. Times are in ms.
type Model struct {
	now       int64  // the latest time that a command has carried, unless SetTime has set it back
	timeEpoch uint64 // how often the time was set back
	keysFrom  int64  // a submit with an unknown request key from before this time is too old; see requestKey
	level     uint32 // the feature level; a rule of a later release applies only from its level on
	epoch     uint64 // the upper 20 bits of new lease ids; raised after a loss of state, so that no id repeats
	lastLease uint64 // the lower 44 bits of the newest lease id
	adminMade bool   // an admin capability exists or has existed
	lastJob   fsm.JobID
	webURL    string
	autopilot *pb.Autopilot
	budget    *pb.FilesBudget
	backup    *pb.Backup
	staged    stagedUpload // the snapshot file that is being uploaded for a restore

	jobs        []*fsm.Job // by id; nil once trimmed
	pools       map[string]*pool
	clients     map[string]bool
	cacheGroups map[string]string           // by client
	firstJobs   map[string]fsm.JobID        // by client: jobs with lower ids belong to a removed client of that name
	allowances  map[[2]string]fsm.Allowance // by client and pool; an empty pool means all pools
	shared      map[[2]string]pb.JobAccess  // by owner and viewer

	// Fair shares. Each client has a clock in each pool. A submitted job takes its place in the queue from
	// that clock, and is then charged: the clock advances by the job's estimated duration, divided by the
	// client's rate. ends and used serve to correct a charge later, as when a job is cancelled.
	next map[[2]string]int64 // by pool and client: the clock
	ends map[fsm.JobID]int64 // by job: the value of next just after the job was charged
	used map[[2]string]int64 // by pool and client: what next would be if jobs were charged when they start

	urgents map[[2]string]*urgentTimes // by pool and client
	workers map[[2]string]*fsm.Worker  // by pool and name
	hints   map[[3]string]hintUse      // by pool, hint and worker
	keys    map[[2]string]*requestKey  // by client and the key's id
	costs   map[[3]string]*averages    // measured durations, by pool, client and hint; see noHint
	caps    []*fsm.Capability

	usesSince int64
	audience  string
	issuers   map[string]*pb.Issuer // by URL
	logins    map[string]*pb.Login  // by the hash of the token

	events []fsm.Event // the events of the command that is being applied
}

type pool struct {
	config  *pb.PoolConfig
	created int64
	deleted bool
	pause   *fsm.Pause
	urgents []int64 // submit times of all clients' urgent jobs, if the pool limits their total
}

// hintUse records when a worker was last granted a job with a hint, and under which lease.
type hintUse struct {
	at      int64
	lease   fsm.LeaseID
	isBuilt bool          // a build has left a cache there, and has not merely begun
	ended   []fsm.HintUse // earlier uses, to which at and lease fall back if the latest attempt never starts
}

// requestKey remembers a submit for fsm.KeyWindow, so that a repeated submit makes no second job. An older
// key is refused, since it may have been forgotten. Setting the time back would make forgotten keys look
// new again, so Model.keysFrom keeps the limit that applied before.
type requestKey struct {
	job  fsm.JobID
	pool string
	spec string // the digest of the job's spec
	made int64  // when the key's window began
}

// New makes an empty model.
func New() *Model {
	return &Model{
		level:       fsm.InitialLevel,
		pools:       map[string]*pool{},
		clients:     map[string]bool{},
		cacheGroups: map[string]string{},
		firstJobs:   map[string]fsm.JobID{},
		allowances:  map[[2]string]fsm.Allowance{},
		next:        map[[2]string]int64{},
		ends:        map[fsm.JobID]int64{},
		used:        map[[2]string]int64{},
		urgents:     map[[2]string]*urgentTimes{},
		workers:     map[[2]string]*fsm.Worker{},
		hints:       map[[3]string]hintUse{},
		keys:        map[[2]string]*requestKey{},
		costs:       map[[3]string]*averages{},
		issuers:     map[string]*pb.Issuer{},
		logins:      map[string]*pb.Login{},
		shared:      map[[2]string]pb.JobAccess{},
	}
}

// Apply mirrors fsm.State.Apply. Its refusals have a kind, but no message.
// It first advances the time and makes the changes that have become due, and then applies the command.
func (m *Model) Apply(c *pb.Command) fsm.Result {
	m.events = nil
	// A command that was issued before the time was set back would move it forward again.
	if c.GetTimeEpoch() == m.timeEpoch {
		m.now = max(m.now, c.GetIssuedAtMs())
	}
	m.endBackoffs()
	m.expireWaitLimits()

	// Forget the request keys whose window is over.
	for id, k := range m.keys {
		switch j := m.jobs[k.job-1]; {
		case m.now-k.made <= fsm.KeyWindow: // still within its window
		case m.level >= fsm.LastingKeyLevel && j != nil && j.State != pb.JobState_JOB_STATE_SETTLED:
			// From level 10 (fsm.LastingKeyLevel), the key of an unfinished job gets a new window.
			k.made = m.now
		default:
			delete(m.keys, id)
		}
	}

	// Drop the upload of a snapshot ten minutes after its last part.
	if m.now-m.staged.at > 10*60*1000 {
		m.staged = stagedUpload{}
	}

	maps.DeleteFunc(m.logins, func(_ string, l *pb.Login) bool { return l.ExpiresMs <= m.now })

	r := m.dispatchCommand(c)
	r.Events = m.events
	return r
}

func (m *Model) dispatchCommand(c *pb.Command) fsm.Result {
	switch op := c.GetOp().(type) {
	case *pb.Command_SubmitJob:
		return m.submitJob(op.SubmitJob)
	case *pb.Command_GrantLease:
		return m.grantLease(op.GrantLease)
	case *pb.Command_FinishAttempt:
		return m.finishAttempt(op.FinishAttempt)
	case *pb.Command_SealLog:
		return m.completeLog(op.SealLog) // the protocol calls a complete log "sealed"
	case *pb.Command_ExpireLease:
		return m.expireLease(op.ExpireLease)
	case *pb.Command_EndArtifactWait:
		return m.endArtifactWait(op.EndArtifactWait)
	case *pb.Command_CancelJob:
		return m.cancelJob(op.CancelJob)
	case *pb.Command_Trim:
		return m.trimJobs(op.Trim)
	case *pb.Command_MoveLog:
		return m.moveLog(op.MoveLog)
	case *pb.Command_ExpireLog:
		return m.expireLog(op.ExpireLog)
	case *pb.Command_Tick:
		return fsm.Result{}
	case *pb.Command_BumpEpoch:
		return m.bumpEpoch(op.BumpEpoch.GetAbove())
	case *pb.Command_NoteBegun:
		m.noteBegun(op.NoteBegun.GetLeases())
		return fsm.Result{}
	case *pb.Command_SetTime:
		return m.setTime(op.SetTime)
	case *pb.Command_SetWebUrl:
		url := op.SetWebUrl.GetUrl()
		if url != "" && !strings.HasPrefix(url, "http") {
			return refuse(fsm.Invalid)
		}
		m.webURL = url
		return fsm.Result{}
	case *pb.Command_SetAutopilot:
		if op.SetAutopilot.GetSettings().GetMinVoters() < 3 {
			return refuse(fsm.Invalid)
		}
		m.autopilot = op.SetAutopilot
		return fsm.Result{}
	case *pb.Command_SetFilesBudget:
		if op.SetFilesBudget.GetBytes() <= 0 {
			return refuse(fsm.Invalid)
		}
		m.budget = op.SetFilesBudget
		return fsm.Result{}
	case *pb.Command_NoteBackup:
		return m.noteBackup(op.NoteBackup)
	case *pb.Command_StageSnapshot:
		return m.stageSnapshot(op.StageSnapshot)
	case *pb.Command_RestoreSnapshot:
		return m.restoreSnapshot(op.RestoreSnapshot)
	case *pb.Command_SetFeatureLevel:
		repeat := op.SetFeatureLevel.GetLevel() <= m.level
		if m.level < fsm.RefundLevel && op.SetFeatureLevel.GetLevel() >= fsm.RefundLevel {
			// used was not kept below this level. Count all earlier charges as used, so that cancelling a
			// job does not refund them.
			maps.Copy(m.used, m.next)
		}
		m.level = max(m.level, op.SetFeatureLevel.GetLevel())
		return fsm.Result{Repeat: repeat}
	default:
		return m.applyAdmin(c)
	}
}

func refuse(kind fsm.Kind) fsm.Result { return fsm.Result{Refusal: &fsm.Refusal{Kind: kind}} }

func (m *Model) emitEvent(e fsm.Event) { m.events = append(m.events, e) }

// findJob returns a job, or the kind of refusal if there is none.
func (m *Model) findJob(id uint64) (*fsm.Job, fsm.Kind) {
	switch {
	case id == 0 || id > uint64(len(m.jobs)):
		return nil, fsm.NotFound
	case m.jobs[id-1] == nil:
		return nil, fsm.Expired
	}
	return m.jobs[id-1], ""
}

// jobsWhere returns the jobs that match a condition, by id.
func (m *Model) jobsWhere(hold func(*fsm.Job) bool) []*fsm.Job {
	var found []*fsm.Job
	for _, j := range m.jobs {
		if j != nil && hold(j) {
			found = append(found, j)
		}
	}
	return found
}

func (m *Model) countJobs(pool, client string, states ...pb.JobState) int {
	return len(m.jobsWhere(func(j *fsm.Job) bool {
		isOfClient := client == "" || j.Client == client
		return j.Pool == pool && isOfClient && slices.Contains(states, j.State)
	}))
}

const (
	queued   = pb.JobState_JOB_STATE_QUEUED
	backoff  = pb.JobState_JOB_STATE_BACKOFF
	running  = pb.JobState_JOB_STATE_RUNNING
	finished = pb.JobState_JOB_STATE_SETTLED // the protocol calls a finished job "settled"
)

func (m *Model) livePool(name string) (*pool, bool) {
	p, ok := m.pools[name]
	return p, ok && !p.deleted
}

// poolLimits resolves a configuration's defaults. This is the only logic shared with fsm.
func (m *Model) poolLimits(name string) *pb.PoolConfig {
	return (&fsm.Pool{Config: m.pools[name].config}).Limits()
}

// findAttempt finds the attempt of a lease.
func (m *Model) findAttempt(lease uint64) (*fsm.Job, *fsm.Attempt) {
	for _, j := range m.jobs {
		if j == nil {
			continue
		}
		for i := range j.Attempts {
			if j.Attempts[i].Lease == fsm.LeaseID(lease) {
				return j, &j.Attempts[i]
			}
		}
	}
	return nil, nil
}
