//go:build linux

package buildlog

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
	"github.com/weirbuild/weir/workerd/spool"
)

func (s *choosy) Append(k store.Key, offset int64, data []byte) (int64, error) {
	if s.n.full.Load() {
		return 0, store.ErrFull
	}
	return s.Store.Append(k, offset, data)
}

func (c *cluster) saveState() []byte {
	var b bytes.Buffer
	if _, err := c.store.Copy(nil).WriteTo(&b); err != nil {
		c.t.Fatal(err)
	}
	return b.Bytes()
}

func (c *cluster) restoreState(state []byte) {
	c.propose(&pb.Command{Op: &pb.Command_StageSnapshot{StageSnapshot: &pb.StageSnapshot{Upload: 1, Data: state}}})
	c.propose(&pb.Command{Op: &pb.Command_RestoreSnapshot{RestoreSnapshot: &pb.RestoreSnapshot{Upload: 1, Parts: 1, Undoable: true}}})
	for _, n := range c.runningNodes() {
		n.dropForeignLogs(true)
	}
}

// orphanOnFullDisk displaces a log on a single node with a full disk: it restores a state in
// which the log's job is still waiting. It returns the log's key, and the saved state that undoes
// the restore.
func orphanOnFullDisk(t *testing.T) (c *cluster, key store.Key, undo []byte) {
	c = newCluster(t, "n1")
	c.propose(&pb.Command{Op: &pb.Command_SetFeatureLevel{SetFeatureLevel: &pb.SetFeatureLevel{Level: fsm.UndoLevel}}})
	c.createPoolAndWorker(nil)
	job := c.submitWaitingJob()
	before := c.saveState()
	granted := c.propose(&pb.Command{Op: &pb.Command_GrantLease{GrantLease: &pb.GrantLease{Job: job, Worker: "w"}}})
	id := spool.ID{Lease: uint64(granted.Lease), Job: job, Attempt: 1}
	key = keyFor(id)
	n, digest, instance := c.node("n1"), sha256.Sum256([]byte(onlyCopy)), sha256.Sum256([]byte(instanceKey))
	if w := n.disk.Put([]store.Piece{{Key: key, Data: []byte(onlyCopy), End: &store.End{Bytes: int64(len(onlyCopy)), Digest: digest}}}); w[0].Err != nil {
		t.Fatal(w[0].Err)
	}
	c.finishAttempt(id, pb.OutcomeKind_OUTCOME_SUCCEEDED)
	c.propose(&pb.Command{Op: &pb.Command_SealLog{SealLog: &pb.SealLog{
		Lease: id.Lease, Holder: &pb.Holder{Pool: "p", Worker: "w", KeySha256: instance[:]},
		Bytes: int64(len(onlyCopy)), Sha256: digest[:], Holders: []string{"n1"},
	}}})
	undo = c.saveState()
	n.full.Store(true)
	c.restoreState(before)
	return c, key, undo
}

const onlyCopy = "the only copy\n"

func TestRestoreKeepsALogThatItCannotQuarantine(t *testing.T) {
	t.Parallel()
	c, key, undo := orphanOnFullDisk(t)
	n := c.node("n1")
	testenv.Must(t, n.dropCopy(key))
	if _, visible := n.Disk.Stat(key); visible || n.Unmoved() == "" {
		t.Errorf("the next attempt sees the log: %v; the warning is %q", visible, n.Unmoved())
	}
	if _, err := n.Disk.Append(key, 0, []byte("next")); !errors.Is(err, store.ErrFull) {
		t.Errorf("the next attempt's log: %v", err)
	}
	c.restoreState(undo)
	n.readComplete(fsm.JobID(key.Job), 1, onlyCopy)
	if text := n.Unmoved(); text != "" {
		t.Errorf("after the undo: %s", text)
	}
}

func TestRestoreSetsALogAsideOnceThereIsRoom(t *testing.T) {
	t.Parallel()
	for _, restart := range []bool{false, true} {
		c, key, undo := orphanOnFullDisk(t)
		n := c.node("n1")
		if restart {
			c.kill(n)
			n = c.start("n1", n.dir)
		}
		n.full.Store(false)
		testenv.WaitUntil(t, "the key to be free", func() bool { _, taken := n.disk.Stat(key); return !taken && n.Unmoved() == "" })

		n.full.Store(true) // The log must also survive while it cannot be moved back.
		c.restoreState(undo)
		if _, log := n.lookUpLog(key); (&term{Service: n.Service}).copiesOf(completeLog{key: key, log: log}, 0, nil, nil).all {
			t.Error("the audit would record the log as lost")
		}
		n.full.Store(false)
		testenv.WaitUntil(t, "the log to be back", func() bool { return n.Unmoved() == "" })
		n.readComplete(fsm.JobID(key.Job), 1, onlyCopy)
	}
}
