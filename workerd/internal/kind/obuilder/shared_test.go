//go:build linux

package obuilder_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/kind/obuilder"
)

// runningBuild is a build in progress.
type runningBuild struct {
	*output
	leave context.CancelCauseFunc
	ended chan struct{}
	id    string
	err   error
}

var errLeft = errors.New("left")

func (b *fixture) start(r obuilder.Request) *runningBuild {
	ctx, leave := context.WithCancelCause(b.Context())
	s := &runningBuild{output: newOutput(), leave: leave, ended: make(chan struct{})}
	go func() {
		defer close(s.ended)
		s.id, s.err = b.Build(ctx, r, s)
	}()
	return s
}

func (b *fixture) awaitOutput(s *runningBuild, text string) {
	b.Helper()
	ctx, cancel := context.WithTimeout(b.Context(), time.Minute)
	defer cancel()
	if err := s.await(ctx, text); err != nil {
		b.Fatalf("no %q in the log: %v\n%s", text, err, s)
	}
}

var identifier = regexp.MustCompile(`\n[0-9a-f]{8}-[0-9a-f-]{27}\n`)

// awaitIdentifier waits for the random identifier that a gated step prints. A build whose log has
// the identifier has joined that run of the step.
func (b *fixture) awaitIdentifier(s *runningBuild) string {
	b.Helper()
	ctx, cancel := context.WithTimeout(b.Context(), time.Minute)
	defer cancel()
	for {
		if id := identifier.FindString(s.String()); id != "" {
			return id
		}
		select {
		case <-s.changed:
		case <-ctx.Done():
			b.Fatalf("no identifier in the log:\n%s", s)
		}
	}
}

// gate blocks a step until the test opens it.
type gate struct {
	*testing.T
	listener net.Listener
}

func newGate(t *testing.T) *gate {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testenv.Must(t, err)
	t.Cleanup(func() { _ = l.Close() })
	return &gate{t, l}
}

// step returns a step that waits at the gate halfway through.
func (g *gate) step(end string) string {
	port := g.listener.Addr().(*net.TCPAddr).Port
	return fmt.Sprintf(`(run (network host) (shell "cat /proc/sys/kernel/random/uuid; nc 127.0.0.1 %d; %s"))`, port, end)
}

// awaitArrival waits for a step to reach the gate, and returns the connection that holds it there.
func (g *gate) awaitArrival() net.Conn {
	g.Helper()
	if err := g.listener.(*net.TCPListener).SetDeadline(time.Now().Add(time.Minute)); err != nil {
		g.Fatal(err)
	}
	c, err := g.listener.Accept()
	if err != nil {
		g.Fatalf("no step came: %v", err)
	}
	return c
}

// openAll lets every step pass until the test ends.
func (g *gate) openAll() {
	for {
		c, err := g.listener.Accept()
		if err != nil {
			return
		}
		_ = c.Close()
	}
}

func TestEqualStepsRunOnce(t *testing.T) {
	forEachStore(t, func(b *fixture) {
		g := newGate(b.T)
		r := b.request(g.step("echo ended") + `(run (shell "echo after"))`)
		one := b.start(r)
		at := g.awaitArrival()
		two, three := b.start(r), b.start(r)
		for _, s := range []*runningBuild{two, three} { // Builds that join late get the step's log so far.
			b.awaitOutput(s, b.awaitIdentifier(one))
		}
		_ = at.Close()
		for _, s := range []*runningBuild{one, two, three} {
			<-s.ended
			if s.err != nil || s.id != one.id || !strings.Contains(s.String(), "ended\n---> saved as") {
				b.Errorf("%v; log:\n%s", s.err, s)
			}
		}
		if misses := b.metricValue("cache_misses_total"); misses != 3 {
			b.Errorf("%d steps ran, want 3", misses)
		}
	})
}

func TestEqualStepsFailTogether(t *testing.T) {
	b := newFixture(t, "overlay")
	g := newGate(t)
	r := b.request(g.step("exit 7"))
	one := b.start(r)
	at := g.awaitArrival()
	two := b.start(r)
	b.awaitIdentifier(two)
	_ = at.Close()
	for _, s := range []*runningBuild{one, two} {
		testenv.Receive(t, s.ended)
		f, ok := errors.AsType[*jobfault.Failure](s.err)
		if !ok || f.ExitCode != 7 {
			t.Errorf("%v; log:\n%s", s.err, s)
		}
	}
	if b.Count() != 1 {
		t.Errorf("%d results", b.Count())
	}
}

// A build does not fail because of the limits of another build that runs the same step.
func TestSharedStepsKeepLimitsSeparate(t *testing.T) {
	b := newFixture(t, "overlay")
	g := newGate(t)
	r := b.request(g.step("x=$(yes | head -c 64000000); echo ended"))
	narrow := r
	narrow.Limits.Memory = 32 << 20
	one := b.start(narrow)
	at := g.awaitArrival()
	two := b.start(r)
	own := g.awaitArrival()
	_ = at.Close()
	testenv.Receive(t, one.ended)
	if one.err == nil || !strings.Contains(one.err.Error(), "exceeded its memory limit") {
		b.Errorf("with a limit: %v; log:\n%s", one.err, one)
	}
	_ = own.Close()
	testenv.Receive(t, two.ended)
	if two.err != nil {
		b.Errorf("without one: %v; log:\n%s", two.err, two)
	}
}

// A cancelled build does not stop a step that another build waits for, even if it started the step.
func TestSharedStepSurvivesCancelledBuild(t *testing.T) {
	b := newFixture(t, "overlay")
	g := newGate(b.T)
	r := b.request(g.step("echo ended"))
	one := b.start(r)
	at := g.awaitArrival()
	two := b.start(r)
	uuid := b.awaitIdentifier(one)
	b.awaitOutput(two, uuid)
	one.leave(errLeft)
	testenv.Receive(t, one.ended)
	if !errors.Is(one.err, errLeft) {
		b.Errorf("who left: %v", one.err)
	}
	_ = at.Close()
	testenv.Receive(t, two.ended)
	if two.err != nil || !strings.Contains(two.String(), uuid+"ended\n") {
		b.Errorf("who stayed: %v; log:\n%s", two.err, two)
	}
}

// When the last build leaves, the step is killed and leaves nothing, and the next build starts it again.
func TestSharedStepStopsWithLastBuild(t *testing.T) {
	b := newFixture(t, "overlay")
	g := newGate(b.T)
	r := b.request(`(run (shell "echo base"))` + g.step("echo ended"))
	one := b.start(r)
	at := g.awaitArrival()
	two := b.start(r)
	b.awaitOutput(two, "nc 127.0.0.1")
	one.leave(errLeft)
	two.leave(errLeft)
	three := b.start(r) // this build may start before or after the step is stopped
	testenv.Receive(t, one.ended)
	testenv.Receive(t, two.ended)
	if !errors.Is(one.err, errLeft) || !errors.Is(two.err, errLeft) {
		b.Errorf("%v, %v", one.err, two.err)
	}
	_ = at.Close() // in case the third build joined the old step before the others left
	go g.openAll()
	testenv.Receive(t, three.ended)
	if three.err != nil || strings.Count(three.String(), "ended\n") != 1 {
		b.Errorf("%v; log:\n%s", three.err, three)
	}
	b.checkNothingLeft()
}

// Pruning during a build spares the results that the build is based on.
func TestPruneSparesRunningBuilds(t *testing.T) {
	b := newFixture(t, "overlay")
	g := newGate(t)
	b.build(b.request(`(run (shell "echo other"))`))
	one := b.start(b.request(`(run (shell "echo base"))` + g.step("echo ended")))
	at := g.awaitArrival()
	if n, err := b.Prune(t.Context(), time.Now().Add(time.Hour), 10); n != 1 || err != nil {
		t.Errorf("pruned %d, %v", n, err)
	}
	if ids, err := b.store.List(); err != nil || len(ids) != 2 {
		t.Errorf("kept %v, %v", ids, err)
	} else if err := errors.Join(b.Delete(ids[0]), b.Delete(ids[1])); err == nil || !strings.Contains(err.Error(), "a build is using it") {
		t.Errorf("deleting what is used: %v", err)
	}
	_ = at.Close()
	testenv.Receive(t, one.ended)
	if one.err != nil {
		t.Errorf("%v; log:\n%s", one.err, one)
	}
}
