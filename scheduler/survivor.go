package scheduler

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/buildlog"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store/disk"
	"github.com/weirbuild/weir/scheduler/internal/files"
	"github.com/weirbuild/weir/scheduler/internal/state"
)

// If a cluster has lost its majority for good, the operator stops the remaining nodes, the survivors.
// On one survivor, Recover makes that node the only voter, so that it can lead alone. On each of the others,
// Follow erases the Raft state, so that the node joins the recovered one as if it were new.

// Survivor is a stopped node whose cluster may have permanently lost its majority.
type Survivor struct {
	cfg  Config
	log  hclog.Logger
	data *state.Survivor
	*pb.Survivor
}

// OpenSurvivor reads the node's data directory and asks the other members for their state. It uses
// only the node's name, addresses and directories from the configuration, and its LogStore. The caller
// closes the survivor.
func OpenSurvivor(ctx context.Context, cfg Config, log hclog.Logger) (*Survivor, error) {
	data, err := state.OpenSurvivor(raftnode.Config{
		DataDir: cfg.DataDir, LogStore: cfg.LogStore, Name: cfg.Name, Advertise: cfg.advertisedAddress(), Logger: log,
	})
	if err != nil {
		return nil, err
	}
	s := &Survivor{cfg, log, data, &pb.Survivor{
		Name: data.Self.Name, NodeId: string(data.Self.ID), ClusterId: string(data.Cluster),
		LastIndex: data.Last, LastTerm: data.LastTerm, CommittedIndex: data.Committed, SnapshotIndex: data.Snapshot,
		NowMs: data.State().Now(),
	}}
	s.countJobs()
	if s.StoredBundles, s.MissingBundles, err = files.CountMissing(ctx,
		filepath.Join(cfg.DataDir, FilesDir), data.Cluster.Origin(), data.State()); err != nil {
		return nil, errors.Join(err, data.Close())
	}
	for _, m := range data.Members {
		member := &pb.SurvivorMember{NodeId: string(m.ID), Name: m.Name, Address: m.Address, Suffrage: statename.Nonvoter}
		if m.Voter {
			member.Suffrage = statename.Voter
		}
		s.Members = append(s.Members, member)
	}
	s.askOthers(ctx, cfg)
	return s, nil
}

// Close releases the data directory.
func (s *Survivor) Close() error { return s.data.Close() }

func (s *Survivor) countJobs() {
	jobs := map[pb.JobState]uint64{}
	for j := range s.data.State().AllJobs() {
		jobs[j.State]++
	}
	for _, state := range []pb.JobState{pb.JobState_JOB_STATE_QUEUED, pb.JobState_JOB_STATE_BACKOFF,
		pb.JobState_JOB_STATE_RUNNING, pb.JobState_JOB_STATE_SETTLED} {
		s.Jobs = append(s.Jobs, &pb.SurvivorJobs{State: state, Jobs: jobs[state]})
	}
}

// CountLogs counts the complete build logs in the node's state, and how many of them the state
// lists on none of the named members. A member may still have a copy that the state does not list.
func (s *Survivor) CountLogs(members ...string) (stored, missing int) {
	isOnMember := func(id string) bool {
		return slices.ContainsFunc(s.Members, func(m *pb.SurvivorMember) bool { return m.NodeId == id && slices.Contains(members, m.Name) })
	}
	for j := range s.data.State().AllJobs() {
		for i := range j.Attempts {
			log := j.Attempts[i].Log
			if log == nil || log.Expired {
				continue
			}
			stored++
			if !slices.ContainsFunc(log.Holders, isOnMember) {
				missing++
			}
		}
	}
	return stored, missing
}

// askOthers asks the other members for their state and the end of their Raft logs, and records the
// answers in s.Members.
func (s *Survivor) askOthers(ctx context.Context, cfg Config) {
	var others []*pb.SurvivorMember
	var addresses []string
	for _, m := range s.Members {
		if m.NodeId == s.NodeId {
			m.State = "this node"
			m.LastIndex = s.LastIndex
			m.LastTerm = s.LastTerm
			m.ClusterId = s.ClusterId
			continue
		}
		others = append(others, m)
		addresses = append(addresses, m.Address)
	}
	if len(others) == 0 {
		return
	}
	reports, err := surveyOthers(ctx, cfg, addresses...)
	for _, m := range others {
		if err != nil {
			m.Error = fmt.Sprint("not asked: ", err)
		} else {
			describeMember(m, reports)
		}
	}
}

// describeMember fills in m from the reports. It finds the member by id, even if its address has
// changed.
func describeMember(m *pb.SurvivorMember, reports []client.NodeReport) {
	m.Error = "not asked"
	for _, r := range reports {
		if st := r.Status; st.GetNodeId() == m.NodeId {
			m.Address = st.Address
			m.Error = ""
			m.State = st.State
			m.LastIndex = st.LastIndex
			m.LastTerm = st.LastTerm
			m.ClusterId = st.ClusterId
			return
		}
	}
	for _, r := range reports {
		switch {
		case r.Status.GetName() == m.Name:
			m.Error = "lost its data"
			return
		case r.Address != m.Address:
		case r.Err != nil:
			m.Error = client.Brief(r.Err)
		default:
			m.Error = r.Status.Name + " answers at its address"
		}
	}
}

// dropLogs deletes the build logs of attempts that the node's state does not know, because later
// attempts will reuse their numbers. It keeps the logs that undoing a recent restore would need.
func (s *Survivor) dropLogs(ctx context.Context) error {
	stored, err := disk.Open(disk.Options{Dir: filepath.Join(s.cfg.DataDir, logsDir), BudgetBytes: int64(s.cfg.LogBudget), Logger: s.log})
	if err != nil {
		return err
	}
	var lost []store.Key
	for k := range stored.Keys() {
		j, err := s.data.State().Job(fsm.JobID(k.Job))
		known := err == nil
		if known {
			_, known = j.Attempt(fsm.AttemptNo(k.Attempt))
		}
		if !known && !buildlog.IsKeptForUndo(s.data.State(), k) {
			lost = append(lost, k)
		}
	}
	return errors.Join(stored.Drop(lost...), stored.Sync(ctx), stored.Close())
}

// Alternative returns an error that describes a better option than recovering this node, or nil if
// the node knows of none.
func (s *Survivor) Alternative() error {
	voters := 0
	alive := 0
	newer := ""
	newest := s.logEnd()
	for _, m := range s.Members {
		if m.Suffrage == statename.Voter {
			voters++
			if m.State != "" {
				alive++
			}
		}
		if _, ok := s.recoveredOn(m); ok {
			return cmp.Or(s.MayFollow(m), fmt.Errorf("the cluster is already recovered on %s: add this node with --member %[1]s,%s", m.Name, s.Name))
		}
		if m.State == statename.NodeLeader {
			return fmt.Errorf("the cluster has a leader, %s: start this node, or if its data is damaged, run 'weir server reset' first", m.Name)
		}
		if end := (raftnode.LogEnd{Term: m.LastTerm, Index: m.LastIndex}); end.After(newest) {
			newer = m.Name
			newest = end
		}
	}
	switch {
	case alive > voters/2:
		return fmt.Errorf("with this node, %d of the %d voters are alive, which is a majority: start this node", alive, voters)
	case newer != "":
		return fmt.Errorf("the log of %s is newer, up to %v: stop that node and recover it instead", newer, newest)
	}
	return nil
}

// Recover makes this node the only voter of the cluster. The other survivors stay members, so that
// the cluster waits for their build logs.
func (s *Survivor) Recover(ctx context.Context, others []string) error {
	if err := s.dropLogs(ctx); err != nil {
		return err
	}
	id, err := s.data.Recover(others)
	if err != nil {
		return errors.Join(err, errors.New("the node is not recovered yet: repeat the command"))
	}
	s.RecoveredClusterId = string(id)
	return nil
}

// Member returns the member with this name, or nil.
func (s *Survivor) Member(name string) *pb.SurvivorMember {
	if i := slices.IndexFunc(s.Members, func(m *pb.SurvivorMember) bool { return m.Name == name }); i >= 0 {
		return s.Members[i]
	}
	return nil
}

func (s *Survivor) logEnd() raftnode.LogEnd {
	return raftnode.LogEnd{Term: s.LastTerm, Index: s.LastIndex}
}

func (s *Survivor) recoveredOn(m *pb.SurvivorMember) (kept raftnode.LogEnd, ok bool) {
	return raftnode.ClusterID(m.ClusterId).RecoveredFrom(raftnode.ClusterID(s.ClusterId))
}

// MayFollow checks that the cluster was recovered on another survivor, and that the recovery kept every
// entry this node has. Otherwise this node's build logs could be mistaken for those of later attempts.
func (s *Survivor) MayFollow(first *pb.SurvivorMember) error {
	switch kept, ok := s.recoveredOn(first); {
	case first.State == "":
		return fmt.Errorf("%s does not answer (%s): run this command there first, and start that node; "+
			"if it has moved, add its address to --join", first.Name, first.Error)
	case !ok:
		return fmt.Errorf("%s was not recovered from this node's cluster: "+
			"run this command there first; if you did, run 'weir server reset' here", first.Name)
	case s.logEnd().After(kept):
		return fmt.Errorf("%s was recovered up to %v, but this node has %v: "+
			"to give up the rest and this node's build logs, run 'weir server reset --force'", first.Name, kept, s.logEnd())
	case len(s.cfg.Join) == 0:
		return fmt.Errorf("this node would not find the cluster again: add %s to its join addresses", first.Address)
	}
	return nil
}

// Follow erases this node's data except its build logs, so that it joins the recovered cluster. The
// caller must have called MayFollow.
func (s *Survivor) Follow(ctx context.Context, first *pb.SurvivorMember, now time.Time) (err error) {
	if err := s.dropLogs(ctx); err != nil {
		return err
	}
	s.RecoveredClusterId = first.ClusterId
	s.OldData, err = s.data.Follow(raftnode.ClusterID(first.ClusterId), now)
	return err
}
