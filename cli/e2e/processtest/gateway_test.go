//go:build linux

package processtest

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/cli/internal/ocluster/oclustertest"
	"github.com/weirbuild/weir/internal/network/netsim"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

// gatewayCluster is a cluster with the pool p, whose leases outlast every test.
type gatewayCluster struct {
	weirtest.Fixture
	ports   []string    // free addresses; clients and workers dial the first
	started chan string // the specs that OCluster's worker has begun
	finish  chan struct{}
	client  *oclustertest.Peer
}

func startGatewayCluster(t testing.TB, config local.Config) *gatewayCluster {
	f := weirtest.Start(t, config)
	f.RunAsAdmin("pool", "create", "p", "--lease-ttl", "30m", "--worker-cap", "worker.cap")
	f.RunAsAdmin("client", "add", "ci", "--file", "ci.cap")
	return newGatewayCluster(f)
}

func newGatewayCluster(f weirtest.Fixture) *gatewayCluster {
	c := &gatewayCluster{Fixture: f, started: make(chan string, 100), finish: make(chan struct{})}
	var err error
	c.ports, err = local.FreePorts("127.0.0.1", 3)
	c.Must(err)
	c.client = oclustertest.NewPeer(c, c.ports[0], c.Path("ci.cap"))
	return c
}

// startWorker starts an OCluster worker with one slot. A build whose spec begins with "long" waits for c.finish.
func (c *gatewayCluster) startWorker() {
	oclustertest.NewPeer(c, c.ports[0], c.Path("worker.cap")).StartWorker("o1", 1, func(ctx context.Context, spec string) {
		c.started <- spec
		if strings.HasPrefix(spec, "long") {
			select {
			case <-c.finish:
			case <-ctx.Done():
			}
		}
	})
}

func (c *gatewayCluster) expectStart(spec string) {
	c.Helper()
	if got := testenv.Receive(c, c.started); got != spec {
		c.Fatalf("the worker has started %q, want %q", got, spec)
	}
}

func (c *gatewayCluster) expectSuccess(spec string, result <-chan oclustertest.Result) {
	c.Helper()
	if r := testenv.Receive(c, result); r.Err != nil || r.Log != oclustertest.WholeLog(spec) {
		c.Fatalf("build %q: error %v, and a log of %d bytes: %.200q", spec, r.Err, len(r.Log), r.Log)
	}
}

// checkTakeover replaces the gateway while one build runs and another waits. The first must fail and not
// start again, and the second must run once.
func (c *gatewayCluster) checkTakeover(round string, replaceGateway func()) {
	c.Helper()
	running := c.client.StartBuild("p", "long "+round)
	c.expectStart("long " + round)
	c.WaitUntil("the client has output", func() bool { return c.client.HasOutput("long " + round) })
	newest := func() uint64 {
		list, err := c.AdminClient.Jobs().ListJobs(c.Context(), &pb.ListJobsRequest{Limit: 1})
		c.Must(err)
		return list.Jobs[0].Id
	}
	before := newest()
	waiting := c.client.StartBuild("p", round)
	c.WaitUntil("the second build waits", func() bool { return newest() > before })
	begun := time.Now()
	replaceGateway()
	c.expectStart(round)
	c.expectSuccess(round, waiting)
	c.Logf("%s: the waiting build has finished after %v", round, time.Since(begun))
	if r := testenv.Receive(c, running); r.Err == nil {
		c.Errorf("the running build has outlived its connection: %+v", r)
	}
	last := c.client.StartBuild("p", "last")
	c.expectStart("last")
	c.expectSuccess("last", last)
}

// The gateway g1 of release 0.9.0 was killed while job 2 ran on the worker o1. Its state directory has
// the worker's instance key, which no other gateway can derive.
func TestRecordedGateway(t *testing.T) {
	testenv.Slow(t, "runs a cluster and gateways as processes")
	t.Parallel()
	for name, check := range map[string]func(*gatewayCluster){
		"takeover":  (*gatewayCluster).checkTakeoverOfRecordedKey,
		"stale-key": (*gatewayCluster).checkStaleKeyIsIgnored,
	} {
		t.Run(name, func(t *testing.T) { check(newGatewayCluster(startRecordedCluster(t, "gateway-0.9.0"))) })
	}
}

// upgradeRecordedGateway starts g1, and runs a build on o1. Job 2 must not start again, because its client is gone.
func (c *gatewayCluster) upgradeRecordedGateway() *local.Process {
	gateway := oclustertest.StartGateway(&c.Fixture, []string{c.Binary}, "g1", c.ports[0])
	c.startWorker()
	upgraded := c.client.StartBuild("p", "upgraded")
	c.expectStart("upgraded")
	c.expectSuccess("upgraded", upgraded)
	return gateway
}

// checkTakeoverOfRecordedKey moves the worker to another gateway and back.
func (c *gatewayCluster) checkTakeoverOfRecordedKey() {
	gateway := c.upgradeRecordedGateway()
	for _, next := range []struct{ round, name string }{{"takeover", "g2"}, {"return", "g1"}} {
		c.checkTakeover(next.round, func() {
			gateway.Kill()
			gateway = oclustertest.StartGateway(&c.Fixture, []string{c.Binary}, next.name, c.ports[0])
		})
	}
}

// checkStaleKeyIsIgnored lets the worker give up the key that g1 still has.
func (c *gatewayCluster) checkStaleKeyIsIgnored() {
	c.upgradeRecordedGateway().Kill()
	c.WaitUntil("the worker's name is free, as it is after a lease time", func() bool {
		return weirtest.Run(c, c.WeirCommand(c.AdminFile, "worker", "forget", "p", "o1")).Code == 0
	})
	gateway := oclustertest.StartGateway(&c.Fixture, []string{c.Binary}, "g2", c.ports[0])
	c.checkTakeover("return", func() {
		gateway.Kill()
		oclustertest.StartGateway(&c.Fixture, []string{c.Binary}, "g1", c.ports[0])
	})
}

func TestGatewayWorksWithReleasedNodes(t *testing.T) {
	testenv.Slow(t, "runs a released cluster as processes")
	t.Parallel()
	c := startGatewayCluster(t, local.Config{Nodes: 1, Binary: weirtest.ReleasedProgram(t)})
	c.startWorker()
	for _, name := range []string{"g1", "g2"} {
		gateway := oclustertest.StartGateway(&c.Fixture, []string{weirtest.Program(t)}, name, c.ports[0])
		c.expectSuccess(name, c.client.StartBuild("p", name))
		gateway.Kill()
	}
}

// waitForHAProxy waits until the latest change of a server that HAProxy has logged is to this state.
func (c *gatewayCluster) waitForHAProxy(haproxy *local.Process, server, state string) {
	c.Helper()
	c.WaitUntil(server+" is "+state, func() bool {
		c.Must(haproxy.CheckStarted())
		log, err := os.ReadFile(haproxy.Log)
		c.Must(err)
		changes := strings.Split(string(log), server+" is ")
		return strings.HasPrefix(changes[len(changes)-1], state)
	})
}

func TestGatewaysBehindHAProxy(t *testing.T) {
	testenv.Slow(t, "runs a cluster, gateways and HAProxy as processes")
	t.Parallel()
	c := startGatewayCluster(t, local.Config{Nodes: 1})
	link := oclustertest.StartLink(t, "")
	g1 := oclustertest.StartGateway(&c.Fixture, []string{c.Binary}, "g1", c.ports[1], "--http-proxy", "http://"+link.Address)
	haproxy := oclustertest.StartHAProxy(&c.Fixture, nil, c.ports[0], c.ports[1], c.ports[2])
	waitForState := func(server, state string) { c.waitForHAProxy(haproxy, server, state) }
	waitForState("ready/g2", "DOWN")
	waitForState("gateways/g2", "DOWN")
	c.startWorker()
	running := c.client.StartBuild("p", "long")
	c.expectStart("long")
	oclustertest.StartGateway(&c.Fixture, []string{c.Binary}, "g2", c.ports[2])
	waitForState("ready/g2", "UP")
	waitForState("gateways/g2", "UP")

	// A gateway that is cut off from the cluster keeps its builds, and gets no new connections.
	link.Silence()
	waitForState("ready/g1", "DOWN")
	for range 4 {
		r := testenv.Receive(t, oclustertest.NewPeer(t, c.ports[0], c.Path("ci.cap")).StartBuild("nowhere", "x"))
		if !strings.Contains(fmt.Sprint(r.Err), "there is no pool") {
			t.Errorf("the cluster's answer is %+v", r)
		}
	}
	link.Mend()
	waitForState("ready/g1", "UP")
	c.finish <- struct{}{}
	c.expectSuccess("long", running)

	defer g1.Kill()
	c.checkTakeover("frozen gateway", func() { c.Must(g1.Signal(syscall.SIGSTOP)) })
}

// A health check takes three round trips, which here is well over a second, as on a very busy machine.
func TestHAProxyKeepsSlowGateway(t *testing.T) {
	testenv.Slow(t, "runs a cluster, a gateway and HAProxy as processes")
	t.Parallel()
	c := startGatewayCluster(t, local.Config{Nodes: 1})
	oclustertest.StartGateway(&c.Fixture, []string{c.Binary}, "g1", c.ports[1])
	slow, err := netsim.StartProxy(c.ports[1], netsim.Path{RoundTrip: 500 * time.Millisecond})
	c.Must(err)
	defer slow.Close()
	oclustertest.StartHAProxy(&c.Fixture, nil, c.ports[0], slow.Address, c.ports[2])
	c.startWorker()
	c.expectSuccess("build", c.client.StartBuild("p", "build"))
}

// BenchmarkGatewaySmallJobs submits 200 jobs at once on one connection. weir's worker finds each in its
// cache, and the stand-in for OCluster's worker builds nothing. -weir measures another binary.
func BenchmarkGatewaySmallJobs(b *testing.B) {
	const jobs, slots = 200, 8
	for _, worker := range []string{"weir", "ocluster"} {
		b.Run(worker, func(b *testing.B) {
			c := startGatewayCluster(b, local.Config{Nodes: 3})
			roles := map[*local.Process]string{oclustertest.StartGateway(&c.Fixture, []string{c.Binary}, "g1", c.ports[0]): "gateway"}
			for _, n := range c.Nodes {
				roles[n.Process] = "nodes"
			}
			spec := "nothing"
			if worker == "weir" {
				testenv.NeedRoot(b)
				spec = fmt.Sprintf(`((from %s/library/busybox) (shell /bin/sh -c) (run (shell "echo built")))`, enginetest.ServeBusybox(b))
				p := c.StartHostWorker(nil, "w1", c.Path("worker.cap"), "--allow-obuilder", "--obuilder-min-free", "0", "--slots", fmt.Sprint(slots))
				roles[p] = "worker"
			} else {
				oclustertest.NewPeer(b, c.ports[0], c.Path("worker.cap")).StartWorker("o1", slots, func(context.Context, string) {})
			}
			c.runBuilds(1, spec)
			before := sumCPUSeconds(b, roles)
			for b.Loop() {
				c.runBuilds(jobs, spec)
			}
			for role, seconds := range sumCPUSeconds(b, roles) {
				b.ReportMetric((seconds-before[role])/float64(b.N), role+"-cpu-s/op")
			}
		})
	}
}

// BenchmarkGatewayWaitingJobs measures the traffic between a gateway and the nodes while 1,000 jobs of
// 8 kB wait, and one ends each second.
func BenchmarkGatewayWaitingJobs(b *testing.B) {
	const jobs = 1000
	c := startGatewayCluster(b, local.Config{Nodes: 3})
	link := oclustertest.StartLink(b, "")
	oclustertest.StartGateway(&c.Fixture, []string{c.Binary}, "g1", c.ports[0], "--http-proxy", "http://"+link.Address)
	for i := range jobs {
		c.client.StartBuild("p", fmt.Sprintf("long %8000d", i))
	}
	c.WaitUntil("all jobs wait", func() bool {
		pool, err := c.AdminClient.Admin().GetPool(c.Context(), &pb.GetPoolRequest{Name: "p"})
		return err == nil && pool.Queued == jobs
	})
	c.startWorker()
	tick := time.Tick(time.Second)
	finishJob := func() {
		testenv.Receive(b, c.started)
		<-tick
		c.finish <- struct{}{}
	}
	for range 5 { // until all watches have begun
		finishJob()
	}
	sentBefore, receivedBefore := link.CarriedBytes()
	for b.Loop() {
		finishJob()
	}
	sent, received := link.CarriedBytes()
	b.ReportMetric(float64(sent-sentBefore)*8e-6/b.Elapsed().Seconds(), "sent-Mbit/s")
	b.ReportMetric(float64(received-receivedBefore)*8e-6/b.Elapsed().Seconds(), "received-Mbit/s")
}

func (c *gatewayCluster) runBuilds(count int, spec string) {
	var results []<-chan oclustertest.Result
	for range count {
		results = append(results, c.client.StartBuild("p", spec))
	}
	for _, result := range results {
		c.Must(testenv.Receive(c, result).Err)
	}
}

// sumCPUSeconds returns the CPU time of processes and of their ended children, by role.
func sumCPUSeconds(t testing.TB, roles map[*local.Process]string) map[string]float64 {
	sums := map[string]float64{}
	for p, role := range roles {
		seconds, err := readProcessCPUSeconds(p.Pid())
		testenv.Must(t, err)
		sums[role] += seconds
	}
	return sums
}

// readProcessCPUSeconds returns the CPU time of a process and its ended children.
func readProcessCPUSeconds(pid int) (seconds float64, _ error) {
	const ticksPerSecond = 100
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, err
	}
	for _, field := range strings.Fields(string(stat))[13:17] { // utime, stime, cutime and cstime
		ticks, err := strconv.ParseFloat(field, 64)
		if err != nil {
			return 0, err
		}
		seconds += ticks / ticksPerSecond
	}
	return seconds, nil
}
