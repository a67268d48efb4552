package fleet

import (
	"context"
	"crypto/x509"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/cli/internal/credentials/tlsdir"
	"github.com/weirbuild/weir/proto/pb"
)

const (
	// startTime is how long a process takes to become ready. It exceeds settleTime, because staying
	// up does not prove readiness.
	startTime = settleTime + 2*time.Second
	buildTime = 20 * time.Second
	parallel  = 3 // the value of --parallel; more than half of the pool
)

var featureLevels = map[setup.Build]uint32{earlyBuild: 21, oldBuild: 22, newBuild: 23}

// world is an in-memory fake of a cluster that runs on synctest's simulated clock. It fails the
// test whenever a promise of docs/operate/upgrade.md is broken.
type world struct {
	t   *testing.T
	dir clusterDir

	mu             sync.Mutex
	machines       []*fakeMachine
	nodes, workers []*fakeService
	leader         *fakeService
	elections      int
	level          uint32
	lastPID        int
	events         int
	sshUser        string       // the only user that may log in; if empty, any user may
	goneWorkers    []*pb.Worker // workers that the cluster lists but that have no machine
}

type fakeMachine struct {
	name           string
	installed      setup.Build
	services       map[string]*fakeService // by systemd unit
	lockedBy       *fakeShell
	stored, served *x509.Certificate
	isGone         bool
	sshName        string // name under which ssh knows the machine; if empty, the same as name
}

type fakeService struct {
	*fakeMachine
	process                       setup.Process
	startedAt                     time.Time
	starts, builds                int
	isReady, isDraining, isPaused bool
	fault                         fault
	pool                          string
	hasShell                      bool          // its only job is a shell of client ada
	jobsTake                      time.Duration // how long its jobs run after the drain begins; if 0, buildTime each
	hasLeft                       bool          // the cluster no longer lists it
	configError                   error
}

// fault is what happens when a service starts the new weir.
type fault string

const (
	crashes  fault = "crashes"
	hangs    fault = "hangs"
	vanishes fault = "vanishes"
)

// newWorld has three nodes, of which n2 leads, and five workers: n3, w1, w2 and w3 are busy, and w4 is paused.
func newWorld(t *testing.T) *world {
	w := &world{t: t, dir: clusterDir(t.TempDir()), level: featureLevels[oldBuild]}
	for name := range strings.FieldsSeq("n1 n2 n3 w1 w2 w3 w4") {
		cert := &x509.Certificate{NotAfter: time.Now().Add(365 * tlsdir.Day)}
		m := &fakeMachine{name: name, installed: oldBuild, services: map[string]*fakeService{}, stored: cert, served: cert}
		w.machines = append(w.machines, m)
		if name[0] == 'n' {
			w.nodes = append(w.nodes, w.addService(m, setup.NodeService))
		}
		if name[0] == 'w' || name == "n3" {
			w.workers = append(w.workers, w.addService(m, setup.WorkerService))
		}
	}
	for _, s := range w.workers[:4] {
		s.builds = 1
	}
	w.leader, w.workers[4].isPaused = w.nodes[1], true
	return w
}

func (w *world) addService(m *fakeMachine, unit setup.Service) *fakeService {
	w.lastPID++
	m.services[unit.Unit] = &fakeService{fakeMachine: m, pool: "linux", isReady: true, startedAt: time.Now().Add(-time.Hour),
		process: setup.Process{Build: oldBuild, PID: w.lastPID, Program: setup.PackagedProgram, RestartsItself: true}}
	return m.services[unit.Unit]
}

func (w *world) expect(isKept bool, format string, args ...any) {
	w.t.Helper()
	if !isKept {
		w.t.Errorf(format, args...)
	}
}

func count(services []*fakeService, matches func(*fakeService) bool) int {
	return len(slices.DeleteFunc(slices.Clone(services), func(s *fakeService) bool { return !matches(s) }))
}

func isWorking(s *fakeService) bool { return s.isReady && !s.isDraining }

func isUpgraded(s *fakeService) bool { return s.isReady && s.process.Build == newBuild }

// after calls change when d has passed, unless the service's process has changed by then.
func (w *world) after(d time.Duration, s *fakeService, change func()) {
	pid := s.process.PID
	time.AfterFunc(d, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if s.process.PID == pid {
			change()
			w.settle()
		}
	})
}

// settle is called after every event. It lets the fake cluster react, for example by electing a
// leader, and then checks the invariants.
func (w *world) settle() {
	w.events++
	if i := slices.IndexFunc(w.nodes, isWorking); i >= 0 && !w.leader.isReady {
		w.leader = w.nodes[i]
		w.elections++
	}
	if count(w.nodes, isUpgraded) == len(w.nodes) {
		w.level = featureLevels[newBuild]
	}
	away := len(w.workers) - count(w.workers, isWorking)
	shells := count(w.workers, func(s *fakeService) bool { return s.hasShell && s.isDraining })
	w.expect(count(w.nodes, isWorking) > len(w.nodes)/2, "the cluster has lost its majority")
	for _, s := range w.workers {
		size := count(w.workers, func(other *fakeService) bool { return other.pool == s.pool })
		working := count(w.workers, func(other *fakeService) bool { return other.pool == s.pool && isWorking(other) })
		w.expect(size-working <= max(size/2, 1), "%d workers of pool %s are away at once", size-working, s.pool)
	}
	w.expect(away-shells <= 1 || count(w.workers, isUpgraded) > 0, "%d workers are away, and none works with the new weir", away)
}

func (w *world) restart(s *fakeService) {
	w.expect(s.builds == 0, "worker %s restarts while it is busy", s.name)
	w.expect(featureLevels[s.installed] >= w.level, "%s starts a weir that cannot read the cluster's state", s.name)
	w.lastPID++
	s.starts++
	s.process.Build, s.process.PID, s.process.HasFailed = s.installed, w.lastPID, false
	s.startedAt, s.isReady, s.isDraining = time.Now(), false, false
	switch s.fault {
	case "":
		w.after(startTime, s, func() { s.isReady = true })
	case crashes:
		w.after(time.Second, s, func() { s.process.Build, s.process.PID, s.process.HasFailed = setup.Build{}, 0, true })
	case vanishes:
		s.isGone = true
	}
}

// drain has a worker restart when its builds have ended.
func (w *world) drain(s *fakeService, buildsEndIn time.Duration) {
	s.isDraining = true
	w.after(buildsEndIn, s, func() {
		s.builds, s.hasShell = 0, false
		w.restart(s)
	})
}

// operator is one run of a weir setup command against the fake cluster. It is interrupted at step
// stopAt, unless that is 0.
type operator struct {
	*world
	stopAt int
	// If dies is set, the interruption kills the command: the step still takes effect, and the
	// remote shells linger. Otherwise it is a Ctrl-C, which ends the shells before the step.
	dies bool

	refusedRemovals int // how many more removals of a member the cluster refuses

	options MaintenanceOptions // only the options for logging in are used
	said    strings.Builder
	logins  []string // the ssh destinations that the command has tried

	cancel  context.CancelFunc
	note    *interruptNote
	steps   int
	askedAt map[string]int // for each call, the value of world.events when it was last made
}

var errConnectionLost = errors.New("lost the connection")

func (o *operator) isInterrupted() bool { return o.stopAt > 0 && o.steps >= o.stopAt }

// step runs do as one step of the command, unless the command has been interrupted. Repeating a
// call while the cluster does not change, as when polling, counts as a single step.
func (o *operator) step(call string, do func()) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.isInterrupted() {
		return errConnectionLost
	}
	if at, ok := o.askedAt[call]; !ok || at != o.events {
		o.askedAt[call] = o.events
		o.steps++
	}
	if !o.isInterrupted() {
		do()
		return nil
	}
	if o.dies {
		do()
	}
	o.cancel()
	return errConnectionLost
}

// noteChange is called after each change that a command makes. It checks that the command holds the
// nodes' locks, and has updated its message for an interruption.
func (o *operator) noteChange() {
	o.expect(!strings.Contains(o.note.describeInterruption(), "nothing has been changed"), "after a change, Ctrl-C would say that there was none")
	for _, n := range o.nodes {
		isLocked := n.lockedBy != nil && n.lockedBy.o == o
		o.expect(isLocked || n.isGone || n.hasLeft, "something is changed while %s is not locked", n.name)
	}
	o.settle()
}
