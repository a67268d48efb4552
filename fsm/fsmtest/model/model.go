// Package model is the replicated state again, as plainly as it can be said: one
// list of jobs, no indexes, every question answered by looking at everything. It
// promises to be easy to read and to agree with package fsm on every answer,
// event and view; it is slow, and keeps none of the limits that take a million
// records to reach.
package model

import (
	"maps"
	"slices"
	"strings"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// Model is the whole state.
type Model struct {
	now       int64
	timeEpoch uint64
	keysFrom  int64 // older request keys may be forgotten, since the time was set back
	level     uint32
	epoch     uint64
	lastLease uint64
	adminMade bool
	lastJob   fsm.JobID
	webURL    string
	autopilot *pb.Autopilot
	backup    *pb.Backup
	staged    staged

	jobs        []*fsm.Job // by id; nil once trimmed
	pools       map[string]*pool
	clients     map[string]bool
	cacheGroups map[string]string
	firstJobs   map[string]fsm.JobID
	allowances  map[[2]string]fsm.Allowance // by client and pool, or an empty one: everywhere
	next        map[[2]string]int64
	ends        map[fsm.JobID]int64    // where a job's charge ends on its client's share
	used        map[[2]string]int64    // next, if jobs were charged when they start
	urgents     map[[2]string]*urgents // by pool and client
	workers     map[[2]string]*fsm.Worker
	hints       map[[3]string]use // pool, hint, worker
	keys        map[[2]string]*key
	costs       map[[3]string]*averages // pool, client, hint; a client's without a hint has the hint plain
	caps        []*fsm.Capability

	events []fsm.Event
}

type pool struct {
	config  *pb.PoolConfig
	created int64
	deleted bool
	pause   *fsm.Pause
	urgents []int64 // the times of all clients' urgent jobs, where those are limited
}

// use is when a worker was granted a job with a hint last, and under which lease.
type use struct {
	at    int64
	lease fsm.LeaseID
}

type key struct {
	job  fsm.JobID
	pool string
	spec string
	made int64
}

// New makes an empty model.
func New() *Model {
	return &Model{
		level: 1, pools: map[string]*pool{}, clients: map[string]bool{}, cacheGroups: map[string]string{}, firstJobs: map[string]fsm.JobID{}, allowances: map[[2]string]fsm.Allowance{},
		next: map[[2]string]int64{}, ends: map[fsm.JobID]int64{}, used: map[[2]string]int64{}, urgents: map[[2]string]*urgents{},
		workers: map[[2]string]*fsm.Worker{}, hints: map[[3]string]use{}, keys: map[[2]string]*key{}, costs: map[[3]string]*averages{},
	}
}

// Apply does what fsm.State.Apply does. Of refusals it gives the kind alone.
func (m *Model) Apply(c *pb.Command) fsm.Result {
	m.events = nil
	if c.GetTimeEpoch() == m.timeEpoch {
		m.now = max(m.now, c.GetIssuedAtMs())
	}
	m.endBackoffs()
	m.endWaits()
	for id, k := range m.keys {
		switch j := m.jobs[k.job-1]; {
		case m.now-k.made <= fsm.KeyWindow:
		case m.level >= 10 && j != nil && j.State != settled:
			k.made = m.now
		default:
			delete(m.keys, id)
		}
	}
	if m.now-m.staged.at > 10*60*1000 {
		m.staged = staged{}
	}
	r := m.apply(c)
	r.Events = m.events
	return r
}

func (m *Model) apply(c *pb.Command) fsm.Result {
	switch op := c.GetOp().(type) {
	case *pb.Command_SubmitJob:
		return m.submit(op.SubmitJob)
	case *pb.Command_GrantLease:
		return m.grantLease(op.GrantLease)
	case *pb.Command_FinishAttempt:
		return m.finish(op.FinishAttempt)
	case *pb.Command_SealLog:
		return m.seal(op.SealLog)
	case *pb.Command_ExpireLease:
		return m.expire(op.ExpireLease)
	case *pb.Command_CancelJob:
		return m.cancel(op.CancelJob)
	case *pb.Command_Trim:
		return m.trim(op.Trim)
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
	case *pb.Command_NoteBackup:
		return m.noteBackup(op.NoteBackup)
	case *pb.Command_StageSnapshot:
		return m.stage(op.StageSnapshot)
	case *pb.Command_RestoreSnapshot:
		return m.restore(op.RestoreSnapshot)
	case *pb.Command_SetFeatureLevel:
		repeat := op.SetFeatureLevel.GetLevel() <= m.level
		if m.level < 6 && op.SetFeatureLevel.GetLevel() >= 6 {
			maps.Copy(m.used, m.next)
		}
		m.level = max(m.level, op.SetFeatureLevel.GetLevel())
		return fsm.Result{Repeat: repeat}
	default:
		return m.applyAdmin(c)
	}
}

func refuse(kind fsm.Kind) fsm.Result { return fsm.Result{Refusal: &fsm.Refusal{Kind: kind}} }

func (m *Model) emit(e fsm.Event) { m.events = append(m.events, e) }

// job finds a job, or says why not.
func (m *Model) job(id uint64) (*fsm.Job, fsm.Kind) {
	switch {
	case id == 0 || id > uint64(len(m.jobs)):
		return nil, fsm.NotFound
	case m.jobs[id-1] == nil:
		return nil, fsm.Expired
	}
	return m.jobs[id-1], ""
}

// those are the jobs for which a condition holds, by id.
func (m *Model) those(hold func(*fsm.Job) bool) []*fsm.Job {
	var found []*fsm.Job
	for _, j := range m.jobs {
		if j != nil && hold(j) {
			found = append(found, j)
		}
	}
	return found
}

func (m *Model) count(pool, client string, states ...pb.JobState) int {
	return len(m.those(func(j *fsm.Job) bool {
		return j.Pool == pool && (client == "" || j.Client == client) && slices.Contains(states, j.State)
	}))
}

const (
	queued  = pb.JobState_JOB_STATE_QUEUED
	backoff = pb.JobState_JOB_STATE_BACKOFF
	running = pb.JobState_JOB_STATE_RUNNING
	settled = pb.JobState_JOB_STATE_SETTLED
)

func (m *Model) livePool(name string) (*pool, bool) {
	p, ok := m.pools[name]
	return p, ok && !p.deleted
}

// limits resolves a configuration's defaults; only that is shared with fsm.
func (m *Model) limits(name string) *pb.PoolConfig {
	return (&fsm.Pool{Config: m.pools[name].config}).Limits()
}

// attempt finds the attempt of a lease.
func (m *Model) attempt(lease uint64) (*fsm.Job, *fsm.Attempt) {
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
