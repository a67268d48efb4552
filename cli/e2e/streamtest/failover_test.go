//go:build linux && !quick

package streamtest

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/console"
	"github.com/weirbuild/weir/proto/pb"
)

var (
	seed   = flag.Uint64("seed", 1, "decides the faults of TestRandomFaults")
	faults = flag.Int("faults", 8, "`number` of faults in TestRandomFaults")
)

// network holds the proxied connections between the user's commands and the nodes, so that a test
// can break them.
type network struct {
	mu     sync.Mutex
	open   []net.Conn
	isDown bool
}

// routeThroughProxies makes the user's commands reach the nodes over a network that the test controls.
func (w *world) routeThroughProxies() *network {
	n := &network{}
	var addresses []string
	var proxies sync.WaitGroup
	w.Cleanup(func() { n.setDown(true); proxies.Wait() })
	for _, node := range w.Nodes {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		w.Must(err)
		w.Cleanup(func() { listener.Close() })
		addresses = append(addresses, listener.Addr().String())
		proxies.Go(func() {
			for user, err := listener.Accept(); err == nil; user, err = listener.Accept() {
				proxies.Go(func() { n.passConnection(user, node.Address) })
			}
		})
	}
	w.useAddresses(addresses...)
	return n
}

// useAddresses gives the user a capability with other addresses.
func (w *world) useAddresses(addresses ...string) {
	c, err := capability.Load(w.user)
	w.Must(err)
	c, err = c.At(addresses, c.Pins())
	w.Must(err)
	w.user += "-" + addresses[0]
	w.Must(c.Save(w.user))
}

func (n *network) passConnection(user net.Conn, to string) {
	defer user.Close()
	node, err := net.Dial("tcp", to)
	if err != nil {
		return
	}
	n.mu.Lock()
	n.open = append(n.open, user, node)
	if n.isDown {
		node.Close()
	}
	n.mu.Unlock()
	var up sync.WaitGroup
	up.Go(func() { _, _ = io.Copy(node, user); node.Close() })
	_, _ = io.Copy(user, node)
	user.Close()
	up.Wait()
}

// setDown closes all open connections. While isDown is true, new connections fail too.
func (n *network) setDown(isDown bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, c := range n.open {
		c.Close()
	}
	n.open, n.isDown = nil, isDown
}

// randomInput is a reader of pseudo-random bytes from a fixed seed. It delivers them in bursts
// until ctx ends.
type randomInput struct {
	ctx    context.Context
	source *rand.ChaCha8
	bursts *rand.Rand
	sent   int64
}

func (r *randomInput) Read(p []byte) (int, error) {
	if r.ctx.Err() != nil {
		return 0, io.EOF
	}
	time.Sleep(time.Duration(r.bursts.IntN(5000)) * time.Microsecond)
	n, err := r.source.Read(p[:1+r.bursts.IntN(len(p))])
	r.sent += int64(n)
	return n, err
}

// startMark precedes the output that a checkedOutput compares.
const startMark = "START-OF-OUTPUT"

// checkedOutput is a writer that compares its data with that of a randomInput with the same seed.
// It skips everything up to startMark, because weir may report a slow node before the command starts.
type checkedOutput struct {
	source *rand.ChaCha8

	mu         sync.Mutex
	got        int64
	err        error
	hasStarted bool
}

func (o *checkedOutput) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	data := p
	if !o.hasStarted {
		_, data, o.hasStarted = bytes.Cut(p, []byte(startMark))
	}
	want := make([]byte, len(data))
	_, _ = o.source.Read(want)
	if !bytes.Equal(data, want) {
		o.err = fmt.Errorf("the output differs from the input after byte %d: %.200q", o.got, data)
		return 0, o.err
	}
	o.got += int64(len(data))
	return len(p), nil
}

func (o *checkedOutput) countBytes() int64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.got
}

func (o *checkedOutput) mismatch() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.err
}

// While connections drop and leaders die, one command copies its input to stdout and stderr, and
// the test types into a shell.
func TestRandomFaults(t *testing.T) {
	w, r := startWorld(t, 3, 2), rand.New(rand.NewPCG(*seed, 0))
	network := w.routeThroughProxies()
	sending, endInput := context.WithCancel(t.Context())
	defer endInput()
	newSource := func() *rand.ChaCha8 { return rand.NewChaCha8([32]byte{byte(*seed)}) }
	input := &randomInput{ctx: sending, source: newSource(), bursts: rand.New(rand.NewPCG(*seed, 1))}
	stdout, stderr := &checkedOutput{source: newSource()}, &checkedOutput{source: newSource()}
	// Use a second working tree: two commands in one tree would print notices.
	other := w.shared + "/other-tree"
	w.expect(`cp -r . `+other, result{})
	script := fmt.Sprintf("printf %[1]s; printf %[1]s >&2; tee >(cat >&2); wait $!", startMark)
	c := w.command(w.Binary, "exec", "--log-limit", "1MiB", "--", "bash", "-c", script)
	c.Dir, c.Stdin, c.Stdout, c.Stderr = other, input, stdout, stderr
	w.Must(c.Start())
	shell := w.startBash()
	for i := range *faults {
		before := stdout.countBytes()
		w.WaitUntil("more output", func() bool {
			w.Must(stdout.mismatch())
			w.Must(stderr.mismatch())
			return stdout.countBytes() > before
		})
		shell.typeAndAwait("typed=${typed}x\r", "")
		switch fault := r.IntN(4); fault {
		case 0:
			t.Log("the leader dies")
			w.killLeader()()
		case 1:
			t.Log("the leader hands over")
			w.RunAsAdmin("raft", "transfer")
		default:
			t.Log("connections drop")
			for range 1 + r.IntN(5) {
				network.setDown(fault == 2)
				time.Sleep(time.Duration(r.IntN(100)) * time.Millisecond)
			}
			network.setDown(false)
		}
		shell.typeAndAwait("echo count-${#typed}.\r", fmt.Sprintf("count-%d.", i+1))
	}
	endInput()
	shell.typeAndAwait("exit 3\r", "")
	network.setDown(false) // the exit codes must get through too
	shell.expectExit(3)
	if err := c.Wait(); err != nil || stdout.got != input.sent || stderr.got != input.sent {
		t.Errorf("of %d bytes, %d and %d have come back: %v", input.sent, stdout.got, stderr.got, err)
	}
	if n := strings.Count(shell.shown.String(), "count-1."); n != 1 {
		t.Errorf("a line was shown %d times", n)
	}
	t.Logf("%d bytes", input.sent)
}

func TestLostWorker(t *testing.T) {
	w := startWorldWithLease(t, 1, 2, 5*time.Second)
	runs := w.shared + "/runs"
	started, output := w.startSleeper("echo >>" + runs)
	lost := w.findLastJob().Id
	w.Must(w.workers["w1"].Signal(syscall.SIGSTOP))
	waiting := w.inNewTree("touch a").command("bash", "-c", "echo input | weir exec -- cat")
	var moved weirtest.Buffer
	waiting.Stdout = &moved
	w.Must(waiting.Start())
	w.WaitUntil("a grant to the frozen worker", func() bool { j := w.findLastJob(); return j.Id != lost && len(j.Attempts) > 0 })
	w.workers["w1"].Kill()
	w.startWorker("w2", 2)

	if code := awaitExitCode(started); code != 255 || !strings.Contains(output.String(), "does not repeat") {
		t.Errorf("the command that had started: exit code %d after %q", code, output)
	}
	if code := awaitExitCode(waiting); code != 0 || moved.String() != "input\n" || len(w.findLastJob().Attempts) != 2 {
		t.Errorf("the command that had not: exit code %d after %q", code, &moved)
	}
	w.runScript(fmt.Sprint("weir job wait ", lost))
	if text, err := os.ReadFile(runs); len(text) != 1 {
		t.Errorf("the command has run %d times (%v)", len(text), err)
	}
}

func TestTwoMinutesAway(t *testing.T) {
	t.Parallel()
	testenv.ReleaseOnly(t)
	w := startWorld(t, 1, 2)
	node := w.Nodes[0].Process
	shell := w.startBash()
	outage := time.After(110 * time.Second)
	node.Kill()
	shell.typeAndAwait("echo back-$?\r", "lost contact")
	testenv.Receive(t, outage)
	w.Must(w.StartNode(0))
	shell.typeAndAwait("", "back-0")

	killed := time.Now()
	w.Must(shell.cmd.Process.Kill())
	w.runScript(fmt.Sprint("weir job wait ", w.findLastJob().Id))
	if job := w.expectOutcome(pb.OutcomeKind_OUTCOME_CANCELLED); time.Since(killed) < 2*time.Minute {
		t.Errorf("the job has ended after %v: %v", time.Since(killed), job.Outcome)
	}
}

func TestLongSuspension(t *testing.T) {
	t.Parallel()
	testenv.ReleaseOnly(t)
	shell := startWorld(t, 1, 2).startOnTerminal("env", "PS1="+prompt, "bash", "--norc")
	shell.typeAndAwait("weir exec -- sh -c 'kill -TSTP $$; echo back-$?'\r", "Stopped")
	// The extra minute covers the time that a node takes to notice that its client is gone.
	time.Sleep(console.AwayLimit + time.Minute)
	shell.typeAndAwait("fg; exit\r", "back-0")
	shell.expectExit(0)
}
