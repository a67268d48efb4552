//go:build linux

package chaostest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/cli/internal/ocluster/oclustertest"
	"github.com/weirbuild/weir/internal/retry"
)

// The layout "gateways" adds two gateways behind HAProxy, with OCluster's clients and workers in a pool of
// their own. These peers run in the test's process, and HAProxy on the host "lb".

func hasGateways() bool { return *layout == "gateways" }

// gatewayHosts is empty in the other layouts.
var gatewayHosts []string

func placeGatewayHosts() {
	gatewayHosts = []string{"g1", "g2", "lb"}
	for i, host := range gatewayHosts {
		address[host] = fmt.Sprint("192.0.2.", 31+i)
	}
	allHosts = append(allHosts, gatewayHosts...)
}

func gatewayAddress(host string) string { return address[host] + ":9000" }

const (
	gatewayFailed   = "OCluster builds failed without a lost gateway"
	gatewayRepeated = "waiting OCluster builds run twice"
	gatewayShortLog = "OCluster builds succeeded with part of a log"

	// gatewaySilence is less than the pool's lease time, and more than the default lease time would allow.
	gatewaySilence = 70 * time.Second
)

func gatewayFaults() []fault {
	holdLong := func() { <-time.After(gatewaySilence) }
	own := []fault{
		{"kill a gateway", func(s injection) { s.loseGateway(s.gateways.processes[s.gateway].Kill) }},
		{"restart a gateway", func(s injection) { s.loseGateway(func() { s.Must(s.gateways.processes[s.gateway].Stop()) }) }},
		{"a gateway's machine is lost", injection.loseGatewayMachine},
		{"freeze a gateway", func(s injection) { s.freezeProcess(s.gateways.processes[s.gateway], s.holdFault) }},
		{"cut a gateway from the balancer", func(s injection) { s.dropPackets(s.gateway, both, s.holdFault, "lb") }},
		{"cut the gateways from their clients and workers for long", func(s injection) { s.dropPackets("lb", both, holdLong, "clients") }},
		{"cut a gateway from the nodes", func(s injection) { s.dropPackets(s.gateway, both, s.holdFault, nodes...) }},
		{"cut a gateway from the nodes for long, and kill the leader", func(s injection) {
			s.dropPackets(s.gateway, both, func() { s.killNodes(s.leader); holdLong() }, nodes...)
		}},
	}
	for _, f := range faults {
		if strings.HasSuffix(f.name, "the leader") || f.name == "kill all nodes" || f.name == "cut a node off" {
			own = append(own, f)
		}
	}
	return own
}

// gateways holds the gateways, and what their clients and workers have seen.
type gateways struct {
	processes map[string]*local.Process
	haproxy   *local.Process
	losses    []time.Time

	mu     sync.Mutex
	starts map[string][]time.Time // by spec: when a worker began it
	builds []gatewayBuild
}

type gatewayBuild struct {
	oclustertest.Result
	spec      string
	client    int
	submitted time.Time
	ended     time.Time
}

// gatewayClients is the number of OCluster's clients, and of its workers.
const gatewayClients = 2

func (w *world) startGateway(name string) {
	w.gateways.processes[name] = oclustertest.StartGateway(&w.Fixture, append(hostCommand(name), w.Binary), name, gatewayAddress(name))
}

func (w *world) startBalancedGateways() {
	w.startGateway("g1")
	w.startGateway("g2")
	w.startHAProxy()
}

func (w *world) startHAProxy(flags ...string) {
	w.gateways.haproxy = oclustertest.StartHAProxy(&w.Fixture, hostCommand("lb"), gatewayAddress("lb"), gatewayAddress("g1"), gatewayAddress("g2"), flags...)
}

// startGateways also starts clients that keep more builds submitted than the workers have slots.
func (l *load) startGateways(running context.Context) {
	g := &gateways{processes: map[string]*local.Process{}, starts: map[string][]time.Time{}}
	l.gateways = g
	l.runWeirUntilDone("pool create old --lease-ttl 2m --worker-cap old.cap")
	l.startBalancedGateways()
	for i := range gatewayClients {
		oclustertest.NewPeer(l.t, gatewayAddress("lb"), l.Path("old.cap")).StartWorker(fmt.Sprint("o", i), 2, g.runOnWorker)
		client := oclustertest.NewPeer(l.t, gatewayAddress("lb"), l.Path("ci.cap"))
		for lane := range 4 {
			l.clients.Go(func() {
				for n := 0; running.Err() == nil; n++ {
					g.runOnClient(client, gatewayBuild{spec: fmt.Sprintf("build %d-%d-%d", i, lane, n), client: i, submitted: time.Now()})
				}
			})
		}
	}
	l.waitForGatewayBuilds()
}

func (g *gateways) runOnWorker(ctx context.Context, spec string) {
	g.mu.Lock()
	g.starts[spec] = append(g.starts[spec], time.Now())
	length := time.Duration(rand.New(rand.NewPCG(*seed, uint64(len(g.starts)))).IntN(1500)) * time.Millisecond
	g.mu.Unlock()
	_ = retry.Sleep(ctx, length) // the worker itself reports a cancellation
}

func (g *gateways) runOnClient(client *oclustertest.Peer, b gatewayBuild) {
	select {
	case b.Result = <-client.StartBuild("old", b.spec):
	case <-time.After(testTimeout):
		b.Err = errors.New("it has not ended")
	}
	b.ended = time.Now()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.builds = append(g.builds, b)
}

// waitForGatewayBuilds waits until a new build of each client has succeeded.
func (w *world) waitForGatewayBuilds() {
	since := time.Now()
	for client := range gatewayClients {
		w.waitFor(func() error {
			w.gateways.mu.Lock()
			defer w.gateways.mu.Unlock()
			if !slices.ContainsFunc(w.gateways.builds, func(b gatewayBuild) bool { return b.client == client && b.submitted.After(since) && b.Err == nil }) {
				return fmt.Errorf("no build of OCluster client %d succeeds", client)
			}
			return nil
		})
	}
}

// findBusierGateway returns the gateway with more connections. After a takeover, the other has none.
func (w *world) findBusierGateway() string {
	open := weirtest.MustRun(w.t, exec.Command("ss", "--net", "lb", "--tcp", "--numeric", "state", "established"))
	if strings.Count(open, gatewayAddress("g2")) > strings.Count(open, gatewayAddress("g1")) {
		return "g2"
	}
	return "g1"
}

// loseGateway ends a gateway, and starts it again once the other has taken over.
func (s injection) loseGateway(end func()) {
	s.gateways.losses = append(s.gateways.losses, time.Now())
	end()
	s.waitForGatewayBuilds()
	s.startGateway(s.gateway)
}

func (s injection) loseGatewayMachine() {
	s.loseGateway(func() {
		s.dropPackets(s.gateway, both, func() {
			s.gateways.processes[s.gateway].Kill()
			s.waitForGatewayBuilds()
		}, allHosts...)
		s.runShell("rm -rf '%s'", s.Path(s.gateway, "state"))
	})
}

// checkGatewayBuilds lets a build fail or run again only if it had started when a gateway was lost.
func (v *verdict) checkGatewayBuilds() {
	const slack = time.Second // from the record of a loss to the loss
	g := v.w.gateways
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, b := range g.builds {
		starts := g.starts[b.spec]
		wasInterrupted := slices.ContainsFunc(g.losses, func(at time.Time) bool {
			return at.Before(b.ended) && b.submitted.Before(at.Add(slack)) && (len(starts) == 0 || starts[0].Before(at.Add(slack)))
		})
		switch {
		case b.Err == nil && b.Log != oclustertest.WholeLog(b.spec):
			v.recordViolation(gatewayShortLog, "%+v", b)
		case b.Err != nil && !(b.HasStarted && wasInterrupted):
			v.recordViolation(gatewayFailed, "%s, started at %v: %v", b.spec, starts, b.Err)
		case len(starts) > 1 && !wasInterrupted:
			v.recordViolation(gatewayRepeated, "%s, at %v", b.spec, starts)
		}
	}
}
