package scheduler

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/logstore"
	"github.com/weirbuild/weir/scheduler/logstore/disk"
	"github.com/weirbuild/weir/scheduler/state"
)

// Survivor is a stopped node whose cluster may have lost its majority for good.
type Survivor struct {
	cfg  Config
	log  hclog.Logger
	data *state.Survivor
	*pb.Survivor
}

// OpenSurvivor reads the node's data directory and asks the other members for their state. Of
// the configuration it needs DataDir, TLSDir and LogStore. The caller closes the survivor.
func OpenSurvivor(ctx context.Context, cfg Config, log hclog.Logger) (*Survivor, error) {
	data, err := state.OpenSurvivor(raftnode.Config{
		DataDir: cfg.DataDir, LogStore: cfg.LogStore, Name: cfg.Name, Advertise: cfg.advertised(), Logger: log,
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
	for _, m := range data.Members {
		member := &pb.SurvivorMember{NodeId: string(m.ID), Name: m.Name, Address: m.Address, Suffrage: "nonvoter"}
		if m.Voter {
			member.Suffrage = "voter"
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
	for _, state := range []pb.JobState{pb.JobState_JOB_STATE_QUEUED, pb.JobState_JOB_STATE_BACKOFF, pb.JobState_JOB_STATE_RUNNING, pb.JobState_JOB_STATE_SETTLED} {
		s.Jobs = append(s.Jobs, &pb.SurvivorJobs{State: state, Jobs: jobs[state]})
	}
}

// askOthers asks the other members how far their logs are.
func (s *Survivor) askOthers(ctx context.Context, cfg Config) {
	var others []*pb.SurvivorMember
	var addresses []string
	for _, m := range s.Members {
		if m.NodeId == s.NodeId {
			m.State, m.LastIndex = "this node", s.LastIndex
			continue
		}
		others, addresses = append(others, m), append(addresses, m.Address)
	}
	if len(others) == 0 {
		return
	}
	reports, err := survey(ctx, cfg, addresses)
	for _, m := range others {
		i := slices.IndexFunc(reports, func(r client.NodeReport) bool { return r.Address == m.Address })
		switch {
		case i < 0:
			m.Error = fmt.Sprint("not asked: ", err)
		case reports[i].Err != nil:
			m.Error = client.Brief(reports[i].Err)
		case reports[i].Status.NodeId != m.NodeId:
			m.Error = "lost its data"
		default:
			m.State, m.LastIndex = reports[i].Status.State, reports[i].Status.LastIndex
		}
	}
}

func survey(ctx context.Context, cfg Config, addresses []string) ([]client.NodeReport, error) {
	node, err := cfg.loadNode(hclog.NewNullLogger())
	if err != nil {
		return nil, err
	}
	cl, err := client.NewWithCredentials(addresses, node.Dialing(), client.Options{Agent: "weir/" + cfg.Version})
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	return cl.Survey(ctx), nil
}

// dropLogs drops the build logs of attempts that the node's state does not know: later attempts get
// the numbers of the lost ones.
func (s *Survivor) dropLogs(ctx context.Context) error {
	store, err := disk.Open(disk.Options{Dir: filepath.Join(s.cfg.DataDir, logsDir), BudgetBytes: int64(s.cfg.LogBudget), Logger: s.log})
	if err != nil {
		return err
	}
	var lost []logstore.Key
	for k := range store.Keys() {
		j, err := s.data.State().Job(fsm.JobID(k.Job))
		known := err == nil
		if known {
			_, known = j.Attempt(fsm.AttemptNo(k.Attempt))
		}
		if !known {
			lost = append(lost, k)
		}
	}
	return errors.Join(store.Drop(lost...), store.Sync(ctx), store.Close())
}

// Alternative returns a better way than the recovery of this node, or nil if there is none that
// the node knows.
func (s *Survivor) Alternative() error {
	voters, alive := 0, 0
	var newer *pb.SurvivorMember
	for _, m := range s.Members {
		if m.Suffrage == "voter" {
			voters++
			if m.State != "" {
				alive++
			}
		}
		if m.State == "leader" {
			return fmt.Errorf("the cluster has a leader, %s: start this node, or if its data is damaged, run 'weir server reset' first", m.Name)
		}
		if m.LastIndex > max(s.LastIndex, newer.GetLastIndex()) {
			newer = m
		}
	}
	switch {
	case alive > voters/2:
		return fmt.Errorf("with this node, %d of the %d voters are alive, which is a majority: start this node", alive, voters)
	case newer != nil:
		return fmt.Errorf("the log of %s is newer, with %d more entries: stop that node and recover it instead", newer.Name, newer.LastIndex-s.LastIndex)
	}
	return nil
}

// Recover makes this node the only member of the cluster.
func (s *Survivor) Recover(ctx context.Context) error {
	if err := s.dropLogs(ctx); err != nil {
		return err
	}
	id, err := s.data.Recover()
	if err != nil {
		return errors.Join(err, errors.New("the node is not recovered yet: repeat the command"))
	}
	s.RecoveredClusterId = string(id)
	return nil
}
