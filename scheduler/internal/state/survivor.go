package state

import (
	"fmt"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
)

// Survivor is the state of a stopped node whose cluster has permanently lost its majority.
type Survivor struct {
	*raftnode.Survivor
	machine *machine
}

// OpenSurvivor reads the data directory of a stopped node. The caller closes the survivor.
func OpenSurvivor(cfg raftnode.Config) (*Survivor, error) {
	if cfg.Logger == nil {
		cfg.Logger = hclog.NewNullLogger()
	}
	s := &Survivor{machine: emptyMachine(cfg.Logger, &clock{}, func() time.Duration { return 0 }, &subscriptions{})}
	var err error
	if s.Survivor, err = raftnode.OpenSurvivor(cfg, s.machine); err != nil {
		return nil, err
	}
	return s, nil
}

// State is the state after the last entry of the log.
func (s *Survivor) State() *fsm.State { return s.machine.state }

// Recover makes this node the only voter of its cluster. New jobs and leases get higher numbers than
// any that the lost members may have assigned, and the recovery is recorded in the audit log.
func (s *Survivor) Recover(others []string) (raftnode.ClusterID, error) {
	var commands [][]byte
	skip := fsm.JobsToSkip(time.Now().UnixMilli() - s.State().Now())
	for _, c := range []*pb.Command{
		{MinLevel: fsm.BaseLevel, Op: &pb.Command_BumpEpoch{BumpEpoch: &pb.BumpEpoch{SkipJobs: skip}}},
		{
			Actor: &pb.Actor{Capability: "node:" + s.Self.Name, From: "weir server recover"},
			Op: &pb.Command_RecordChange{RecordChange: &pb.RecordChange{
				Action: "cluster.recover", Target: s.Self.Name, Detail: fmt.Sprintf("last_index=%d members_before=%d", s.Last, len(s.Members)),
			}},
		},
	} {
		data, err := proto.Marshal(c) // no timestamp, so the state's time does not change
		if err != nil {
			return "", fmt.Errorf("recover: %w", err)
		}
		commands = append(commands, data)
	}
	return s.Survivor.Recover(others, commands...)
}
