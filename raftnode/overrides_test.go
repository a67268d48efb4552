package raftnode

import (
	"errors"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

func TestPipeliningIsOff(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1, func(*Config) {})
	c.startAll()
	c.propose("first")
	if _, err := c.nodes[0].node.wire.AppendEntriesPipeline("n2", "127.0.0.1:1"); !errors.Is(err, raft.ErrPipelineReplicationNotSupported) {
		t.Errorf("asked for a pipeline: %v", err)
	}
}

var errUnreadable = errors.New("entry 1 is unreadable")

// unreadableLog is a log whose first entry cannot be read.
type unreadableLog struct{ *raft.InmemStore }

func (s unreadableLog) GetLog(index uint64, l *raft.Log) error {
	if index == 1 {
		return errUnreadable
	}
	return s.InmemStore.GetLog(index, l)
}

func TestUnreadableEntryIsAnErrorThatNamesTheFile(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1, func(*Config) {})
	c.startAll()
	n, log := c.nodes[0].node, unreadableLog{raft.NewInmemStore()}
	must(t, log.StoreLogs([]*raft.Log{{Index: 1, Term: 1}, {Index: 2, Term: 1}}))
	config := raft.DefaultConfig()
	config.LocalID, config.Logger = "n1", hclog.NewNullLogger()
	_, wire := raft.NewInmemTransport("")
	err := func() (err error) {
		defer n.recoverUnreadable(&err)
		_, err = raft.NewRaft(config, &raft.MockFSM{}, log, log, raft.NewInmemSnapshotStore(), wire)
		return err
	}()
	if !errors.Is(err, errUnreadable) || !strings.Contains(err.Error(), n.store.LogPath()) {
		t.Errorf("got %v, want the cause and the file", err)
	}
}
