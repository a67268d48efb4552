//go:build linux

package clustersim

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"

	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
)

// raftLevel runs raftnode alone, under a state machine that hashes its commands.
type raftLevel struct {
	w           *world
	ledger      *ledger
	ballast     []byte // makes snapshots large
	lastCommand uint64
}

const largeCommand = 60 << 10

func newRaftLevel(w *world) *raftLevel {
	l := &raftLevel{w: w, ledger: newLedger(w.record), ballast: make([]byte, w.snapshotBytes)}
	_, err := rand.NewChaCha8([32]byte{}).Read(l.ballast)
	must(err)
	return l
}

func (l *raftLevel) openNode(p *process) (*raftnode.Node, func(context.Context) error, error) {
	w, m := l.w, p.machine
	identity, err := mtls.LoadNode(m.tlsFiles(), hclog.NewNullLogger())
	must(err)
	port, err := p.Listen("")
	must(err)
	mux := raftnode.NewMux(port, identity.ServerConfig(), p.log, nil)
	state := &chain{level: l, owner: p}
	p.service = state
	node, err := raftnode.Open(raftnode.Config{
		DataDir: p.dir, Name: m.name, Advertise: m.address, Join: p.join, BootstrapExpect: m.bootstrapExpect(),
		Profile: l.driftedProfile(), LogStore: w.store, SnapshotEntries: w.snapshotEntries,
		Raft: mux.Raft(), DialTLS: identity.ClientConfig, Dial: p.DialTCP, Faults: p.faults, Logger: p.log,
	}, state)
	return node, func(ctx context.Context) error { return serveNode(ctx, node, mux) }, err
}

// driftedProfile imitates a clock that runs too fast or too slowly.
func (l *raftLevel) driftedProfile() raftnode.Profile {
	profile := l.w.profile
	speed := 1 + l.w.timerDrift*(2*l.w.noise.fraction()-1)
	for _, timeout := range []*time.Duration{&profile.Heartbeat, &profile.Election, &profile.Lease, &profile.RPC} {
		*timeout = time.Duration(float64(*timeout) / speed)
	}
	return profile
}

func serveNode(ctx context.Context, node *raftnode.Node, mux *raftnode.Mux) error {
	var parts sync.WaitGroup
	defer parts.Wait()
	serving, stop := context.WithCancel(context.Background())
	defer stop()
	server := grpc.NewServer(grpc.Creds(raftnode.ServerCredentials()))
	defer server.Stop()
	pb.RegisterMembershipServer(server, raftnode.NewMembershipServer(node))
	// Both fail when the process is killed.
	parts.Go(func() { _ = mux.Run(serving) })
	parts.Go(func() { _ = server.Serve(mux.GRPC()) })
	return node.Run(ctx, func(term context.Context) error {
		<-term.Done()
		return nil
	})
}

func (l *raftLevel) startLoad() {
	w, d := l.w, l.w.noise.fork()
	w.repeat(func() time.Duration {
		if !w.isIdle {
			l.proposeAndRead(d)
		}
		return d.upTo(2 * w.loadPause)
	})
}

func (l *raftLevel) proposeAndRead(d *dice) {
	for _, m := range l.w.claimants() {
		size := 0
		if d.chance(l.w.largeShare) {
			size = largeCommand
		}
		l.proposeCommand(m.proc, size, func() {})
		if d.chance(0.5) {
			go l.checkRead(m.proc, m.node().Verify)
		}
	}
	if m := pick(d, l.w.machines...); m.node() != nil && d.chance(0.02) {
		go l.checkRead(m.proc, m.node().CatchUp)
	}
}

func (l *raftLevel) proposeProbe(p *process, onCommit func()) { l.proposeCommand(p, 0, onCommit) }

func (l *raftLevel) proposeCommand(p *process, padding int, onCommit func()) {
	l.lastCommand++
	id := l.lastCommand
	command := append(binary.BigEndian.AppendUint64(nil, id), make([]byte, padding)...)
	p.node.Load().ProposeAsync(command, func(result any, err error) {
		switch {
		case p.isDead():
		case err == nil:
			l.ledger.recordAcknowledged(result.(uint64))
			onCommit()
		case !errors.Is(err, raftnode.ErrUnknownOutcome):
			l.ledger.recordRefused(id, err)
		}
	})
}

// checkRead checks that a confirmed read shows all that was acknowledged before it began.
func (l *raftLevel) checkRead(p *process, confirm func(context.Context) error) {
	ctx, cancel := context.WithTimeout(p.life, 10*time.Second)
	defer cancel()
	before := l.ledger.lastAcknowledged()
	if confirm(ctx) != nil || p.isDead() {
		return
	}
	if index := chainIndex(p); index < before {
		l.w.report("stale-read", "%s shows entry %d, but entry %d was acknowledged before", p.host.name, index, before)
	}
}

func (l *raftLevel) prepareOperation(op operation, m *machine, _ bool) func(context.Context) error {
	claimants := l.w.claimants()
	if len(claimants) == 0 {
		return nil
	}
	leader := pick(l.w.noise, claimants...).node()
	members := leader.Members()
	i := slices.IndexFunc(members, func(member raftnode.Member) bool { return member.Name == m.name })
	if i < 0 {
		return nil
	}
	return func(ctx context.Context) error {
		switch op {
		case transferTo:
			return leader.Transfer(ctx, m.name)
		case demote:
			return leader.Demote(ctx, members[i].ID, true)
		case remove:
			return leader.Remove(ctx, m.name, true)
		default:
			return leader.PromoteAbsent(ctx, members[i].ID)
		}
	}
}

// verifyEnd waits until all nodes have applied a last command, whose hash covers all earlier ones.
func (l *raftLevel) verifyEnd() {
	w := l.w
	if !w.awaitService(w.machines) {
		w.abort("no-majority", "%s", w.describeNodes())
	}
	last := l.ledger.lastAcknowledged()
	w.await("lags", settleLimit, func() string {
		w.resetRemovedNodes()
		for _, m := range w.running() {
			if index := chainIndex(m.proc); index < last {
				return fmt.Sprintf("%s has entry %d of %d", m.name, index, last)
			}
		}
		return ""
	})
	l.ledger.checkNothingIsLost(last)
}

// demandService is served when a leader commits, and one of the sound nodes is that leader or can call it.
func (l *raftLevel) demandService(sound []*machine) (isServed func() bool) {
	w, hasCommitted, hasReachedLeader := l.w, false, false
	return func() bool {
		claimants := w.claimants()
		for _, m := range claimants { // a slow leader may commit only during a later call
			l.proposeProbe(m.proc, func() { w.after(0, func() { hasCommitted = true }) })
		}
		if len(claimants) == 0 || !w.runUntil(w.beats(2), func() bool { return hasCommitted }) {
			return false
		}
		hasCommitted = false
		for _, m := range sound {
			if node := m.node(); node != nil {
				life := m.proc.life
				go func() {
					if node.CatchUp(life) == nil {
						w.after(0, func() { hasReachedLeader = true })
					}
				}()
			}
		}
		return w.runUntil(w.beats(2), func() bool { return hasReachedLeader })
	}
}
