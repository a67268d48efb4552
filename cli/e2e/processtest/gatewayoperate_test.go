//go:build linux

package processtest

import (
	"context"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/cli/internal/ocluster/oclustertest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// restartScript is a run of the example's script. Its command tells the test to restart everything, and
// then waits for a line of input.
type restartScript struct {
	cluster *gatewayCluster
	cmd     *exec.Cmd
	input   io.Writer
	output  weirtest.Buffer
}

const restartNow = "restart now"

func (c *gatewayCluster) startRestartScript(gateways []string) *restartScript {
	script, err := filepath.Abs("../../../examples/ocluster/between-builds.sh")
	c.Must(err)
	s := &restartScript{cluster: c, cmd: exec.CommandContext(c.Context(), script, strings.Join(gateways, ","), "sh", "-c", "echo "+restartNow+"; read done")}
	s.cmd.Env = append(c.WeirCommand(c.AdminFile).Env, "WEIR="+c.Binary)
	s.cmd.Stdout, s.cmd.Stderr, s.cmd.WaitDelay = &s.output, &s.output, time.Minute
	s.input, err = s.cmd.StdinPipe()
	c.Must(err)
	c.Must(s.cmd.Start())
	c.Cleanup(func() {
		_ = s.cmd.Wait() // only a test that has failed has not waited yet
		c.Logf("the script has printed:\n%s", s.output.String())
	})
	return s
}

func (s *restartScript) awaitOutput(text string) {
	s.cluster.Helper()
	s.cluster.WaitUntil("the script prints "+text, func() bool { return s.output.Contains(text) || s.output.Contains(restartNow) })
	if text != restartNow && s.output.Contains(restartNow) {
		s.cluster.Fatalf("the script has run its command before it printed %q", text)
	}
}

func (s *restartScript) pressEnter() {
	_, err := fmt.Fprintln(s.input)
	s.cluster.Must(err)
}

// The gateways are upgraded from the last release, and then restarted while a third is down, each time with
// HAProxy. The last running build has a long log and a slow client, and builds wait in two pools.
func TestGatewaysRestartBetweenBuilds(t *testing.T) {
	testenv.Slow(t, "runs a cluster, gateways and HAProxy as processes")
	testenv.Need(t, "jq", "jq")
	testenv.Need(t, "curl", "curl")
	t.Parallel()
	c := startGatewayCluster(t, local.Config{Nodes: 1})
	c.RunAsAdmin("pool", "create", "other", "--worker-cap", "other.cap", "--lease-ttl", "30m")
	c.RunAsAdmin("pool", "create", "closed", "--worker-cap", "closed.cap")
	c.RunAsAdmin("pool", "pause", "closed")
	startAll := func(program string) []*local.Process {
		return []*local.Process{
			oclustertest.StartGateway(&c.Fixture, []string{program}, "g1", c.ports[1]),
			oclustertest.StartGateway(&c.Fixture, []string{program}, "g2", c.ports[2]),
			oclustertest.StartHAProxy(&c.Fixture, nil, c.ports[0], c.ports[1], c.ports[2]),
		}
	}
	running := startAll(weirtest.ReleasedProgram(t))
	c.startWorker()
	oclustertest.NewPeer(t, c.ports[0], c.Path("other.cap")).StartWorker("o2", 1, func(_ context.Context, spec string) { c.started <- spec })
	link := oclustertest.StartLink(t, c.ports[0])
	client := oclustertest.NewPeer(t, link.Address, c.Path("ci.cap"))
	down, err := local.FreePorts("127.0.0.1", 1)
	c.Must(err)

	for _, round := range []string{"upgrade", "restart"} {
		gateways := []string{c.ports[1], c.ports[2]}
		if round == "restart" {
			gateways = append(gateways, down...)
		}
		link.StallAfter(oclustertest.LongLogBytes / 2)
		lastSpec := "long " + round + oclustertest.LongLogSuffix
		last := client.StartBuild("p", lastSpec)
		c.expectStart(lastSpec)
		script := c.startRestartScript(gateways)
		script.awaitOutput("waiting for job")
		waiting := []<-chan oclustertest.Result{client.StartBuild("p", round), client.StartBuild("other", round)}
		c.finish <- struct{}{}
		script.awaitOutput("to get logs and results: 1 builds")
		link.Mend()
		if round == "restart" {
			script.awaitOutput("press Enter")
			script.pressEnter()
		}
		script.awaitOutput(restartNow)
		if len(c.started) > 0 {
			t.Fatalf("%s: a build has started during the pause", round)
		}
		for _, p := range running {
			p.Kill()
		}
		running = startAll(c.Binary)
		script.pressEnter()
		c.Must(script.cmd.Wait())
		c.expectSuccess(lastSpec, last)
		for _, result := range waiting {
			c.expectStart(round)
			c.expectSuccess(round, result)
		}
	}
	if pool, err := c.AdminClient.Admin().GetPool(c.Context(), &pb.GetPoolRequest{Name: "closed"}); err != nil || pool.Pause == nil {
		t.Errorf("a pool that was paused before is now %v, %v", pool, err)
	}
}

func TestHAProxyKeepsBuildsThroughErrorsAndWatchesItsConnections(t *testing.T) {
	testenv.Slow(t, "runs a cluster, a gateway and HAProxy as processes")
	t.Parallel()
	c := startGatewayCluster(t, local.Config{Nodes: 1})
	oclustertest.StartGateway(&c.Fixture, []string{c.Binary}, "g1", c.ports[1])
	link := oclustertest.StartLink(t, c.ports[1])
	haproxy := oclustertest.StartHAProxy(&c.Fixture, nil, c.ports[0], link.Address, c.ports[2])
	c.waitForHAProxy(haproxy, "gateways/g2", "DOWN") // HAProxy checks in order, and forgives no error in a server's first check
	c.startWorker()
	running := c.client.StartBuild("p", "long")
	c.expectStart("long")
	c.WaitUntil("HAProxy sends keep-alives to the gateway, which go on after a reload", func() bool {
		return strings.Contains(weirtest.MustRun(t, exec.Command("ss", "--tcp", "--options", "dst", link.Address)), "timer:(keepalive")
	})
	link.RejectConns(true)
	<-time.After(7 * time.Second)
	link.RejectConns(false)
	c.finish <- struct{}{}
	c.expectSuccess("long", running)
}

func TestGatewayWithFullDiskSendsItsWorkersAway(t *testing.T) {
	testenv.Slow(t, "runs a cluster, gateways and HAProxy as processes")
	t.Parallel()
	c := startGatewayCluster(t, local.Config{Nodes: 1})
	disk := newSmallDisk(t, c.Path("g1", "state"), 1024)
	resizeDisk := func(size string) { c.Must(syscall.Mount("", disk.dir, "", syscall.MS_REMOUNT, "size="+size)) }
	oclustertest.StartGateway(&c.Fixture, []string{c.Binary}, "g1", c.ports[1])
	haproxy := oclustertest.StartHAProxy(&c.Fixture, nil, c.ports[0], c.ports[1], c.ports[2])
	c.waitForHAProxy(haproxy, "ready/g2", "DOWN")
	c.startWorker()
	const spec = "long" + oclustertest.LongLogSuffix
	running := c.client.StartBuild("p", spec)
	c.expectStart(spec)
	oclustertest.StartGateway(&c.Fixture, []string{c.Binary}, "g2", c.ports[2])
	c.waitForHAProxy(haproxy, "ready/g2", "UP")

	resizeDisk("100m") // less than a worker needs for a new job
	c.waitForHAProxy(haproxy, "ready/g1", "DOWN")
	c.WaitUntil("the worker takes no new job", func() bool {
		w, err := c.FindWorker("p", "o1")
		return err == nil && strings.Contains(w.Why, "nearly full")
	})
	c.finish <- struct{}{}
	c.expectSuccess(spec, running)
	c.expectSuccess("next", c.client.StartBuild("p", "next"))
	resizeDisk("1g")
	c.waitForHAProxy(haproxy, "ready/g1", "UP")
}
