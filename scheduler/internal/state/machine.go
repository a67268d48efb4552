package state

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
)

// machine adapts fsm.State to a Raft node.
type machine struct {
	log   hclog.Logger
	clock *clock
	mono  func() time.Duration // this machine's monotonic clock
	subs  *subscriptions

	unreadable func(error) // see raftnode.Config.Unreadable; may be nil

	history  *history
	presence *presence
	hashes   *hasher
	restored bool // a command in the current entry has restored a snapshot

	cloning sync.Mutex // two calls of Clone must not overlap
	state   *fsm.State // guarded by the node's lock
}

var _ raftnode.Machine = (*machine)(nil)

func emptyMachine(log hclog.Logger, clock *clock, mono func() time.Duration, subs *subscriptions) *machine {
	return &machine{
		log: log.Named("state"), clock: clock, mono: mono, subs: subs,
		history: newHistory(), presence: newPresence(), hashes: newHasher(), state: fsm.New(),
	}
}

// Apply returns a *fsm.Result for each command.
func (m *machine) Apply(index uint64, commands [][]byte) []any {
	results := make([]fsm.Result, len(commands))
	boxed := make([]any, len(commands))
	defer m.annotatePanic(index)
	before := m.state.Now()
	m.state.Begin()
	for i, data := range commands {
		results[i] = m.applyCommand(data)
		boxed[i] = &results[i]
	}
	m.clock.observeStateTime(m.state.Now(), m.state.TimeEpoch(), m.mono())
	events := m.state.Events()
	if m.restored { // A restore emits no events for most of its changes, so subscribers must reload.
		m.restored = false
		m.subs.markAllLost()
		m.log.Info("the state was restored from a snapshot file", "index", index)
	} else {
		m.subs.publishEvents(events)
	}
	m.history.addEntry(index, events, m.state)
	for _, ofCommand := range events {
		for i := range ofCommand {
			m.presence.recordEvent(&ofCommand[i], m.state.Now())
		}
	}
	if m.hashes.isDue(before, m.state.Now()) {
		m.hashes.queueState(index, m.cloneState())
	}
	return boxed
}

// annotatePanic is deferred by Apply. It logs why this node cannot apply an entry, and panics again.
// If the node skipped the entry instead, its state would diverge from the others' forever.
func (m *machine) annotatePanic(index uint64) {
	r := recover()
	if r == nil {
		return
	}
	if why, _ := r.(string); strings.HasSuffix(why, "upgrade this node") { // any other panic is a bug
		if m.unreadable != nil {
			m.unreadable(fmt.Errorf("entry %d of the log: %v", index, r))
		}
		m.log.Error("this node cannot apply an entry of the log and stops, so that its state does not diverge; "+
			"upgrade this node and start it again",
			"index", index, "reason", r)
	}
	panic(fmt.Sprintf("entry %d of the log: %v", index, r))
}

func (m *machine) applyCommand(data []byte) fsm.Result {
	c := new(pb.Command)
	if err := proto.Unmarshal(data, c); err != nil {
		panic(fmt.Sprintf("the command is not readable (%v): upgrade this node", err))
	}
	r := m.state.ApplyNext(c)
	if c.GetRestoreSnapshot() != nil && r.Refusal == nil {
		m.restored = true
	}
	return r
}

// cloneState returns a copy of the state that can be read without a lock. It must be called within a View.
func (m *machine) cloneState() *fsm.State {
	m.cloning.Lock()
	defer m.cloning.Unlock()
	return m.state.Clone()
}

func (m *machine) Snapshot() raftnode.Snapshot { return snapshot{m.cloneState()} }

// RestoredAt is called after Restore with the index of the last entry in the restored state.
func (m *machine) RestoredAt(index uint64) { m.history.resetAt(index) }

func (m *machine) Restore(r io.Reader) error {
	next := fsm.New()
	if err := next.Restore(r); err != nil {
		return err
	}
	m.state = next
	m.presence = newPresence()
	m.clock.observeStateTime(next.Now(), next.TimeEpoch(), m.mono())
	m.subs.markAllLost()
	return nil
}

type snapshot struct{ state *fsm.State }

func (s snapshot) WriteTo(w io.Writer) (int64, error) { return s.state.WriteTo(w) }
func (s snapshot) Release()                           {}
