//go:build linux

package clustersim

import (
	"context"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/protocol/timelimit"
	"github.com/weirbuild/weir/internal/simulated"
	"github.com/weirbuild/weir/internal/testenv/issuertest"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler"
)

const (
	poolName    = "linux"
	poolWorkers = 2
	workerSlots = 3
	// filesAgent begins the name under which a worker dials for transfers of files.
	filesAgent = "weir-worker/"
)

// clusterLevel runs real servers, workers and clients. Only the builds are imitated.
type clusterLevel struct {
	w         *world
	endpoints sync.Map // the *endpoint of each worker and of the office, by name
	builds    *buildAccount
	visits    *visitAccount
	waits     *waitCheck
	issuer    *issuertest.Issuer

	admin, submitter *client.Client
	adminAccess      capability.Capability
	unusedAccesses   []workerAccess
	workers          []*worker
	sessions         map[*endpoint]*workerSession
	stopsDue         map[fsm.LeaseID]time.Time // when a leader's state first showed that a lease must stop
	witness          witness
	jobs             []*job
	versions         [sourceFiles]int // of the files of the project that clients upload
	wrongClock       *machine         // nil: all clocks are nearly right
	clockCorrected   time.Time
	isClosing        bool // no more jobs are submitted
}

// office is the host of all clients.
const office = "office"

func newClusterLevel(w *world) *clusterLevel {
	l := &clusterLevel{w: w, builds: &buildAccount{record: w.record, byLease: map[uint64]*build{}}}
	l.sessions, l.stopsDue = map[*endpoint]*workerSession{}, map[fsm.LeaseID]time.Time{}
	l.visits = &visitAccount{byLease: map[fsm.LeaseID]*visit{}}
	l.waits = newWaitCheck(l)
	l.issuer = issuertest.New("https://issuer.test")
	simulated.Network = func(caller string) simulated.DialFunc {
		e, _ := l.endpoints.Load(caller)
		if strings.HasPrefix(caller, filesAgent) {
			return e.(*endpoint).dialForFiles
		}
		return e.(*endpoint).Dial
	}
	return l
}

func serverOf(p *process) *scheduler.Server { return p.service.(*scheduler.Server) }

func (l *clusterLevel) configureNode(m *machine, dir string) scheduler.Config {
	w := l.w
	c := scheduler.Default()
	c.DataDir, c.TLSDir = dir, m.tlsDir
	c.Listen, c.HTTPListen, c.Gossip = m.address, "", false
	c.Profile, c.LogStore, c.SnapshotEntries = w.profile.Name, w.store, w.snapshotEntries
	if w.hasZones {
		c.Zone = fmt.Sprint("zone", m.number%3)
	}
	return c
}

func (l *clusterLevel) openNode(p *process) (*raftnode.Node, func(context.Context) error, error) {
	m := p.machine
	c := l.configureNode(m, p.dir)
	c.Join, c.BootstrapExpect = p.join, m.bootstrapExpect()
	hooks := scheduler.Hooks{Listen: p.Listen, Dial: p.DialTCP, Faults: p.faults, Wall: m.wallClock, SweepEvery: l.w.sweepEvery}
	hooks.IssuerTransport = l.issuer
	s, err := scheduler.Open(c, p.log, hooks)
	if err != nil {
		return nil, nil, err
	}
	p.service = s
	return s.Store().Node(), s.Run, nil
}

func (l *clusterLevel) addOutsider(name string, userTimeout time.Duration) *host {
	h := l.w.net.addHost(name, fmt.Sprintf("127.0.2.%d:1", len(l.w.outside)+1), userTimeout)
	l.w.outside = append(l.w.outside, h)
	return h
}

func (l *clusterLevel) startLoad() {
	w := l.w
	l.endpoints.Store(office, w.net.boot(l.addOutsider(office, 0)))
	for _, m := range w.machines {
		m.skew.Store(int64(w.noise.upTo(2*ordinarySkew) - ordinarySkew))
	}
	w.await("level-stays-low", time.Minute, func() (why string) {
		serverOf(w.machines[0].proc).Store().View(func(s *fsm.State) {
			if s.FeatureLevel() < fsm.FeatureLevel {
				why = fmt.Sprint("the cluster has feature level ", s.FeatureLevel())
			}
		})
		return why
	})
	first := w.machines[0]
	w.runBeside(func() { l.setUpCluster(first) })
	for i := range poolWorkers {
		l.addWorker(fmt.Sprint("w", i+1))
	}
	l.startWitness()
	d := w.noise.fork()
	w.repeat(func() time.Duration {
		l.submitNextJob(d)
		return d.upTo(2 * w.loadPause)
	})
	w.repeat(func() time.Duration {
		l.inspectLeaders()
		l.waits.inspectWaits()
		return w.beats(1)
	})
}

// setUpCluster does what an operator does with a new cluster.
func (l *clusterLevel) setUpCluster(first *machine) {
	ctx := context.Background()
	options := client.Options{RetryFor: time.Hour, Agent: office}
	identity, err := mtls.LoadNode(first.tlsFiles(), hclog.NewNullLogger())
	must(err)
	local, err := client.NewWithCredentials([]string{first.address}, identity.Dialing(), options)
	must(err)
	defer local.Close()
	l.adminAccess = makeCapability(func(hash []byte) (*pb.NewCapability, error) {
		return local.Admin().AdminInit(ctx, &pb.AdminInitRequest{TokenSha256: hash})
	})
	l.admin, err = client.New(l.adminAccess, options)
	must(err)

	limit := int64(l.w.maxQueued)
	config := &pb.PoolConfig{MaxQueued: limit, MaxQueuedPerClient: limit, MaxStoredPerClientBytes: l.w.storageLimit}
	_, err = l.admin.Admin().CreatePool(ctx, &pb.CreatePoolRequest{Name: poolName, Config: config})
	must(err)
	_, err = l.admin.Admin().CreatePool(ctx, &pb.CreatePoolRequest{Name: witnessPool})
	must(err)
	_, err = l.admin.Admin().AddClient(ctx, &pb.AddClientRequest{Name: "ci"})
	must(err)
	_, err = l.admin.Members().SetAutopilot(ctx, &pb.AutopilotSettings{StableAfterMs: new(l.w.stableAfter.Milliseconds())})
	must(err)

	grant := func(request *pb.CreateCapabilityRequest) (access capability.Capability, id string) {
		access = makeCapability(func(hash []byte) (*pb.NewCapability, error) {
			request.TokenSha256 = hash
			made, err := l.admin.Admin().CreateCapability(ctx, request)
			id = made.GetCapability().GetId()
			return made, err
		})
		return access, id
	}
	for range poolWorkers + spareAccesses {
		secret, id := grant(&pb.CreateCapabilityRequest{Kind: pb.CapabilityKind_CAPABILITY_WORKER, Pools: []string{poolName}})
		l.unusedAccesses = append(l.unusedAccesses, workerAccess{id, secret})
	}
	l.witness.access, _ = grant(&pb.CreateCapabilityRequest{Kind: pb.CapabilityKind_CAPABILITY_WORKER, Pools: []string{witnessPool}})
	submitAccess, _ := grant(&pb.CreateCapabilityRequest{Kind: pb.CapabilityKind_CAPABILITY_SUBMIT, Client: "ci"})
	l.submitter, err = client.New(submitAccess, options)
	must(err)
}

// makeCapability has create register a new token, and returns its capability.
func makeCapability(create func(hash []byte) (*pb.NewCapability, error)) capability.Capability {
	token := capability.NewToken()
	hash, err := hex.DecodeString(token.Hash())
	must(err)
	made, err := create(hash)
	must(err)
	pin, err := mtls.ParsePin(made.CaPins[0])
	must(err)
	full, err := capability.New(token, made.Addresses, []mtls.Pin{pin})
	must(err)
	return full
}

// proposeProbe bypasses the client, so that it measures the nodes alone.
func (l *clusterLevel) proposeProbe(p *process, onCommit func()) {
	serverOf(p).Store().ProposeAsync(&pb.Command{Op: &pb.Command_Tick{Tick: &pb.Tick{}}}, func(_ fsm.Result, err error) {
		if err == nil && !p.isDead() {
			onCommit()
		}
	})
}

func (l *clusterLevel) prepareOperation(op operation, m *machine, force bool) func(context.Context) error {
	members := l.admin.Members()
	return func(ctx context.Context) (err error) {
		switch op {
		case transferTo:
			_, err = members.TransferLeadership(ctx, &pb.TransferLeadershipRequest{To: m.name})
		case remove:
			_, err = members.RemoveMember(ctx, &pb.RemoveMemberRequest{Member: m.name, Force: force})
		default:
			_, err = members.SetVote(ctx, &pb.SetVoteRequest{Member: m.name, Voter: op == promote, Force: force})
		}
		return err
	}
}

// ordinarySkew is how far any node's clock may be from the true time.
const ordinarySkew = 300 * time.Millisecond

// setClockWrong sets one node's wall clock ahead or back. The cluster follows most voters' clocks, so
// the error is small if a change of the members could leave that node as the only voter.
func setClockWrong(f *activeFault) func() {
	l := f.w.level.(*clusterLevel)
	// One comparison of the clocks must not read two wrong ones, which could be a majority.
	if l.wrongClock != nil || time.Since(l.clockCorrected) < timelimit.Status.At(timelimit.WAN) {
		return f.skip()
	}
	limit := 24 * time.Hour
	if f.w.mayAlterMembers {
		limit = maxTimeError / 2
	}
	jump := (pick[time.Duration](f.dice, 1, -1) * f.dice.between(time.Second, limit)).Round(time.Millisecond)
	f.title += fmt.Sprint(" by ", jump)
	l.wrongClock = f.target
	f.target.skew.Add(int64(jump))
	return func() {
		l.wrongClock, l.clockCorrected = nil, time.Now()
		f.target.skew.Add(-int64(jump))
	}
}

// maxTimeError is how far the cluster's time may be ahead of the true time.
const maxTimeError = 10 * time.Second

// inspectLeaders checks what must be true of a leader's state at any moment.
func (l *clusterLevel) inspectLeaders() {
	l.w.noteMembers()
	for _, m := range l.w.claimants() {
		s := serverOf(m.proc).Store().Copy(nil)
		if ahead := time.Until(time.UnixMilli(s.Now())); ahead > maxTimeError {
			l.w.report("time-ahead", "the cluster's time on %s is %v ahead", m.name, ahead)
		}
		if stored := s.StorageOf(poolName, "ci").Bytes; l.w.storageLimit > 0 && stored > l.w.storageLimit {
			l.w.report("unbounded", "the client stores %d bytes, and its limit is %d", stored, l.w.storageLimit)
		}
		l.inspectJobs(s)
		l.cancelLateSubmits(s)
		l.inspectStops(s)
		l.inspectSessions(m.node().Status().Term)
	}
}

func (l *clusterLevel) verifyEnd() {
	w := l.w
	l.isClosing = true
	var state *fsm.State
	w.await("job-hangs", 10*time.Minute, func() string {
		leader := w.leader()
		if leader == nil || !w.commits() || w.leader() != leader {
			return "there is no leader"
		}
		state = serverOf(leader.proc).Store().Copy(nil)
		return l.findUnfinishedJob(state)
	})
	l.waits.isOff = true // a restore or a recovery may follow, which rewrites the attempts
	if err := state.Check(); err != nil {
		w.report("state-unsound", "%v", err)
	}
	w.awaitAllReady()
	l.verifyJobs(state)
	l.awaitEqualStates()
	l.verifyCacheMaps()
}

// awaitEqualStates waits until all nodes have the same state, of which the cache map is a part.
func (l *clusterLevel) awaitEqualStates() {
	w := l.w
	w.await("states-differ", settleLimit, func() string {
		w.resetRemovedNodes()
		var hashes []string
		for _, m := range w.running() {
			hashes = append(hashes, fmt.Sprintf("%.4x", serverOf(m.proc).Store().Copy(nil).Hash()))
		}
		if len(slices.Compact(slices.Clone(hashes))) > 1 {
			return fmt.Sprint("the states have the hashes ", hashes)
		}
		return ""
	})
}
