//go:build linux && !quick

package streamtest

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// startSSH starts an OpenSSH server on loopback, and returns the command that logs into it.
func (w *world) startSSH() string {
	testenv.NeedRoot(w.TB)
	testenv.Need(w.TB, "/usr/sbin/sshd", "openssh-server")
	addresses, err := local.FreePorts("127.0.0.1", 1)
	w.Must(err)
	_, port, _ := net.SplitHostPort(addresses[0])
	dir := w.TempDir()
	w.expect(fmt.Sprintf(
		`cd %s && ssh-keygen -q -t ed25519 -N '' -f host && ssh-keygen -q -t ed25519 -N '' -f user && echo "* $(cat host.pub)" >known`,
		dir), result{})
	server := w.command("unshare", "--mount", "sh", "-c", `mount -t tmpfs -o mode=755 none /run && mkdir /run/sshd && exec "$@"`, "sh",
		"/usr/sbin/sshd", "-D", "-f", "/dev/null", "-h", dir+"/host", "-o", "ListenAddress="+addresses[0], "-o", "AuthorizedKeysFile="+dir+"/user.pub",
		"-o", "StrictModes=no", "-o", "PidFile=none", "-o", "SetEnv=HOME="+dir) // the user's .bashrc would slow each login
	w.Must(server.Start())
	w.Cleanup(func() { _ = server.Wait() })
	ssh := fmt.Sprintf("ssh -F /dev/null -i %[1]s/user -o UserKnownHostsFile=%[1]s/known -o BatchMode=yes -o LogLevel=error -p %s", dir, port)
	w.WaitUntil("sshd", func() bool { return w.runScript(ssh+" 127.0.0.1 true").Code == 0 })
	return ssh + " 127.0.0.1"
}

// compareMedians measures weir and ssh in turns, and fails if weir takes more than factor times as long.
func compareMedians(b *testing.B, rounds int, factor float64, weir, ssh func()) {
	var times [2][]time.Duration
	for range rounds * b.N {
		for i, run := range []func(){weir, ssh} {
			begun := time.Now()
			run()
			times[i] = append(times[i], time.Since(begun))
		}
	}
	own, other := findMedian(times[0]), findMedian(times[1])
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(own.Seconds()*1000, "weir-ms")
	b.ReportMetric(other.Seconds()*1000, "ssh-ms")
	if float64(own) > factor*float64(other) {
		b.Errorf("weir takes %v and ssh %v; the limit is %g times that", own, other, factor)
	}
}

func findMedian(times []time.Duration) time.Duration {
	return slices.Sorted(slices.Values(times))[len(times)/2]
}

// useNode makes the user's commands go to the leader, or through a follower.
func (w *world) useNode(isLeader bool) *world {
	leader, _ := w.FindLeader()
	at := slices.IndexFunc(w.Nodes, func(n *local.Node) bool { return (n == leader) == isLeader })
	own := *w
	own.useAddresses(w.Nodes[at].Address)
	return &own
}

func BenchmarkBesideSSH(b *testing.B) {
	cluster := startWorld(b, 3, 4)
	ssh := cluster.startSSH()
	for _, node := range []string{"leader", "follower"} {
		w := cluster.useNode(node == "leader")
		b.Run(node+"/echo", func(b *testing.B) {
			const echo = ` 'stty raw -echo; printf !; exec cat'`
			compareMedians(b, 2000, 3, w.inNewTree("true").startEcho(b, "exec weir exec -- sh -c"+echo), w.startEcho(b, "exec "+ssh+" -t"+echo))
		})
		const zeros, count = "head -c 500000000 /dev/zero", "wc -c"
		for name, script := range map[string]string{"output": "RUN " + zeros + " | " + count, "input": zeros + " | RUN " + count} {
			b.Run(node+"/500MB-"+name, func(b *testing.B) {
				through := func(run string) func() {
					return func() { w.expect(strings.Replace(script, "RUN", run, 1), result{Out: "500000000\n"}) }
				}
				factor := map[string]float64{"leader": 1.3, "follower": 3}[node]
				compareMedians(b, 3, factor, through("weir exec --"), through(ssh))
			})
		}
		b.Run(node+"/true", func(b *testing.B) {
			compareMedians(b, 15, 1, func() { w.expect("weir exec -- true", result{}) }, func() { w.expect(ssh+" true", result{}) })
		})
	}
}

// startEcho runs a script on a terminal, and returns a function that types a key and waits for its echo.
func (w *world) startEcho(b *testing.B, script string) func() {
	own := *w
	own.TB = b
	t, shown := own.openTerminal("sh", "-c", script), make([]byte, 1)
	await := func(key byte) {
		for shown[0] = 0; shown[0] != key; {
			_, err := t.keys.Read(shown)
			own.Must(err)
		}
	}
	await('!')
	return func() {
		_, err := t.keys.WriteString("x")
		own.Must(err)
		await('x')
	}
}

// pauseMeter is a writer that sends the time of each write to a channel. It drops the time if the
// channel is full.
type pauseMeter struct{ writes chan time.Time }

func (m pauseMeter) Write(p []byte) (int, error) {
	select {
	case m.writes <- time.Now():
	default:
	}
	return len(p), nil
}

func BenchmarkKilledLeader(b *testing.B) {
	w, meter := startWorld(b, 3, 1), pauseMeter{make(chan time.Time, 1<<16)}
	c := w.command(w.Binary, "exec", "--", "sh", "-c", "while echo; do sleep 0.01; done")
	c.Stdout = meter
	w.Must(c.Start())
	b.Cleanup(func() { _ = c.Wait() })
	var pauses []time.Duration
	for last := <-meter.writes; len(pauses) < 10*b.N; {
		restart, longest := w.killLeader(), time.Duration(0)
		for killed := time.Now(); last.Sub(killed) < 3*time.Second; {
			next := <-meter.writes
			longest, last = max(longest, next.Sub(last)), next
		}
		pauses = append(pauses, longest)
		restart()
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(findMedian(pauses).Seconds()*1000, "median-ms")
	b.ReportMetric(slices.Max(pauses).Seconds()*1000, "longest-ms")
	if slices.Max(pauses) > 2*time.Second {
		b.Errorf("the output has paused for %v; the limit is 2s", pauses)
	}
}

func BenchmarkIdleTerminals(b *testing.B) {
	const terminals = 200
	w := startWorld(b, 1, terminals)
	measureLeader := func() (kB int) {
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", w.Nodes[0].Process.Pid()))
		w.Must(err)
		_, rest, _ := bytes.Cut(status, []byte("VmRSS:"))
		_, err = fmt.Sscan(string(rest), &kB)
		w.Must(err)
		return kB
	}
	before := measureLeader()
	// Give each terminal its own connection.
	for range terminals {
		cl, prompt, ended := w.DialFile(w.user), pauseMeter{make(chan time.Time, 1)}, make(chan struct{})
		command := &pb.JobSpec_Command{Command: &pb.CommandJob{Argv: []string{"sh"}}}
		reply, err := cl.Submit(b.Context(), &pb.SubmitRequest{Pool: "p", Spec: &pb.JobSpec{Kind: command, Streams: true, Terminal: &pb.Terminal{}}})
		w.Must(err)
		go func() { defer close(ended); _, _ = cl.Attach(b.Context(), reply, client.Console{Stdout: prompt}) }()
		b.Cleanup(func() { <-ended })
		<-prompt.writes
	}
	// Wait long enough to include the status requests that idle clients send to the node.
	time.Sleep(10 * time.Second)
	grown := float64(measureLeader()-before) / 1000
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(grown, "leader-MB")
	if grown > 100 {
		b.Errorf("%d terminals cost the leader %.0f MB; the limit is 100", terminals, grown)
	}
	w.workers["w1"].Kill() // a graceful stop would wait for the worker's jobs
}
